"""The rows and columns of the table of documents."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.inputs.parsed import parsed
from sardonyx.profiles import Facts, Profile
from sardonyx.profiles.display import DisplayField
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.matches import Match, match_page
from sardonyx.service.console.summary import facts_of, notice_title, profile_of
from sardonyx.service.delivery import timed
from sardonyx.service.delivery.text import cut
from sardonyx.service.rules import RequestState
from sardonyx.store import waiting
from sardonyx.store.records import StoredDocument
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.document_search import Candidate

__all__ = ["Row", "add_outcomes", "columns_of", "row_of"]

_TITLE_CHARACTERS = 300
_MOST_COLUMNS = 6


@dataclass(slots=True)
class Row:
    """One document or match. All of its text is plain, and untrusted."""

    candidate: Candidate
    stream: str
    title: str
    """Describes the document where its fields have no columns."""
    name: str
    """Names the document beside the columns, such as "Invoice R-17"."""
    profile: Profile | None = None
    fields: dict[str, str] = field(default_factory=dict)
    """By label, the values that are not part of `name`."""
    document: StoredDocument | None = None
    match: Match | None = None
    state: RequestState | None = None
    is_searched_for_payments: bool = False
    is_waiting: bool = False
    """Whether a subscription with a delay has yet to be matched with the document."""

    @property
    def notifications(self) -> int:
        """How many notifications the document has."""
        return self.document.notifications if self.document else 0

    @property
    def event(self) -> str:
        """What has happened, for a missing reply or a total."""
        return timed.heading(self.candidate.details, "")


def row_of(account: Account, candidate: Candidate, payload: bytes) -> Row:
    """A document's row. A document without a known format is called by its id."""
    stream = account.scope.shown(candidate.stream)
    with suppress(DocumentError, EvaluationError):
        if candidate.stream == prefix_in(candidate.stream) + NOTICES:
            title = notice_title(payload) or candidate.document_id
            return Row(candidate, stream, title, title)
        if (read := _read(account, stream, parsed(payload))) is not None:
            profile, facts = read
            name = title = cut(facts.headline or facts.title or candidate.document_id, _TITLE_CHARACTERS)
            fields = dict(facts.fields)
            first = next((column for column in profile.display if column.label in fields), None)
            if first is not None and first.headline[:1].isalpha():
                name = first.headline.replace("{}", fields.pop(first.label))
            return Row(candidate, stream, title, name, profile, fields)
    return Row(candidate, stream, candidate.document_id, candidate.document_id)


def _read(account: Account, stream: str, payload: bytes) -> tuple[Profile, Facts] | None:
    if (profile := profile_of(account, stream, payload)) is None:
        return None
    facts = facts_of(profile, payload)
    if (profile.feed or not facts.is_recognised) and (other := Profile.of_document(payload)) not in (None, profile):
        assert other is not None
        return other, facts_of(other, payload)
    return profile, facts


def add_outcomes(account: Account, rows: Sequence[Row], *, are_matches: bool, subscription_id: str = "") -> None:
    """Fill in `document` and `is_waiting`, and for the rows of notifications also `match`."""
    if not rows:
        return
    numbers = [row.candidate.number for row in rows if row.candidate.number]
    documents = {document.number: document for document in account.documents(numbers=numbers, limit=len(numbers))}
    matches = {}
    if are_matches:
        positions = [row.candidate.position for row in rows]
        page = match_page(account, subscription_id or None, limit=len(rows), numbers=positions)
        matches = {match.number: match for match in page.matches}
    unmatched = waiting.among(account.store, account.scope, numbers)
    for row in rows:
        row.is_waiting = row.candidate.number in unmatched
        row.document, row.match = documents.get(row.candidate.number or 0), matches.get(row.candidate.position)


def columns_of(rows: Sequence[Row]) -> list[DisplayField]:
    """The fields of the most frequent format among some rows, except the fields that no row has."""
    described = [(row.profile, row.fields) for row in rows if row.profile is not None and row.fields]
    if not described:
        return []
    counts = Counter(profile.name for profile, _ in described)
    usual = max((profile for profile, _ in described), key=lambda profile: counts[profile.name])
    labels = {label for profile, fields in described if profile.name == usual.name for label in fields}
    return [column for column in usual.display if column.label in labels][:_MOST_COLUMNS]
