"""Tests of `sardonyx.relational.joins`."""
