"""Tests of `sardonyx.service.sources`."""
