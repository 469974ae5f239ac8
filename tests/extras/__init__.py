"""Tests of the extras in pyproject.toml."""
