"""Deprecated; use Spark's own readers."""

from sardonyx.compat.names import old_names

__getattr__ = old_names(__name__)
