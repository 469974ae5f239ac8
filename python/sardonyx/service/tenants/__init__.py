"""Tenants: who they are, what they may register, and what they may cost."""
