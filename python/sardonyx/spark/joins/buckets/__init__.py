"""Joins on the executors, by hash buckets; see decision 0033 in docs/internals/decisions.md."""
