"""Parts of documents: what a link carries where everybody behind it only has transformations (ONYX, section 4.2.2).

A part has all nodes that some of these transformations look at or give out. It says in a header which sites it is for,
and what it was made for. Each later hop projects it again, to what both it was made for and the next link needs.
Where that is smaller, a part has the values of steps in the place of what they read: see `restructuring`.
"""

from __future__ import annotations

import hashlib
import json
from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from typing import Any, Literal, NamedTuple

import pyarrow as pa

from sardonyx import _core
from sardonyx.routing.restructuring import TEMPLATE, Step, Template, shared_steps, template_line, without_variants
from sardonyx.routing.table_versions import TableVersion
from sardonyx.settings import Limits

__all__ = [
    "IN_PARTS",
    "LINK",
    "Cargo",
    "Part",
    "lines_of",
    "needed",
    "needs_of",
    "part_of",
    "read_needs",
    "with_version",
]

IN_PARTS = "\t"
"""Ends the name of a target whose queries need only parts of documents."""

LINK = ">"
"""Before a site's name: the link to it, with all that is wanted behind it."""

_CONDITION = "\t"
"""Begins the condition in a line that is about items."""
_MOST_CONDITIONS = 50
"""With more of them, all items stay in the documents."""
_ALL_ITEMS = "all items"
"""Takes the place of all conditions."""
_MOST_LINES = 10_000
"""With more of them, documents stay whole."""
_EVERYTHING = "everything"
"""Takes the place of all lines."""
_MOST_TEMPLATES = 200
"""With more of them, their constructors are left to later hops, and if that leaves too many, all their steps."""
_LEVELS = 2
"""So many variants of a template are tried."""
_STEPS_SHARE = 10
"""The steps of a link may cost this fraction of `Limits.cost_limit`; so they hardly add to a document's budget."""
_TOKEN = 12
"""Characters that stand for a line."""
_WORTH = 0.8
"""A part that has a greater share of the document's bytes is not worth making."""


def read_needs(text: str | None) -> frozenset[str] | None:
    """The lines of the column `needs` of `Interests.queries`; None for everything."""
    return None if text is None else frozenset(text.split("\n")) - {""}


def needed(needs: Iterable[frozenset[str]]) -> frozenset[str]:
    """What several need together, in few lines: where there are too many, they say more than is needed.

    >>> sorted(needed([frozenset({"/a/b?", "/a/b?\\tc = 1"}), frozenset({"/a/d"})]))
    ['/a/b?', '/a/b?\\tc = 1', '/a/d']
    >>> sorted(needed([frozenset({"/a/b?", *(f"/a/b?\\tc = {number}" for number in range(1000))})]))
    ['/a/b?', 'all items']
    """
    lines = frozenset[str]().union(*needs)
    templates = {line for line in lines if line.startswith(TEMPLATE)}
    if len(templates) > _MOST_TEMPLATES:
        lines = (lines - templates).union(*map(without_variants, templates))
        templates = {line for line in lines if line.startswith(TEMPLATE)}
    if len(templates) > _MOST_TEMPLATES:
        read = map(Template.read, templates)
        lines = (lines - templates).union(*(one.lines() if one else {_EVERYTHING} for one in read))
    items = {line for line in lines if _CONDITION in line}
    if _ALL_ITEMS in lines or len(items) > _MOST_CONDITIONS:
        lines = lines - items | {_ALL_ITEMS}
    return frozenset({_EVERYTHING}) if _EVERYTHING in lines or len(lines) > _MOST_LINES else lines


def needs_of(queries: pa.Table) -> frozenset[str]:
    """What routing queries (`interests.QUERIES`) need together, without those that need whole documents."""
    if "needs" not in queries.column_names:
        return frozenset()
    columns = [name for name in ("needs", "steps") if name in queries.column_names]
    rows = queries.group_by(columns, use_threads=False).aggregate([]).to_pylist()
    return needed(lines_of(row["needs"], row.get("steps")) for row in rows)


def lines_of(needs: str | None, steps: str | None) -> frozenset[str]:
    """The lines of a routing query with these columns. With steps, they are a template and the conditions on items."""
    lines = read_needs(needs)
    if lines is None or steps is None:
        return lines or frozenset()
    items = frozenset(line for line in lines if _CONDITION in line)
    return items | {template_line(lines - items, steps)}


@dataclass(frozen=True, slots=True)
class Part:
    """What the header `parts` says of a document."""

    sites: frozenset[str]
    """The sites that want it."""
    needs: frozenset[str]
    """What it was made for: a token for each line."""
    steps: frozenset[str] = frozenset()
    """The names of the steps that have been run on it."""
    table: TableVersion = field(default=TableVersion(), compare=False)
    """The subscriptions that it was made for."""

    @classmethod
    def read(cls, text: str) -> Part:
        """Of the header's text. Raises `ValueError` if that is no such header."""
        said: Any = json.loads(text)
        if isinstance(said, dict):
            said.setdefault("steps", [])
        match said:
            case {"sites": list(sites), "needs": str(needs), "steps": list(steps)}:
                if all(isinstance(name, str) for name in (*sites, *steps)) and "".join(steps).isascii():
                    table = TableVersion.from_json(said.get("table"))
                    return cls(frozenset(sites), _tokens(needs), frozenset(steps), table)
        raise ValueError("it must be a JSON object with sites and needs")

    def header(self) -> str:
        """The inverse of `read`."""
        steps = {"steps": sorted(self.steps)} if self.steps else {}
        fields = {"sites": sorted(self.sites), "needs": _joined(self.needs), **steps}
        return with_version(json.dumps(fields), self.table)

    def is_for(self, site: str) -> bool:
        """Whether subscriptions of a site may have asked for it."""
        return site in self.sites or LINK + site in self.sites

    def has(self, line: str) -> bool:
        """Whether it has all that a line asks for."""
        return _token(line) in self.needs or (_CONDITION in line and _token(_ALL_ITEMS) in self.needs)


@lru_cache(maxsize=100)
def with_version(header: str, table: TableVersion) -> str:
    """A header that has no `Part.table` yet, with this one."""
    return f'{header[:-1]}, "table": {json.dumps(table.to_json())}}}' if table.offsets else header


class Cargo(NamedTuple):
    """What a link carries of a document."""

    link: str
    """The neighbour."""
    form: Literal["whole", "projected", "restructured"]
    """The whole document, a projection, or a projection with the precomputed values of steps."""
    size_bytes: int
    """With the header `parts` but without the table version in it, before compression."""
    steps: tuple[str, ...] = ()
    """The steps that have been run, as queries."""

    @classmethod
    def of(cls, link: str, payload: bytes, part: tuple[bytes, str] | None, needs: Iterable[frozenset[str]]) -> Cargo:
        """The cargo for a payload, given its projection and header (`part`) for these `needs`."""
        if part is None:
            return cls(link, "whole", len(payload))
        names = Part.read(part[1]).steps
        templates = filter(None, (Template.read(line) for line in needed(needs) if line.startswith(TEMPLATE)))
        variants = (variant for template in templates for variant in (template, *template.variants))
        steps = {step.query for variant in variants for step in variant.steps if step.name in names}
        return cls(link, "restructured" if names else "projected", sum(map(len, part)), tuple(sorted(steps)))


@lru_cache(maxsize=100_000)
def _token(line: str) -> str:
    return b64encode(hashlib.blake2b(line.encode(), digest_size=9).digest()).decode()


@lru_cache(maxsize=100)
def _tokens(joined: str) -> frozenset[str]:
    return frozenset(joined[at : at + _TOKEN] for at in range(0, len(joined), _TOKEN))


@lru_cache(maxsize=100)
def _joined(tokens: frozenset[str]) -> str:
    return "".join(sorted(tokens))


class _Way(NamedTuple):
    """A way to make parts."""

    write: Callable[[bytes], bytes | None]
    part: Part
    """The header, without sites."""


@lru_cache(maxsize=100)
def _ways(needs: tuple[frozenset[str], ...], came: Part | None, limits: Limits) -> tuple[_Way, ...]:
    """The projection to what several sites need, and the restructurings if there are steps to run; none for all."""
    lines = needed(needs)
    plain = frozenset(line for line in lines if not line.startswith(TEMPLATE))
    read = [Template.read(line) for line in sorted(lines - plain)]
    templates = [template for template in read if template is not None]
    if _EVERYTHING in lines or len(templates) < len(read):
        return ()
    earlier = came.steps if came else frozenset()
    current = [template.variant_for(earlier, came.has) if came else template for template in templates]
    carried = [step for variant in current for step in variant.steps if step.name in earlier]
    attributes = sorted({f"{step.item}/@{step.name}" for step in carried})
    done = frozenset(step.name for step in carried)
    wanted = plain.union(*(variant.lines(done) for variant in current))
    missing = {line for line in wanted if came and not came.has(line)}
    # Tokens do not tell which of them are conditions, nor whom the steps that have been run are for.
    if _ALL_ITEMS in missing or (earlier and any(_CONDITION not in line for line in missing)):
        return ()
    projection = _core.Projection([*sorted(wanted - missing - {_ALL_ITEMS}), *attributes])
    ways = [_Way(projection.project, Part(frozenset(), frozenset(map(_token, wanted - missing)), done))]
    for variants, new in () if missing else _choices(templates, current, done, wanted):
        names = done.union(step.name for step in new)
        left = plain.union(*(variant.lines(names) for variant in variants))
        part = Part(frozenset(), frozenset(map(_token, left)), names)
        if new and all(way.part != part for way in ways):
            restructuring = _core.Restructuring(
                sorted(left - {_ALL_ITEMS}),
                attributes,
                [(step.name, step.query, list(step.uris)) for step in new],
                limits.for_core(),
                limits.cost_limit // _STEPS_SHARE,
            )
            ways.append(_Way(partial(restructuring.restructure, earlier=sorted(earlier)), part))
    return tuple(ways)


def _choices(
    templates: Sequence[Template], current: Sequence[Template], done: frozenset[str], there: frozenset[str]
) -> Iterator[tuple[Sequence[Template], list[Step]]]:
    """A variant of each template, and the steps to run: first the `current` variants, then each level of constructors.

    The document has the lines `there`, and the values of the steps that are `done`.
    """
    yield current, [step for step in shared_steps(current) if step.name not in done]
    for level in reversed(range(_LEVELS)):
        tried = []
        for template, own in zip(templates, current, strict=True):
            variant = template.variants[: level + 1][-1] if template.variants else own
            is_possible = template.needs <= there or all(
                line in there or f"{line}#" in there for line in variant.lines(done)
            )
            tried.append(variant if is_possible else own)
        new = [step for step in shared_steps(tried) if step.name not in done]
        if made := frozenset(step.name for step in new if step.constructs):
            yield [one if one.has_constructed(made) else own for one, own in zip(tried, current, strict=True)], new


def part_of(
    payload: bytes, sites: Iterable[str], needs: tuple[frozenset[str], ...], limits: Limits, came: Part | None = None
) -> tuple[bytes, str] | None:
    """The smallest part of a document that these sites need, and its header; None if it saves little or nothing.

    Steps are run within `limits`. With `came` the payload is a part, and the new one claims nothing that it lacks.
    """
    most = len(payload) * _WORTH if came is None else len(payload) + len(came.header()) - 1
    best = None
    for way in _ways(needs, came and replace(came, sites=frozenset()), limits):
        header = replace(way.part, sites=frozenset(sites)).header()
        part = way.write(payload) if len(header) < most else None
        if part is not None and len(part) + len(header) <= most:
            best, most = (part, header), len(part) + len(header) - 1
    return best
