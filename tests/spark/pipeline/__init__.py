"""Tests of `sardonyx.spark.pipeline`."""
