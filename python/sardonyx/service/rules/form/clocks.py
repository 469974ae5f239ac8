"""Warns in the rule form when a rule over time would read documents by dates that do not come in order."""

from __future__ import annotations

from collections.abc import Collection
from itertools import accumulate

from sardonyx.publishing.clocks import arrival_setting
from sardonyx.service.accounts.account import Account

__all__ = ["clock_warnings"]

_CHECKED_DOCUMENTS = 100


def clock_warnings(account: Account, chosen_streams: Collection[str]) -> list[str]:
    """A warning for each chosen stream whose profile's date may make documents late. It blocks.

    The empty name stands for all streams that the account may read.
    """
    streams = account.stages.publishing.population.streams
    who = "" if account.tenant_id is None else "ask the operator to "
    return [
        f"This rule can miss documents. The stream {name} times them by the date in them, so one that arrives after "
        f"a newer one is late, and does not count. To count them all, {who}{arrival_setting(streams, name)}."
        for name in account.streams
        if (name in chosen_streams or "" in chosen_streams) and _may_be_late(account, name)
    ]


def _may_be_late(account: Account, stream: str) -> bool:
    streams, profile = account.stages.publishing.population.streams, account.profile(stream)
    if stream in streams.by_arrival or profile is None or not profile.document.time:
        return False
    # Only polled sources, such as folders and feeds, take the profile's date.
    runners = account.stages.supervisor.runners
    polled_sources = sum(runner.stream == stream and runner.poll_seconds is not None for runner in runners)
    # Disorder between several sources is harmless, because joins wait for each source.
    return polled_sources == 1 and _has_disorder(account, stream)


def _has_disorder(account: Account, stream: str) -> bool:
    """Whether the newest stored documents of a stream came out of order by more than `lateness`."""
    newest_first = account.documents(stream=stream, limit=_CHECKED_DOCUMENTS)
    times = [document.timestamp for document in reversed(newest_first) if document.timestamp is not None]
    lateness = account.settings.broker.joins.lateness
    return any(latest - time > lateness for time, latest in zip(times, accumulate(times, max), strict=True))
