"""Matching as a column: the index is shipped to the workers, which match Arrow batches."""
