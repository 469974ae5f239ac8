"""Tests of `sardonyx.relational`."""
