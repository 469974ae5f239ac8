"""Tests of `sardonyx.profiles`."""
