"""The `experiment` command and its subcommands."""
