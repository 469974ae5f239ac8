"""Tests of `sardonyx.spark`."""
