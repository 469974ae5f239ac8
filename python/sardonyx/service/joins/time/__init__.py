"""Waiting for inputs, so that a slow or failed source causes no false absence."""
