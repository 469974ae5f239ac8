"""Joins: workers extract witnesses, and the driver joins them with a durable state."""
