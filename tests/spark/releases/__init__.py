"""The programs and checkpoints of releases, on Spark."""
