"""Early restructuring (ONYX, section 4.2.2): which steps of transformations a site runs for those behind a link.

A *step* is a call such as `sum($order/line/price)`, or a constructor such as a list for each table, that reads only
inside the element of a `for` variable. Its value travels as an attribute of that element, in the place of what it
reads. `rust/transform/src/restructuring/` finds and runs steps, and says why results stay the same. Transformations
that differ only in the constants of `where` have one *template*, which is one line of what a link needs.

The steps of a template give atomic values. Constructors may have such steps inside, so they are in its *variants*:
other ways to divide the same transformations.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, NamedTuple

__all__ = ["TEMPLATE", "Step", "Template", "shared_steps", "template_line", "without_variants"]

TEMPLATE = "template "
"""Begins the line of a template."""


class Step(NamedTuple):
    """A step of a template."""

    name: str
    """That of its attribute: a hash of `query` and `uris`."""
    query: str
    """`for $v0 in PATH return STEP`."""
    uris: tuple[str, ...]
    item: str
    """The line of the elements that get the attribute."""
    needs: frozenset[str]
    """The lines that are needed until it has been run."""
    constructs: bool = False

    @property
    def path(self) -> str:
        """What its `for` clause runs over."""
        return self.item.replace("?", "")


class Template(NamedTuple):
    """What transformations with the same steps need of documents, without their conditions on items."""

    needs: frozenset[str]
    """The lines of the transformations themselves."""
    remainder: frozenset[str]
    """The lines of their remainder queries, once all steps have been run."""
    steps: tuple[Step, ...]
    variants: tuple[Template, ...] = ()
    """Those with the outermost constructors first."""

    @staticmethod
    @lru_cache(maxsize=10_000)
    def read(line: str) -> Template | None:
        """The template of a line; None if it is none."""
        try:
            needs, text = json.loads(line.removeprefix(TEMPLATE))
            said = json.loads(text)
            template = _template(_lines(needs), said)
            return template._replace(variants=tuple(_template(template.needs, one) for one in said.get("variants", ())))
        except ValueError, TypeError, KeyError, RecursionError:
            return None

    def lines(self, done: frozenset[str] = frozenset()) -> frozenset[str]:
        """What is needed once the steps of these names have been run."""
        left = [step.needs for step in self.steps if step.name not in done]
        return self.remainder.union(*left, self.needs if len(left) == len(self.steps) else ())

    def has_constructed(self, done: frozenset[str]) -> bool:
        """Whether one of its constructors is among the steps of these names."""
        return any(step.constructs and step.name in done for step in self.steps)

    def variant_for(self, done: frozenset[str], has: Callable[[str], bool]) -> Template:
        """The variant that a part was made for, which `has` some lines after these steps; otherwise the template."""
        fitting = (one for one in self.variants if one.has_constructed(done) and all(map(has, one.lines(done))))
        return next(fitting, self)


def template_line(needs: Iterable[str], steps: str) -> str:
    """The line of a routing query with these lines and this value of the column `steps`."""
    return TEMPLATE + json.dumps([sorted(needs), steps])


def without_variants(line: str) -> frozenset[str]:
    """The lines that stand for the line of a template if no constructor is to be run."""
    template = Template.read(line)
    if template is None or not template.variants:
        return frozenset({line})
    if not template.steps:
        return template.needs
    said = json.loads(json.loads(line.removeprefix(TEMPLATE))[1])
    del said["variants"]
    return frozenset({template_line(template.needs, json.dumps(said, separators=(",", ":")))})


def shared_steps(templates: Iterable[Template]) -> list[Step]:
    """For each `for` clause, the steps that all templates have which have any for it. Others wait for a later hop."""
    shared: dict[str, dict[str, Step]] = {}
    for template in templates:
        for path in {step.path for step in template.steps}:
            own = {step.name: step for step in template.steps if step.path == path}
            shared[path] = {name: step for name, step in shared.get(path, own).items() if name in own}
    return sorted(step for steps in shared.values() for step in steps.values())


def _template(needs: frozenset[str], said: dict[str, Any]) -> Template:
    return Template(needs, _lines(said["needs"]), tuple(map(_step, said["steps"])))


def _step(said: dict[str, object]) -> Step:
    name, query, item = _texts([said["name"], said["query"], said["item"]])
    if _lines([item]) != {item}:
        raise ValueError("a condition in the place of an item")
    return Step(name, query, _texts(said["uris"]), item, _lines(said["needs"]), bool(said.get("constructs")))


def _lines(given: object) -> frozenset[str]:
    """Without conditions on items, which have a tab: they are lines of the link itself."""
    lines = _texts(given)
    if not all(line.startswith("/") for line in lines):
        raise ValueError("a line that is no path")
    return frozenset(line for line in lines if "\t" not in line)


def _texts(given: object) -> tuple[str, ...]:
    if not isinstance(given, list) or not all(isinstance(text, str) for text in given):
        raise TypeError("no list of strings")
    "".join(given).encode()  # JSON can say lone surrogates, which the core does not take
    return tuple(given)
