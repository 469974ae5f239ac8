"""`Snapshots`: finds the documents of a response that the previous response lacked."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from sardonyx.model import Document
from sardonyx.publishing.identity import has_stated_id
from sardonyx.publishing.intake.deduplication import with_final_ids, with_returning_ids
from sardonyx.publishing.intake.policy import FILES
from sardonyx.service.sources.context import Context
from sardonyx.store import seen
from sardonyx.store.seen import Seen

__all__ = ["Snapshots"]

_PART, _DIGEST = "snapshot", 0
"""The row whose `content` is the number of the newest document when the previous response was published.
Its `published_s` is the `root_digest` of that response."""


class Snapshots:
    """For one URL. Documents have their fingerprints as keys, and `numbered` keys if they are equal.

    Its methods block; for one thread at a time.
    """

    def __init__(self, context: Context) -> None:
        self._shared = context.shared
        self._memory = context.memory
        self._source = (context.memory.source_id, context.stream)
        self._has_events = context.shared.intake.has_events(context.stream)
        self._has_changed = False
        self._root = 0
        self.has_previous = False
        """Whether `unseen` has found the row of the previous response. Releases up to 0.7.0 have written none."""

    @property
    def has_changed(self) -> bool:
        """Whether the response that `unseen` got may have other keys than the previous response."""
        return self._has_changed

    def is_error_page(self, root: int, *, has_records: bool) -> bool:
        """Take the `root_digest` of a response that is split into records. Call it before `unseen`."""
        if has_records:
            self._root = root
            return False
        previous = seen.find(self._shared.store, self._source, _PART, [_DIGEST]).get(_DIGEST)
        if previous is None or previous.published_s != root:
            return True
        self._root = root
        return False

    def unseen(self, keys: Collection[str], former_keys: Mapping[str, str] | None = None) -> dict[str, int]:
        """The keys that the previous response lacked, each with its `Message.since`.

        Up to release 0.7.0, equal documents had one key, and messages had their `former_keys`.
        """
        remembered = self._memory.items
        if not self._has_events:
            return {key: 0 for key in keys if key not in remembered}
        present = self._memory.present
        previous = seen.find(self._shared.store, self._source, _PART, [_DIGEST]).get(_DIGEST)
        self.has_previous = previous is not None
        self._has_changed = previous is None or present.keys() != set(keys) or self._root != previous.published_s
        new = [key for key in keys if key not in present]
        if previous is not None:
            return dict.fromkeys(new, previous.content)
        former = {key: (former_keys or {}).get(key) or key.partition("~")[0] for key in new}
        last = self._shared.intake.last_number()
        return {key: last if former[key] in remembered else 0 for key in new if former[key] not in present}

    def named(self, new: Mapping[str, Document], since: Mapping[str, int]) -> list[Document]:
        """The documents, with longer ids if they return. A stated id gets longer only for a change back."""
        references = self._shared.intake.references
        stated = {key: each for key, each in new.items() if since[key] and has_stated_id(each)}
        new = {**new, **dict(zip(stated, with_returning_ids(list(stated.values()), references), strict=True))}
        unnamed = {key: (each, since[key]) for key, each in new.items() if since[key] and key not in stated}
        named = with_final_ids(list(unnamed.values()), FILES, references)
        return list({**new, **{key: each.document for key, each in zip(unnamed, named, strict=True)}}.values())

    def complete(self) -> None:
        """Call it when the response that `unseen` got is published, and the memory has its keys."""
        if self._has_changed:
            self._memory.save_items()  # with the new number and the old keys, a restart would publish them again
            row = Seen(self._shared.intake.last_number(), self._root, int(self._shared.clock.now().timestamp()))
            seen.note(self._shared.store, self._source, {_PART: {_DIGEST: row}})
            self._has_changed = False
