"""Tests of `sardonyx.spark.publishing`."""
