"""`JoinOutline`: the blocks, keys and clauses of a registered join, as the core has parsed them."""

from __future__ import annotations

from typing import Any, Literal, NamedTuple

from sardonyx import _core

__all__ = ["Block", "Formula", "JoinOutline", "Node", "outline_of"]

type Formula = "int | tuple[Literal['and', 'or'], list[Formula]]"
"""The place of a comparison, or a word with the formulas that it joins."""


class Node(NamedTuple):
    """What a variable or an operand stands for."""

    block: int
    """The number of its block, from 0."""
    path: str
    """XPath from the root of the block."""
    names: tuple[str, ...]
    """The local names on that path, beginning with the name of the root."""


class Block(NamedTuple):
    """A block, as XPath without variables."""

    root: str
    """Selects the block's roots."""
    stream: str | None
    """None if it reads every stream."""
    filter: str
    """Selects the roots that have a node for each variable and operand."""
    name: str
    """The local name of the root, or `document`."""
    is_element: bool
    """Whether the root is certain to be an element."""


class JoinOutline(NamedTuple):
    """The parts of a join. Window, keys and condition are those of its last operator, or of its total."""

    blocks: tuple[Block, ...]
    operators: tuple[Literal["join", "followed_by", "next", "absence"], ...]
    window_us: int | None
    """None for `INF`."""
    keys: tuple[Node, ...]
    """The left operand of each equality, or the operands of `GROUP`: one node for each value of `Notification.key`."""
    condition: tuple[str | Node, ...]
    """The text of `WHERE` in pieces, with nodes in place of variables."""
    has_condition: bool
    """Whether any operator has a `WHERE`."""
    having: str | None
    """What follows `HAVING`."""
    aggregates: tuple[tuple[str, Node | None], ...]
    """What a total computes: the name of each function, and its operand."""
    comparisons: tuple[tuple[int, str, str], ...]
    """Those after `HAVING`: the place of the aggregate, the operator and the constant."""
    formula: Formula | None
    """How they are joined."""
    is_quiet: bool
    """Whether it has a quiet period."""
    has_constructor: bool
    """Whether `SELECT` has an element constructor."""
    reads_derived: bool
    """Whether it reads a stream that a join publishes."""
    look_back_us: int | None = None
    """For `PRECEDED BY`, or another window that begins before 0 and ends there, its length; `window_us` is then 0."""
    is_reflexive: bool = False
    """Whether the last operator is an absence or a look-back whose blocks select the same nodes and key."""
    windows_us: tuple[tuple[int | None, int | None], ...] = ()
    """The lower and upper bound of each operator's window. `JOIN` and `NEXT` have no lower bound; `INF` is None."""
    origins: frozenset[str | None] = frozenset()
    """The streams from which the streams of its blocks are derived, also indirectly. None stands for every stream."""

    @property
    def streams(self) -> list[str | None]:
        """The stream of each block."""
        return [each.stream for each in self.blocks]

    @property
    def is_absence(self) -> bool:
        """Whether its last operator is `NOT FOLLOWED BY`."""
        return "absence" in self.operators

    @property
    def awaits_replies(self) -> bool:
        """Whether it is an absence whose partner may come after the request, and not a look-back."""
        return self.is_absence and not self.look_back_us

    @property
    def looks_back(self) -> bool:
        """Whether a result for a new first document depends on earlier documents, other than through `QUIET`."""
        has_negative_bound = any(lower_us is not None and lower_us < 0 for lower_us, _ in self.windows_us)
        return has_negative_bound or bool(self.look_back_us) or "join" in self.operators or self.having is not None

    @property
    def needs_time(self) -> bool:
        """Whether it has answers that are known only once time has passed."""
        return self.having is not None or self.is_quiet or self.is_absence or "next" in self.operators


def outline_of(index: _core.Index, subscription_id: str) -> JoinOutline | None:
    """The outline of a join; None for any other id. It parses the query again. Thread-safe.

    >>> from sardonyx import Broker
    >>> broker = Broker()
    >>> broker.register("late", "shop/order[item/sku->a] NOT FOLLOWED BY{b = a, 1 h} /ship/sku->b", language="xscl")
    >>> outline_of(broker.index, "late").keys
    (Node(block=0, path='./item/sku', names=('order', 'item', 'sku')),)
    """
    if (found := index.join_outline(subscription_id)) is None:
        return None
    blocks = zip(found["blocks"], found["streams"], found["roots"], strict=True)
    return JoinOutline(
        tuple(Block(path, stream, *root) for path, stream, root in blocks),
        tuple(found["operators"]),
        found["window_us"],
        tuple(map(_node, found["keys"])),
        tuple(each if isinstance(each, str) else _node(each) for each in found["condition"]),
        found["has_condition"],
        found["having"],
        tuple((name, operand and _node(operand)) for name, operand in found["aggregates"]),
        tuple(found["comparisons"]),
        found["formula"],
        found["is_quiet"],
        found["has_constructor"],
        found["reads_derived"],
        found["look_back_us"],
        found["is_reflexive"],
        tuple(found["windows_us"]),
        frozenset(found["origins"]),
    )


def _node(fields: Any) -> Node:
    block, path, names = fields
    return Node(block, path, tuple(names))
