"""`Message`: what a source hands over. `Policy`: how the service makes documents of it."""

from __future__ import annotations

from datetime import datetime
from typing import Literal, NamedTuple

from sardonyx.model import DeadLetter

__all__ = ["ENTRIES", "FILES", "MESSAGES", "REPLAYS", "UPLOADS", "Message", "Policy"]


class Message(NamedTuple):
    """A payload, and what its source knows about it. Immutable.

    The document gets the publisher's id, or else the id that the stream's profile finds in it, or else `name`.
    """

    payload: bytes | str | None
    """The XML, which may be compressed, an archive, a dump of records, or an envelope of the stream's profile."""
    name: str = ""
    """Its place in the source, which is the same if it is delivered again. By default a hash of the payload."""
    document_id: str | None = None
    """The id that the publisher gave it."""
    timestamp: datetime | None = None
    """The event time, for joins."""
    stream: str | None = None
    """Its stream, if that is not the stream of the source."""
    since: int = 0
    """For a file or URL whose content has changed: the number of the newest document when it last had other content.
    If it returns to content that was stored up to that number, it is published again."""
    fault: DeadLetter | None = None
    """Why the source could not read it. The message then becomes this dead letter."""
    place: str = ""
    """Where an operator finds it, such as a partition and offset. The text of a dead letter begins with this."""
    idempotency_key: str | None = None
    """For a sender that may repeat a message under another `name`: what the repeats have in common. It is no id."""


class Policy(NamedTuple):
    """The differences between origins. Each decides issued ids, so the policy of an origin must not change."""

    unwraps: Literal["all", "unless kept", "none"] = "unless kept"
    """Which envelopes are unwrapped where a stream leaves `unwrap` unset; "none" also overrides that setting.
    An envelope is kept if the publisher gave it an id, or if the profile says `keep_uploads`."""
    uses_stated_time: bool = False
    """Whether the timestamp is the time that the profile finds in a document, instead of the message's."""
    shortens_ids: bool = True
    """Whether a name or a stated id that is too long for the store is replaced by its hash."""
    lengthens_given_ids: bool = True
    """Whether a publisher's id that equals the stated id is lengthened, as that is, if another sender has used it."""
    has_final_ids: bool = False
    """Whether a source's other content under a stored id is a duplicate, instead of getting a hash added to its id."""
    finds_retries: bool = False
    """Whether a payload that is stored whole under its name is a duplicate, even if it would now get another id."""
    skips_stored_contents: bool = False
    """Whether contents are left out that are stored inside an envelope of the same name. Otherwise they are left out
    only if their message is delivered again."""


MESSAGES = Policy()
"""For the records of Kafka, and for every source that names no policy."""
FILES = Policy(unwraps="all", uses_stated_time=True, skips_stored_contents=True)
"""For files, polled URLs, and the documents that feed entries carry or link to."""
ENTRIES = Policy(has_final_ids=True)
"""For feed entries: an entry is the same although the feed around it has changed."""
UPLOADS = Policy(shortens_ids=False, lengthens_given_ids=False, finds_retries=True)
"""For HTTP requests. Their publisher reads the response, so an overlong or reused id is refused."""
REPLAYS = Policy(unwraps="none", shortens_ids=False)
"""For the payloads of dead letters."""
