"""RSS and Atom as publishers send them: decode, repair, and split into one document per entry.

The library feedparser is not used, because it does not keep entries as XML.
"""

from sardonyx.inputs.feeds.content import EntryContent, entry_content
from sardonyx.inputs.feeds.entries import Entry
from sardonyx.inputs.feeds.reading import Feed, read_feed

__all__ = ["Entry", "EntryContent", "Feed", "entry_content", "read_feed"]
