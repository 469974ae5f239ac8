"""The fields and classes of explanations from when each language had its own."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict, make_dataclass
from typing import Any

from sardonyx.compat import deprecated_parameters, warn
from sardonyx.compat.members import details_of
from sardonyx.explanation import Explanation, Part
from sardonyx.model import MatchedNode, Subscription


def _record(name: str, fields: str, *bases: type) -> Any:
    return make_dataclass(name, fields.split(), bases=bases, frozen=True, namespace={"__module__": __name__})


Clause = _record("Clause", "text held depth nodes reason")
Operator = _record("Operator", "operator detail depth shared_with why")
JoinLine = _record("JoinLine", "text depth held reason")


class _OfLanguage(type):
    """Old programs tell explanations apart with `isinstance`."""

    language: str

    def __instancecheck__(cls, value: object) -> bool:
        return isinstance(value, Explanation) and value.language == cls.language


class _Plan(metaclass=_OfLanguage):
    language = "xquery"

    @staticmethod
    def from_core(subscription_id: str, stream_matched: bool, said: dict[str, Any]) -> Explanation:
        made = Explanation.of_transformation(Subscription(subscription_id, said["query"], "xquery"), None, said)
        return made._with({**said, "stream_matched": stream_matched})


_PLAN = "subscription_id query matched stream_matched strategy triggers plan result error"
PlanExplanation = _record("PlanExplanation", _PLAN, _Plan)
JoinExplanation = _OfLanguage("JoinExplanation", (), {"language": "xscl"})


def _clause(clause: str, nodes: list[dict[str, Any]], **rest: Any) -> Any:
    return Clause(text=clause, nodes=tuple(MatchedNode(**node) for node in nodes), **rest)


_PARTS: dict[str, Callable[..., Any]] = {"clauses": _clause, "plan": Operator, "lines": JoinLine}


def field(explanation: Explanation, name: str) -> Any:
    """An old field; raises `AttributeError` for one of another language."""
    details = details_of(explanation)
    if name not in details:
        raise AttributeError(f"this Explanation has no attribute {name!r}")
    if name == "state":
        return {size: details[name][f"join_state_{size}"] for size in ("units", "documents", "bytes")}
    if name in _PARTS:
        return tuple(_PARTS[name](**part) if isinstance(part, dict) else part for part in details[name])
    return details[name]


def json_keys(explanation: Explanation) -> dict[str, Any]:
    """The old fields, for `sardonyx explain --json`."""
    values = {name: field(explanation, name) for name in details_of(explanation) if name != "causes"}
    return {name: [asdict(part) for part in value] if name in _PARTS else value for name, value in values.items()}


def init(current: Callable[..., None], self: Explanation, /, *args: Any, **given: Any) -> None:
    """`Explanation(...)` with the fields of either release; the third was `matched`, and is `query`."""
    if "clauses" not in given and not (len(args) > 2 and isinstance(args[2], bool)):
        current(self, *args, **given)
        return
    warn("Explanation(..., access, clauses)", "Explanation(..., parts, found_by)")
    old = dict(zip(deprecated_parameters(Explanation), args, strict=False), **given)
    parts = tuple(Part(c.text, c.depth, c.held, c.reason, c.nodes) for c in old["clauses"])
    current(self, old["subscription_id"], "xpath", old["query"], old["matched"], parts, old["access"])
    self._with(old)
