"""Tests of `sardonyx.spark.jvm`."""
