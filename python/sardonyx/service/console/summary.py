"""The streams and document titles that pages show."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from threading import Lock

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.profiles import Facts, Profile
from sardonyx.service.accounts.account import Account
from sardonyx.service.service import Service
from sardonyx.store.records import StoredDocument
from sardonyx.store.scope import NOTICES, prefix_in

_TITLE_BYTES = 1_000_000
"""Larger documents are called by their id: nobody waits for a list until they are read."""
_AT_A_TIME = 8
_TITLES = 20_000


def streams(account: Account, *others: str) -> list[str]:
    """The streams of the settings, `others`, and those of stored documents, of which the first hundred."""
    return list(dict.fromkeys((*account.streams, *filter(None, others), *account.stored_streams())))


def profile_of(account: Account, stream: str | None, payload: bytes | str) -> Profile | None:
    """The format of a document: that of its stream, or else the one that recognises it. Raises `DocumentError`."""
    return account.profile(stream) or Profile.of_document(payload)


def facts_of(profile: Profile, payload: bytes) -> Facts:
    """What a document says of itself, also from inside an envelope that was kept whole. Raises `DocumentError`."""
    if profile.feed is not None:  # RSS and Atom mix in one stream
        own = Profile.of_feed(payload)
        profile = profile if own is None or own.name == profile.name else own
    contents = profile.unwrap(payload)
    return profile.facts(contents[0] if len(contents) == 1 else payload)


def notice_title(payload: bytes) -> str | None:
    """The title of a notice. Raises `DocumentError`."""
    return str(_core.Document.parse(payload).evaluate("string((/*/@title | /*/text())[1])")) or None


class Titles:
    """What documents are called, read once from their payloads, where the profile of their stream says."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._known: OrderedDict[int, str | None] = OrderedDict()
        self._changing = Lock()

    def of(self, document: StoredDocument) -> str:
        """The title of a document; its id if it has none."""
        return self._known.get(document.number) or document.document_id

    def load(self, documents: Iterable[StoredDocument]) -> None:
        """Read the titles of some documents."""
        wanted = [each for each in documents if each.number not in self._known and each.size <= _TITLE_BYTES]
        for start in range(0, len(wanted), _AT_A_TIME):
            self._load(wanted[start : start + _AT_A_TIME])

    def _load(self, wanted: list[StoredDocument]) -> None:
        payloads = self._service.payloads([each.number for each in wanted if each.payload is None])
        with self._changing:
            for each in wanted:
                self._known[each.number] = self._title(each, each.payload or payloads.get(each.number))
            while len(self._known) > _TITLES:
                self._known.popitem(last=False)

    def _title(self, document: StoredDocument, payload: bytes | None) -> str | None:
        if payload is None:
            return None
        try:
            if document.stream == prefix_in(document.stream) + NOTICES:
                return notice_title(payload)
            profile = profile_of(self._service, document.stream, payload)
            facts = None if profile is None else facts_of(profile, payload)
            return None if facts is None else facts.headline or facts.title
        except DocumentError:
            return None
