"""Independent implementations that answers are compared with."""
