"""The clients that the console runs or supervises, so that a fault has an impact to measure."""
