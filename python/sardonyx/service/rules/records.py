"""Chooses the record of a rule: the element in which it looks for its fields, wherever that element stands."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import accumulate, takewhile

from sardonyx.fields.drafts import Value
from sardonyx.profiles import Profile
from sardonyx.service.rules.rule import AT_ROOT, TESTS, Rule, Selection, in_any_namespace, label_of
from sardonyx.service.summaries.rule_comments import NAMED
from sardonyx.service.value_paths import prefixes_in

__all__ = ["FEED_ROOTS", "likely_record", "possible_records"]

FEED_ROOTS = ("rss", "RDF", "Channel", "feed")


def possible_records(rule: Rule, selection: Selection) -> dict[str, str]:
    """The values that `Selection.record` can have, the innermost last, each with a phrase. Empty without a choice.

    Paths in a known format keep their prefixes, which cover its versions, and tell `title` from `media:title`.
    """
    paths = rule.paths(selection)
    root = label_of(selection.root)
    if (vocabulary := selection.vocabulary) is not None:
        if (record := vocabulary.profile.record) is None:
            return {}
        bound = (selection.key, rule.summand if rule.kind == "total" and rule.aggregate != "count" else "")
        if any(field.negative and NAMED + field.label in bound for field in record.fields):
            return {}  # a join can bind the node of an amount, but not its sign
        # A key that repeats is read in all records anyway.
        tested = {condition.path for condition in selection.conditions}
        depends = any(NAMED + field.label in (tested if field.repeats else paths) for field in record.fields)
        has_currency = selection.currency or any(named.is_currency for named in rule.named_fields(selection))
        phrases = {"": f"only the first {record.name}, without negative amounts", NAMED: f"every {record.name}"}
        return phrases if depends or has_currency else {}
    known_prefixes = {prefix for name in Profile.names() for prefix in Profile.load(name).prefixes()}
    if not paths or root in FEED_ROOTS or prefixes_in([selection.root]) & known_prefixes:
        return {}
    levels = zip(*(path.split("/")[:-1] for path in paths), strict=False)
    shared = (steps[0] for steps in takewhile(lambda steps: len(set(steps)) == 1, levels))
    return {
        "": f"only the root <{root}>, in one namespace",
        AT_ROOT: f"only the root <{root}>, in any namespace",
        ".": f"every <{root}>, wherever it stands",
        **{path: f"every <{label_of(path)}>, wherever it stands" for path in accumulate(shared, "{}/{}".format)},
    }


def likely_record(rule: Rule, selection: Selection, sample: Mapping[str, Value]) -> str:
    """The record that the form proposes, given the values of a typical document by their paths.

    It is the outermost element that repeats, or else the innermost that holds most values. It is never so deep that a
    field would stand for a second value of the sample, such as the seller's city beside the buyer's.
    """
    possible = possible_records(rule, selection)
    paths = rule.paths(selection)
    if AT_ROOT not in possible:
        return NAMED if possible else ""
    roots = {side.root for side in rule.selections}
    others = {path: f"/{in_any_namespace(f'{selection.root}/{path}')}" for path in sample}

    def is_ambiguous(depth: int) -> bool:
        ends = {path: "/".join([selection.root, *path.split("/")][depth:]) for path in paths}
        ends = {path: f"/{in_any_namespace(end)}" for path, end in ends.items()}
        return any(whole.endswith(ends[path]) for path in paths for other, whole in others.items() if other != path)

    if is_ambiguous(0) or len(set(map(label_of, roots))) < len(roots):
        return ""
    # A shipment that quotes its order must not open a deadline, raise a total, or count as an order without a value.
    if rule.kind != "filter" or all(TESTS[condition.test].is_negated for condition in selection.conditions):
        return AT_ROOT
    chosen = "."
    repeated = {value.repeated for value in sample.values()}
    for depth, record in enumerate((path for path in possible if path not in ("", AT_ROOT, ".")), 1):
        if chosen in repeated or is_ambiguous(depth):
            break
        if depth == 1 or record in repeated or 2 * sum(path.startswith(f"{record}/") for path in sample) > len(sample):
            chosen = record
    return chosen
