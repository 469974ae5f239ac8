"""Profiles: what Sardonyx knows of an XML format, as data in a folder each.

A profile says which prefixes a format uses, where a document says its id, time and title, which area it speaks of, and
how a feed falls into entries. docs/guides/profiles.md shows how to add one.
"""

from sardonyx.profiles.profile import Entry, Example, Facts, Profile

__all__ = ["Entry", "Example", "Facts", "Profile"]
