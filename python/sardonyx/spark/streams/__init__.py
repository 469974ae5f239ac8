"""Streams that follow changing subscriptions, and their checkpoints."""
