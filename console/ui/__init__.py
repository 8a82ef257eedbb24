"""The terminal UI. Screens, panes and dialogs render an immutable `View` and post intents. They never fetch data."""
