"""Webhooks as endpoints."""
