"""Feeds, and other URLs that are polled, as sources."""
