"""Tenants' join engines, and the deadlines of all engines."""
