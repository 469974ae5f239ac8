"""Readers of recorded cases."""
