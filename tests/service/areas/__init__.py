"""Tests of `sardonyx.publishing.areas`."""
