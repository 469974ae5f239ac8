"""Tests of `sardonyx.spark.inputs`."""
