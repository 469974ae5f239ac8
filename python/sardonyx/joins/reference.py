"""Deprecated; use `sardonyx.relational.joins.reference`."""

from sardonyx.compat.names import old_names

__getattr__ = old_names(__name__)
