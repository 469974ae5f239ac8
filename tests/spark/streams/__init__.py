"""Tests of `sardonyx.spark.streams`."""
