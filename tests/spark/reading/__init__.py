"""Tests of `sardonyx.spark.reading`."""
