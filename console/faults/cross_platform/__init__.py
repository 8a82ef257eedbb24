"""The fault implementations that several platforms share. The others are in `platforms/*/faults/`."""
