"""Runs a service through some days of a `Year`. It also works with the last release.

As a program, it takes the data folder and the arguments of `run` as JSON.
"""

import json
import os
import signal
import sys
from contextlib import contextmanager
from datetime import UTC, datetime, time, timedelta
from pathlib import Path
from unittest.mock import patch

from sardonyx.service import ServiceSettings
from sardonyx.service.joins.time import timekeeper
from sardonyx.store.publishing import PublishTransaction
from tests.console.forms import Form
from tests.console.year import DISCOUNT, Year, date_of
from tests.releases.writers import invoices
from tests.releases.writers.deadlines import START

_UNPAID = "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days"


def morning_of(day):
    return datetime.combine(date_of(day), time(8), UTC)


@contextmanager
def serving(folder, moment, keep_days=None):
    """The service of the year. The mails that it sends are added to a file."""
    streams = {name: {"profile": name, "clock": "arrival", "keep_days": keep_days} for name in ("ubl", "camt")}
    network = {"allowed_networks": ["127.0.0.0/8"], "public_url": "http://testserver"}
    settings = ServiceSettings(data=folder / "data", streams=streams, time_zone="UTC", **network)
    with (
        patch.object(timekeeper, "_MIN_DOWNTIME", timedelta(days=1)),
        invoices.serving(folder / "data", {}, (moment - START).total_seconds(), settings) as session,
    ):
        yield session
        session.wait_for_mail()
        with (folder / "mails.jsonl").open("a", encoding="utf-8") as file:
            file.writelines(json.dumps(f"{mail['Subject']}\n{mail.text}") + "\n" for mail in session.mailbox.mails)


def run_day(session, year, day, actions=()):
    """The documents come in the morning, and the service looks at its deadlines three hours later."""
    call = session.client.portal.call
    clock = session.service.clock
    call(clock.move, morning_of(day) - clock.now())
    if day == 0:
        Form(session.operator, _UNPAID).save(address="ana@example.org", discount=DISCOUNT, name="unpaid")
    for action in actions:
        session.operator.ok("POST", f"/v1/subscriptions/unpaid/{action}")
    for stream in ("ubl", "camt") if day % 2 else ("camt", "ubl"):
        if payloads := {name: payload for own, name, payload in year.documents.get(day, ()) if own == stream}:
            session.operator.publish_many(stream, payloads)
    for hours in (0, 2, 1) if session.service.stages.joins.status.has_joins else (3,):
        call(clock.move, timedelta(hours=hours))
        call(session.service.fire_deadlines)
    session.wait_for_mail()


def notifications(user):
    found = []
    while page := user.get(
        f"/v1/notifications?limit=1000&subscription_id=unpaid&after={found[-1]['number'] if found else 0}"
    ):
        found += page
    return found


def _die_after(function):
    def call(*arguments):
        function(*arguments)
        os.kill(os.getpid(), signal.SIGKILL)

    return call


def run(folder, size, days, actions=(), kill="", *, lists_reports=False):
    """Run the days from the first of `days` to before the second. `actions` has days with `pause` or `resume`.

    With `kill`, the process dies inside its first transaction that is `reading` documents or `reporting` invoices.
    With `lists_reports`, the ids of the reported invoices go to a file, since the last release deletes old alarms.
    """
    year = Year(*size)
    reported = set()
    with serving(folder, morning_of(days[0])) as session:
        if kill == "reading":
            from sardonyx.store.service.ledgers import entries  # the last release has no ledgers

            entries.add = _die_after(entries.add)
        elif kill == "reporting":
            PublishTransaction.advance = _die_after(PublishTransaction.advance)
        for day in range(*days):
            run_day(session, year, day, [action for on, action in actions if on == day])
            if lists_reports and (days[1] - 1 - day) % 20 == 0:
                reported.update(row["document_id"] for row in notifications(session.operator))
                (folder / "reported.json").write_text(json.dumps(sorted(reported)), encoding="utf-8")


if __name__ == "__main__":
    run(Path(sys.argv[1]), **json.loads(sys.argv[2]))
