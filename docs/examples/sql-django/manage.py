"""A bank on Django and mysqlclient, with default database settings. It reads DATABASE_URL."""

import os

from django.core.management import execute_from_command_line

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bank.settings")
execute_from_command_line()
