"""Joins on the executors, by hash buckets; see docs/decisions/0033-joins-on-spark.md."""
