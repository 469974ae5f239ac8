"""Tests of `sardonyx.spark.subscriptions`."""
