"""Tests of `sardonyx.tables`."""
