"""Pytest plugins that divide the tests into tiers and soak parts, measure them, and spread them over workers."""
