"""A year of invoices gives the mails, pages and exports of an independent bookkeeper."""

import json
import os
import re
import signal
import subprocess
import sys
from collections import Counter
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pytest

from tests.console.orders import texts
from tests.console.year import FIRST_DAY, Year
from tests.console.year_runs import morning_of, notifications, run, serving
from tests.service.documents.conftest import exported, pages
from tests.support.release_build import LAST_RELEASE, built

pytestmark = pytest.mark.timeout(3600)

SMALL = (80, 40)
FULL = (5000, 365)
_LABELS = {"overdue": "reported", "waiting": "no payment yet"}


def run_apart(folder, environment=None, **arguments):
    command = [sys.executable, "-m", "tests.console.year_runs", str(folder), json.dumps(arguments)]
    return subprocess.run(command, cwd=Path(__file__).parents[2], env=environment, check=False).returncode


def as_reports(found):
    days = ((datetime.fromisoformat(row["notified_at"]).date() - FIRST_DAY).days for row in found)
    unpaid = ((row["document_id"], Decimal(row["unpaid"]["owed"]), row["unpaid"]["reason"]) for row in found)
    return sorted((day, *rest) for day, rest in zip(days, unpaid, strict=True))


def status_of(debt, today, reported):
    if not debt.owed(today):
        return "paid" if debt.paid(today) else "cancelled"
    return "returned" if debt.count_returns(today) else "overdue" if debt.name in reported else "waiting"


def check_pages(user, year, today, reported):
    """`reported` has the names of the debts that have been reported."""
    versions = {name: debt for debt in year.debts for day, name, _ in debt.versions if day <= today}
    rows = exported(user, "stream=ubl")
    states = {
        name: (status_of(debt, today, reported), debt.owed(today))
        if name == debt.latest(today)[0]
        else ("superseded", "")
        for name, debt in versions.items()
    }
    invoices = (row for row in rows if row["Invoice"])
    assert {
        row["Document id"]: (row["Reply status"], row["Owed"] and Decimal(row["Owed"])) for row in invoices
    } == states
    assert "no match" not in {row["Outcome"] for row in [*rows, *exported(user, "stream=camt")]}

    listed = Counter(
        (cells[0].xpath("string(*[1])"), cells[-1].xpath("string(*[1])")[1:].replace("no full ", "no "))
        for page in pages(user, "stream=ubl")
        for cells in page.xpath("//tbody/tr[starts-with(td[1]/*[1], 'Invoice')]")
    )
    statuses = ((debt, states[name][0]) for name, debt in versions.items())
    assert listed == Counter((f"Invoice {debt.number}", _LABELS.get(status, status)) for debt, status in statuses)

    unpaid = [debt for debt in year.debts if debt.day <= today and debt.owed(today)]
    overdue = sorted(debt.latest(today)[0] for debt in unpaid if debt.name in reported)
    waiting = sorted(debt.latest(today)[0] for debt in unpaid if debt.name not in reported)
    assert texts(user, "/", "//*[@id = 'unanswered']//a")[0][1:] == f"{len(overdue):,} reported and unanswered"
    for query, expected in (("unanswered", overdue), ("waiting", waiting)):
        assert sorted(row["Document id"] for row in exported(user, f"subscription=unpaid&{query}=true")) == expected
    assert user.get("/v1/subscriptions/unpaid")["deadlines"]["open"] == len(waiting)


def check(folder, year, today, running_days, inherited=frozenset(), first_notification=0):
    """Compare the service in the evening of a day with the bookkeeper. The rule has run on `running_days`."""
    expected = year.reports([day for day in running_days if day <= today], inherited)
    debts = {name: debt for debt in year.debts for _, name, _ in debt.versions}
    with serving(folder, morning_of(today) + timedelta(hours=8)) as session:
        user = session.operator
        assert as_reports(notifications(user)[first_notification:]) == expected
        check_pages(user, year, today, {debts[name].name for _, name, *_ in expected} | inherited)
        assert user.get("/v1/dead-letters") == []
    mails = "\n".join(map(json.loads, (folder / "mails.jsonl").read_text(encoding="utf-8").splitlines()))
    mailed = re.findall(
        r"No full payment for (Invoice [^:\n]+): (?:(?!No full payment for).)*?([\d,.]+) EUR is still owed",
        mails,
        re.DOTALL,
    )
    assert Counter((title, Decimal(owed.replace(",", ""))) for title, owed in mailed) == Counter(
        (debts[name].title, owed) for _, name, owed, _ in expected
    )
    return expected


@pytest.mark.parametrize("size", [SMALL, pytest.param(FULL, marks=pytest.mark.soak)], ids=["small", "full"])
def test_a_year_with_a_pause_and_two_kills(size, tmp_path):
    year = Year(*size)
    paused, resumed, killed = (round(year.last_day * share) for share in (0.48, 0.56, 0.66))
    running_days = [day for day in range(year.last_day + 1) if not paused <= day < resumed]
    killed = min(day for day, *_ in year.reports(running_days) if day >= killed and year.documents.get(day))
    run(tmp_path, size, (0, killed), [(paused, "pause"), (resumed, "resume")])
    check(tmp_path, year, killed - 1, running_days)
    for kill in ("reading", "reporting"):
        assert run_apart(tmp_path, size=size, days=(killed, killed + 1), kill=kill) == -signal.SIGKILL
    run(tmp_path, size, (killed, year.last_day + 1))
    reports = check(tmp_path, year, year.last_day, running_days)
    assert {reason for *_, reason in reports} == {"no_payment", "partly_paid", "returned", "shared_transfer"}
    assert any(day == resumed for day, *_ in reports)


@pytest.mark.soak
@pytest.mark.parametrize("size", [(200, 100), FULL], ids=["small", "full"])  # the first half must outlast the window
def test_a_year_that_the_last_release_has_begun(size, tmp_path):
    """Its reports are not repeated, and the invoices that it has wrongly taken for paid are reported once."""
    year = Year(*size)
    upgraded = year.last_day // 2
    environment = os.environ | {"PYTHONPATH": str(built(LAST_RELEASE))}
    assert run_apart(tmp_path, environment, size=size, days=(0, upgraded), lists_reports=True) == 0
    (tmp_path / "mails.jsonl").unlink()
    with serving(tmp_path, morning_of(upgraded)) as session:
        former = notifications(session.operator)
        assert [row["subscription_id"] for row in session.operator.get("/v1/subscriptions")] == ["unpaid"]
    debts = {name: debt for debt in year.debts for _, name, _ in debt.versions}
    inherited = {debts[name].name for name in json.loads((tmp_path / "reported.json").read_text(encoding="utf-8"))}
    run(tmp_path, size, (upgraded, year.last_day + 1))
    reports = check(tmp_path, year, year.last_day, range(upgraded, year.last_day + 1), inherited, len(former))
    assert inherited
    assert any(day == upgraded and debts[name].is_overdue(upgraded - 1) for day, name, *_ in reports)
