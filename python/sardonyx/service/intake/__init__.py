"""Hands the documents of sources and requests to the publishing thread."""
