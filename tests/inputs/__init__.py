"""Tests of `sardonyx.inputs`: from bytes to documents."""
