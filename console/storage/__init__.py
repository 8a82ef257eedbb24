"""Persistent storage: one SQLite file per user, shared by all consoles and watchdogs on the host."""

from .connection import StorageError
from .database import Database

__all__ = ["Database", "StorageError"]
