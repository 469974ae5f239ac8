"""Tests of `sardonyx.spark.joins`."""
