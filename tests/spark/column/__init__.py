"""Tests of `sardonyx.spark.column`."""
