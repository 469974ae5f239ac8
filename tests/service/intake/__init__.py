"""Tests of `sardonyx.service.intake`."""
