"""Slash commands for chats: one table of commands, and the chats that offer them."""
