"""Notifications in a form that tests compare."""

from __future__ import annotations

from sardonyx.reports import MatchReport


def told(report: MatchReport) -> tuple[list[list[str]], list[dict[str, str]], list[tuple[int, str | None, str]]]:
    """What a report says, without the words of errors."""
    errors = report.errors.select(["document", "subscription_id", "kind"]).to_pylist()
    return report.ids(), report.results(), sorted(tuple(error.values()) for error in errors)  # type: ignore[type-var]
