"""The fields that read the nodes of an outline.

Each node with a value becomes a field. A repeated element becomes an array, and all other nesting is flattened. An
element that may be empty gets a boolean, and one that alternates with its siblings gets its position. The last field is
the rescued column, which takes the values that the outline does not foresee.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from typing import Any, Literal

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields, FieldSpec
from sardonyx.fields.declarations import declared, null_texts
from sardonyx.fields.drafts.dumps import (
    FoundDump,
    is_kind,
    is_record,
    names_its_records,
    records_with_ancestors,
    selects_any_child,
    whole_roots,
)
from sardonyx.fields.drafts.naming import DraftedField, Role, Steps, assign_names, flattened, snake_case
from sardonyx.fields.drafts.outline import MOST_KINDS, Node, Outline, ValueType, first_few
from sardonyx.fields.drafts.path_names import PathNames
from sardonyx.fields.drafts.yaml_text import RESCUED, yaml_text

__all__ = ["Columns", "Naming"]


@dataclass(frozen=True)
class Naming:
    """The options of a draft: how to name, arrange and type its fields. Raises `SettingsError` for a wrong option."""

    style: Literal["short", "path"] = "path"
    reserved: Collection[str] = ()
    linked: bool = False
    explode: str | None = None
    """The name of an array or an element, as the user wrote it."""
    dump: FoundDump | None = None
    known: Mapping[tuple[Steps, Role], str] = field(default_factory=dict)
    """The short names that an earlier draft of the same input gave."""
    null_values: Sequence[str] = ()
    """The texts that mean null."""
    all_strings: bool = False
    """Whether each value is read as a string, even if a schema has a type for it."""

    def __post_init__(self) -> None:
        """Check the options that users give."""
        if self.style not in ("short", "path"):
            raise SettingsError(f"names is {self.style!r}; it must be short or path")
        object.__setattr__(self, "null_values", tuple(null_texts(self.null_values)))


class Columns:
    """The named fields of an outline. Immutable.

    A *kind* of record is a root element, or a record's path if the records keep their ancestors. Kinds share columns
    only if the user has named them in one pattern, and has not asked for linked tables.
    """

    def __init__(self, outline: Outline, naming: Naming | None = None) -> None:
        """Make and name the fields."""
        self.outline, self._naming = outline, (naming := naming or Naming())
        self._are_shared = names_its_records(outline.record) and not naming.linked
        self._roots = [outline.root] if self._are_shared else outline.kinds or [outline.root]
        records = records_with_ancestors(outline.record)
        self._has_alternatives = "|" in (outline.record or "")
        # The next input may have further kinds, which must not move the columns that are named by their paths.
        self._expects_kinds = self._roots[0].step != "*" and (
            records is not None or selects_any_child(outline.record) or (self._has_alternatives and naming.linked)
        )
        self._has_several_roots = len(self._roots) > 1 and records is not None
        self.kinds = [kind for root in self._roots for kind in [*_records(root, (), records)] or [(root.step,)]]
        self._has_too_many_kinds = len(self.kinds) > MOST_KINDS
        if self._has_too_many_kinds:
            self.kinds = [(root.step,) for root in self._roots]
        self._renamed: list[str] = []
        self._columns = self._named(())
        self.explode = naming.explode
        """The full name of the array that the user means; otherwise the name as it was given."""
        if naming.explode is not None and (exploded := self._exploded(naming.explode)):
            self._columns = self._named(exploded)
            self.explode = next(name for name, each in self._arrays() if each.steps == exploded)

    def fields(self) -> Fields:
        """The fields that `yaml` writes."""
        fields = Fields(self.specs(), self.outline.namespaces or None, **self._options())
        return fields._for_records(self.outline.record)

    def _options(self) -> dict[str, Any]:
        """The `field_options` that differ from their defaults, apart from the namespaces."""
        options = {
            "trim": True,
            "null_values": list(self._naming.null_values),
            "truncate_times": any(each.value.name.startswith("timestamp") for each in flattened(self._columns)),
            "record_kinds": self._needs_record_kinds(),
            "whole_files": self._needs_whole_files(),
        }
        return {name: value for name, value in options.items() if value}

    def _needs_record_kinds(self) -> bool:
        """Whether linked tables have file keys."""
        return self._naming.linked and any(
            each.is_array and is_kind(each.full_path, self.outline.record) for each in declared(self.specs())
        )

    def _needs_whole_files(self) -> bool:
        """Whether whole files have plain ids. With short names, the user's own pattern keeps the ids of 0.5.0."""
        naming = self._naming
        return bool(whole_roots(self.outline.record)) and (naming.dump is not None or naming.style == "path")

    def specs(self) -> dict[str, FieldSpec]:
        """The declarations of the fields."""
        return {**_specs(self._columns), RESCUED: {"type": "rescued"}}

    def yaml(self, *, with_record: bool = True) -> str:
        """A file for `Fields.read`, with the notes and remarks as comments."""
        outline = self.outline if with_record else replace(self.outline, record=None)
        return yaml_text(outline, self._columns, self._options())

    def names(self) -> dict[tuple[Steps, Role], str]:
        """The names, for `Naming.known`."""
        return {self._key(each): each.name for each in flattened(self._columns)}

    def tentative_fields(self) -> list[str]:
        """The full names of the fields whose type might change after values that fit it."""
        return [name for name, each in _with_full_names(self._columns) if each.value.is_tentative]

    def spellings(self) -> dict[tuple[str, str], str]:
        """The example of each of the `ValueType.spellings`, by the full name of the field and the spelling."""
        fields = _with_full_names(self._columns)
        return {(name, found): text for name, each in fields for found, text in each.value.spellings.items()}

    @property
    def can_explode(self) -> bool:
        """Whether `explode` names an array."""
        return self.explode in dict(self._arrays())

    def advice(self) -> Iterator[str]:
        """Explanations of unexpected tables and names, for the level INFO."""
        if self._has_too_many_kinds and self._naming.linked:
            yield f"the input has over {MOST_KINDS} kinds of records, too many for tables of their own"
        if versions := [" and ".join(sorted(uris)) for uris in self.outline.namespaces.values() if len(uris) > 1]:
            sharing = "the versions of a namespace" if self._naming.style == "path" else "namespaces with one prefix"
            yield f"{sharing} share their columns: {first_few(versions)}"
        if self._naming.style != "path":
            return
        if self._renamed:
            yield (
                "some paths differ only in case, punctuation or namespace, so their names are longer than in a "
                f"conversion with only one of these paths: {first_few(self._renamed)}"
            )
        if self._has_several_roots or (len(self.kinds) > 1 and not self._expects_kinds):
            roots = first_few([f"<{_local(root.step)}>" for root in self._roots])
            yield (
                f"the input has several roots ({roots}), so names begin with the root, unlike in a conversion "
                "with one root; --record NAME reads only one"
            )

    def _arrays(self) -> Iterator[tuple[str, DraftedField]]:
        return ((name, each) for name, each in _with_full_names(self._columns) if each.is_array)

    def _exploded(self, name: str) -> Steps:
        """The element that `explode` means. It need not repeat in the samples. Empty if there is no such element.

        Raises `SettingsError` if the name may mean several elements.
        """
        *outer, last = name.split(".")
        if self._naming.style == "short":
            arrays = dict(self._arrays())
            if array := arrays.get(name) or next((each for each in arrays.values() if each.name == last), None):
                return array.steps if array.role != "positions" else ()
        found = [steps for root in self._roots for steps, _ in _elements(root, ())]
        around = {*map(snake_case, outer)}
        found = [steps for steps in found if around <= {*map(snake_case, steps)}] or found
        wanted, row = last.split("__"), min(map(len, self.kinds))
        spellings: list[Callable[[str], str]] = [str, _local, snake_case]
        # The whole path below the row prevails, so that the choice does not depend on the other elements of a sample.
        for spell, is_whole in product(spellings, (True, False)):
            ends = (steps for steps in found if not is_whole or len(steps) - len(wanted) <= row)
            meant = [steps for steps in ends if [*map(spell, steps[-len(wanted) :])] == [*map(spell, wanted)]]
            if len(meant) > 1:
                paths = ", ".join(sorted("__".join(steps) for steps in meant)[:5])
                raise SettingsError(f"explode is {name!r}, which may mean several elements; give one of {paths}")
            if meant:
                return meant[0]
        return ()

    def _named(self, exploded: Steps) -> list[DraftedField]:
        naming, reserved = self._naming, {*self._naming.reserved, RESCUED}
        by_path = naming.style == "path"
        has_kinds = len(self.kinds) > 1 or (by_path and self._expects_kinds)
        arrays = {exploded, *(self.kinds if has_kinds and naming.linked else ())}
        columns = _Builder(arrays, has_parallel_positions=not by_path).columns(
            [*map(_as_strings, self._roots)] if naming.all_strings else self._roots,
            names_root=by_path and self._are_shared and self._has_alternatives,
        )
        if by_path:
            row = self.kinds[0]
            if has_kinds or exploded == row[: len(exploded)] != ():
                row = row[:1] if len(self._roots) == 1 and len(row) > 1 and len(exploded) != 1 else ()
            roots = [kind.step for kind in self.outline.kinds]
            names = PathNames(self.outline.namespaces, roots, exploded, linked=naming.linked)
            names.assign(columns, row, reserved)
            self._renamed = names.renamed
            return columns
        for each in flattened(columns):
            if (name := naming.known.get(self._key(each))) and name not in reserved:
                each.name = name
                reserved.add(name)
        assign_names(columns, reserved)
        return columns

    def _key(self, each: DraftedField) -> tuple[Steps, Role]:
        return each.steps[1:] if self._are_shared else each.steps, each.role


@dataclass
class _Builder:
    """Makes fields without names."""

    arrays: Collection[Steps]
    """The elements that become arrays even if they do not repeat, for a linked table or an explosion."""
    has_parallel_positions: bool
    """Whether an array of plain values stays so, with its positions in a second array."""

    def columns(self, roots: list[Node], *, names_root: bool = False) -> list[DraftedField]:
        has_root_names = names_root or len(roots) > 1 or roots[0].step == "*"
        columns = [DraftedField("local-name(/*)", ("*",), "root")] if has_root_names else []
        return columns + [each for root in roots for each in self._fields(root, f"/{root.step}", (root.step,))]

    def _fields(self, node: Node, path: str, steps: Steps) -> Iterator[DraftedField]:
        """The fields that a node adds to the struct around it."""
        if not node.is_repeated and steps not in self.arrays:
            # If the element repeats after all, arrays would merge the contents of all its occurrences.
            yield from self._contents(node, f"{path}[1]" if len(steps) > 1 and _has_only_arrays(node) else path, steps)
            return
        if node.children or (node.alternates and not self.has_parallel_positions):
            members = list(self._contents(node, ".", steps))
            yield DraftedField(path, steps, "node" if node.is_repeated else "rows", members=members, is_array=True)
            return
        yield _value_field(node, path, steps, "node" if len(steps) > 1 else "rows", is_array=True)
        if node.is_empty and node.value is not None and not _is_text(node.value):
            yield _exists(path, steps)
        if node.alternates:
            yield DraftedField(path, steps, "positions", members=[_position(".", steps)], is_array=True)

    def _contents(self, node: Node, path: str, steps: Steps) -> Iterator[DraftedField]:
        """The fields for the value of one node, and for all that is inside it."""
        role: Role = "value" if node.is_repeated else "node"
        if node.value is not None or not node.children:
            yield _value_field(node, path, steps, role)
        is_row = len(steps) == 1 and path != "."
        if node.is_empty and not (is_row or _is_text(node.value)):
            yield _exists(path, steps)
        if node.alternates:
            yield _position(path, steps)
        for child in node.children:
            yield from self._fields(child, child.step if path == "." else f"{path}/{child.step}", (*steps, child.step))


def _as_strings(node: Node) -> Node:
    """A copy of a tree in which each value is a string, or XML."""
    value = node.value
    if value is not None or not node.children:
        value = value or ValueType()
        value = (
            ValueType("xml", remark=value.remark)
            if value.name == "xml"
            else ValueType(remark=value.remark.partition("; ")[0])
        )
    return replace(node, value=value, children=list(map(_as_strings, node.children)))


def _is_text(value: ValueType | None) -> bool:
    return value is not None and value.name in ("string", "xml")


def _exists(path: str, steps: Steps) -> DraftedField:
    """A boolean with a name of its own, since the element may have a value in the next input."""
    expression, remark = f"boolean({_through_first(path)})", "whether the element exists"
    return DraftedField(expression, steps, "exists", {"type": "boolean"}, remark)


def _has_only_arrays(node: Node) -> bool:
    if node.value is not None or not node.children:
        return False
    return all(child.is_repeated or _has_only_arrays(child) for child in node.children)


def _value_field(node: Node, path: str, steps: Steps, role: Role, *, is_array: bool = False) -> DraftedField:
    value = node.value or ValueType(is_tentative=True)
    drafted = DraftedField(path, steps, role, remark=value.remark, is_array=is_array, value=value)
    if is_array or value.name != "string":
        drafted.options["type"] = f"array<{value.name}>" if is_array else value.name
    if value.formats:
        drafted.options["format"] = list(value.formats) if len(value.formats) > 1 else value.formats[0]
    if node.text:
        drafted.options["text"] = node.text
    return drafted


def _through_first(path: str) -> str:
    """The path through the first element of each step before its last.

    >>> _through_first("/a/b/c[1]/d"), _through_first("b/c")
    ('/a/b[1]/c[1]/d', 'b[1]/c')
    """
    *parents, last = path.split("/")
    kept = 2 if path.startswith("/") else 0
    return "/".join([*parents[:kept], *(f"{step.removesuffix('[1]')}[1]" for step in parents[kept:]), last])


def _position(path: str, steps: Steps) -> DraftedField:
    path = path if path == "." else _through_first(path).removesuffix("[1]") + "[1]"
    expression, remark = f"count({path} | {path}/preceding-sibling::*)", "its position among all its siblings"
    if path != ".":  # XPath 1.0 has no null, but an empty text is read as one
        expression = f"substring(string({expression}), 1, 9 * count({path}))"
        remark += "; null if it is absent"
    return DraftedField(expression, steps, "position", {"type": "bigint"}, remark)


def _records(node: Node, above: Steps, records: re.Pattern[str] | None) -> Iterator[Steps]:
    """The paths of the records at or below a node, if the records keep their ancestors."""
    steps = (*above, node.step)
    if records is None or node.step.startswith("@"):
        return
    if is_record("/" + "/".join(steps), records):
        yield steps
    else:
        yield from (record for child in node.children for record in _records(child, steps, records))


def _elements(node: Node, above: Steps) -> Iterator[tuple[Steps, Node]]:
    if not node.step.startswith("@"):
        yield (steps := (*above, node.step)), node
        yield from (found for child in node.children for found in _elements(child, steps))


def _local(step: str) -> str:
    return step.rpartition(":")[2]


def _with_full_names(fields: list[DraftedField], around: str = "") -> Iterator[tuple[str, DraftedField]]:
    for each in fields:
        yield around + each.name, each
        yield from _with_full_names(each.members, f"{around}{each.name}.")


def _specs(fields: list[DraftedField]) -> dict[str, FieldSpec]:
    return {
        drafted.name: {"each": drafted.path, "fields": _specs(drafted.members)}
        if drafted.members
        else {"path": drafted.path, **drafted.options}
        for drafted in fields
    }
