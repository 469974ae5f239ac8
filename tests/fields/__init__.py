"""Tests of `sardonyx.fields`."""
