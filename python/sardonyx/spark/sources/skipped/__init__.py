"""Warnings about the files that Spark's listing skips. `checks` has the rules, and the other modules call it."""
