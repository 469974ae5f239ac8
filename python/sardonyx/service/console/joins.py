"""What the console says of a join: its explanation with stored documents."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from sardonyx.errors import SardonyxError, SubscriptionError
from sardonyx.explanation import Explanation
from sardonyx.joins.outline import outline_of
from sardonyx.model import Subscription
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone, holding
from sardonyx.service.joins import Pending
from sardonyx.store.documents import is_storable
from sardonyx.store.joins.included_samples import id_in_join, number_in
from sardonyx.store.records import StoredDocument
from sardonyx.store.service.activity import unique_numbers

__all__ = ["JoinQuestion", "ask", "openers"]


@dataclass(slots=True)
class JoinQuestion:
    """A document id for each block of a join, and what they come to."""

    blocks: list[tuple[str, str]]
    """Each block with the id that was typed for it."""
    explanation: Explanation | None = None
    error: str | None = None


def _number(account: Account, stream: str | None, document_id: str) -> int | None:
    streams = [stream] if stream is not None else ["", *account.stored_streams()]
    numbers = (account.document_number(each, document_id) for each in streams if is_storable(document_id))
    return next(filter(None, numbers), None)


def openers(account: Account, join: Subscription, deadlines: Sequence[Pending]) -> dict[str, StoredDocument]:
    """By id, the first document of each pending deadline, if it is stored and its id is unambiguous."""
    if not deadlines:
        return {}
    try:
        outline = outline_of(alone(account, join).index, join.subscription_id)
    except SubscriptionError:
        return {}
    stream = join.stream if outline is None else outline.streams[0]  # a rule for missing payments is no join
    streams = ["", *account.stored_streams()] if stream is None else [stream]
    ids = [name for pending in deadlines for name in pending.documents[:1] if is_storable(name)]
    numbers = [*unique_numbers(account, streams, ids), *filter(None, map(number_in, ids))]
    found = {id_in_join(document): document for document in account.documents(numbers=numbers, limit=len(numbers))}
    return {name: found[name] for name in ids if name in found}


def ask(account: Account, subscription: Subscription, document_ids: Sequence[str]) -> JoinQuestion:
    """Explain a registered join with the documents of some ids, if any are given. Raises `SubscriptionError`."""
    outline = outline_of(alone(account, subscription).index, subscription.subscription_id)
    assert outline is not None
    names = [each for each in document_ids if each][: len(outline.blocks)]
    roots = [each.root for each in outline.blocks]
    question = JoinQuestion(list(zip(roots, [*names, *[""] * len(roots)], strict=False)))
    numbers = [_number(account, *each) for each in zip(outline.streams, names, strict=False)]
    if None in numbers:
        question.error = f"No document {names[numbers.index(None)]!r} is stored in the stream of its block."
    elif numbers:
        first, *others = filter(None, numbers)
        try:
            with holding(account.stored_bytes([first, *others])):
                question.explanation = account.explain(subscription.subscription_id, first, *others)
        except SardonyxError as error:
            question.error = error.message if error.subscription_id else str(error)
    return question
