"""`Policy`: how the messages of an origin become documents."""

from __future__ import annotations

from typing import NamedTuple

__all__ = ["ENTRIES", "FILES", "MESSAGES", "REPLAYS", "UPLOADS", "Policy"]


class Policy(NamedTuple):
    """The differences between origins. Each decides issued ids, so the policy of an origin must not change."""

    unwraps: bool = True
    """Whether envelopes are unwrapped, unless the stream has `unwrap: false`."""
    uses_stated_time: bool = False
    """Whether the timestamp is the time that the profile finds in a document, instead of the message's."""
    shortens_ids: bool = True
    """Whether a name or a stated id that is too long for the store is replaced by its hash."""
    lengthens_given_ids: bool = True
    """Whether a publisher's id that equals the stated id is lengthened, as that is, if another sender has used it."""
    has_final_ids: bool = False
    """Whether a source's other content under a stored id is a duplicate, instead of getting a hash added to its id."""
    finds_retries: bool = False
    """Whether a payload that is stored whole under its id or hash is a duplicate, even if it would get another id."""
    skips_stored_contents: bool = False
    """Whether contents are left out that are stored inside an envelope of the same name. Otherwise they are left out
    only if their message is delivered again."""


MESSAGES = Policy()
"""For the records of Kafka, and for every source that names no policy."""
FILES = Policy(uses_stated_time=True, skips_stored_contents=True)
"""For files, polled URLs, and the documents that feed entries carry or link to."""
ENTRIES = Policy(has_final_ids=True)
"""For feed entries: an entry is the same although the feed around it has changed."""
UPLOADS = Policy(shortens_ids=False, lengthens_given_ids=False, finds_retries=True)
"""For HTTP requests. Their publisher reads the response, so an overlong or reused id is refused."""
REPLAYS = Policy(unwraps=False, shortens_ids=False)
"""For the payloads of dead letters."""
