"""A service folder or backup of a release continues exactly as that release continued from it."""

import asyncio
import json
import lzma
import sqlite3
from contextlib import closing
from pathlib import Path
from unittest.mock import ANY

import pytest

from sardonyx.service import Service
from sardonyx.service.notices.remedies import SUSPENSION_REMEDY
from sardonyx.service.operations.backup import restore
from sardonyx.store import Store, tables
from sardonyx.store.service.counters.events import Kind
from sardonyx.store.service.counters.writing import CounterWriter
from tests.console import ledger
from tests.console.forms import Form
from tests.releases.archives import extract
from tests.releases.writers import invoices, outages, service, tenants
from tests.releases.writers.service import resume, settings_of
from tests.service.conftest import stop_jobs
from tests.support.databases import empty_database, sql

FIXTURES = Path(__file__).with_name("fixtures")
FIXTURE = FIXTURES / "f61aa92" / "service"
INVOICES = FIXTURES / "49b9b82" / "invoices"
PAYMENTS = FIXTURES / "cc5db0b" / "invoices"
BALANCES = FIXTURES / "30c70b4" / "balances"
FORMER_REMEDY = "Once the cause is gone, register it again."
REWORDED = {
    "The service was down ": "The service was stopped, too busy or unable to write ",
    FORMER_REMEDY: SUSPENSION_REMEDY,
}
"""The messages for people that releases worded otherwise. Stored messages keep their words."""


def assert_continued(found, expected, is_restored, varying=("match_count",)):
    """Lists have the release's rows, which may have gained fields. Times and the `varying` fields may differ."""

    def newest(lists):
        return max(row["number"] for name, rows in lists.items() if name.endswith("notifications") for row in rows)

    if is_restored:  # new notifications are numbered after a gap
        gap = newest(found) - newest(expected)
        assert gap > 10**9
        for name, rows in found.items():
            for row in rows if name.endswith(("notifications", "webhooks", "endpoints")) else ():
                row["cursor" if "cursor" in row else "number"] %= gap
    for name, rows in expected.items():
        assert len(found[name]) == len(rows), name
        for old, new in zip(rows, found[name], strict=True):
            assert old.keys() <= new.keys(), name
            stable = {field: old[field] for field in old if not field.endswith("_at") and field not in varying}
            if str(old.get("stream")).endswith(":notices") and new.get("size") != old.get("size"):
                stable["size"] += len(SUSPENSION_REMEDY) - len(FORMER_REMEDY)
            assert _reworded(_restricted(new, stable)) == _reworded(stable), name


def move(writer, data, request):
    """Move a folder's store to PostgreSQL, where the writer's service then continues."""
    on_sqlite, store = writer.settings_of, {"store": request.getfixturevalue("database")}
    patch = request.getfixturevalue("monkeypatch").setattr
    patch(writer, "settings_of", lambda *given: on_sqlite(*given).model_copy(update=store))
    restore(writer.settings_of(data), data / "sardonyx.db")


def _reworded(value):
    if isinstance(value, dict):
        return {field: _reworded(inner) for field, inner in value.items()}
    if isinstance(value, list):
        return list(map(_reworded, value))
    for old, new in REWORDED.items() if isinstance(value, str) else ():
        value = value.replace(old, new)
    return value


def _restricted(new, old):
    """A JSON value without the fields that the release did not have."""
    if isinstance(old, dict) and isinstance(new, dict):
        return {field: _restricted(new[field], old[field]) for field in old if field in new}
    return new


@pytest.mark.parametrize("data", ["data", "restored", "moved"])
@pytest.mark.usefixtures("ids_of_released_services")
def test_the_service_continues(data, tmp_path, request):
    extract(FIXTURE / "service.tar.xz", tmp_path)
    for file in ("data/sardonyx.db", "backup.db"):  # retention deletes dead letters after 30 days
        sql(tmp_path / file, "UPDATE dead_letter SET refused_at = CURRENT_TIMESTAMP")
    if data == "restored":
        restore(settings_of(tmp_path / data), tmp_path / "backup.db")
    if data == "moved":
        move(service, tmp_path / (data := "data"), request)
    found = resume(tmp_path / data, tmp_path / "data" / "key")
    assert_continued(found, json.loads((FIXTURE / "expected.json").read_text()), data == "restored")


@pytest.mark.parametrize(
    ("release", "data"),
    [
        pytest.param(release, data, marks=[] if release == "be2618e" or data == "data" else [pytest.mark.soak])
        for release in ("9a070ee", "65502f1", "be2618e", "49b9b82", "cc5db0b", "30c70b4")
        for data in ("data", "restored", "moved")
    ],
)
@pytest.mark.usefixtures("ids_of_released_services")
def test_tenants_and_channels_continue(release, data, tmp_path, request, monkeypatch):
    """With their keys, quotas, open joins, suspensions, undelivered mail, and links that were mailed before."""

    def publish_and_measure(session, *documents, publish=tenants.Session.publish):
        publish(session, *documents)
        session.service.stages.publishing.follow()  # the service measures join state only once a second

    def call_after_the_upgrade_step(session, account, method, path, *body, call=tenants.Session.call):
        if path == "endpoints/ana/resume":  # her mails of a transformation are recognised by their links
            ana = tables.endpoint.update().filter_by(endpoint_id="@acme:ana")
            with session.service.store.writing() as connection:
                connection.execute(ana.values(with_document=True))
        return call(session, account, method, path, *body)

    monkeypatch.setattr(tenants.Session, "call", call_after_the_upgrade_step)
    monkeypatch.setattr(tenants.Session, "publish", publish_and_measure)
    extract(FIXTURES / release / "tenants" / "service.tar.xz", tmp_path)
    if data == "restored":
        restore(tenants.settings_of(tmp_path / data), tmp_path / "backup.db")
    if data == "moved":
        move(tenants, tmp_path / (data := "data"), request)
    found = tenants.resume(tmp_path / data, tmp_path / "secrets.json")
    expected = json.loads((FIXTURES / release / "tenants" / "expected.json").read_text())
    for old in expected["tenants"]:  # new tuples keep only the nodes that their results read
        old["usage"]["join_state_bytes"] = pytest.approx(0.95 * old["usage"]["join_state_bytes"], rel=0.05)
        if "join_window_seconds" not in old["quotas"]:  # the default is now longer, for the rule on unpaid invoices
            old["effective_quotas"]["join_window_seconds"] = 90 * 86_400
    assert_continued(found, expected, data == "restored", varying=("match_count", "url"))


@pytest.mark.parametrize("copy", outages.COPIES)
@pytest.mark.parametrize("release", ["65502f1", "be2618e", "49b9b82", "cc5db0b", "30c70b4"])
def test_deadlines_that_wait_for_sources_fire_as_in_the_release(release, copy, tmp_path, caplog, monkeypatch):
    """The operator's and a tenant's, with their ids, postponed times and outages; also totals and a held digest."""
    stop_jobs(monkeypatch, "firing deadlines", "reporting conditions")
    extract(FIXTURES / release / "outages" / "service.tar.xz", tmp_path)
    found = asyncio.run(outages.resume(tmp_path, copy))
    expected = json.loads((FIXTURES / release / "outages" / "expected.json").read_text())
    # The stored pause of the failing source ends with the first step, and no later outage is added to it.
    due = {"order 1": "01:00:51", "order 2": "01:01:00", "order 3": "01:01:00.000001"}
    unshipped = [row for rows in expected.values() for row in rows if "unshipped" in row.get("subscription_id", "")]
    for row in unshipped if release in ("65502f1", "be2618e", "49b9b82") else ():  # later ones store no such pause
        row["due"] = f"2025-05-01T{due[row.get('document_id') or row['documents'][0]]}Z"
    if release == "65502f1":
        # A document of another stream no longer fires this total, which waits for the grace instead.
        waiting = [each for each in expected["open before the polls"] if each["documents"] == ["payment N 1"]]
        order = list(outages.QUERIES)
        expected["open after the polls"] = sorted(
            expected["open after the polls"] + waiting,
            key=lambda each: (outages.ACCOUNTS.index(each["account"]), order.index(each["subscription_id"])),
        )
    assert_continued(found, expected, is_restored=False, varying=("number", "document", "url"))
    assert "rebuilding the join state" not in caplog.text, "a snapshot is unreadable"
    assert caplog.text.count("rebuilt the join state") <= (copy == "restored")


@pytest.mark.parametrize("data", ["data", pytest.param("restored", marks=pytest.mark.soak), "moved"])
@pytest.mark.usefixtures("ids_of_released_services")
def test_rules_for_invoices_and_waiting_documents_continue(data, tmp_path, request, caplog):
    """The rules keep their queries, postponed deadlines fire under their ids, and the waiting orders are joined."""
    extract(INVOICES / "service.tar.xz", tmp_path)
    if data == "restored":
        restore(invoices.settings_of(tmp_path / data), tmp_path / "backup.db")
    if data == "moved":
        move(invoices, tmp_path / (data := "data"), request)
    found = invoices.resume(tmp_path / data, tmp_path / "keys.json")
    expected = json.loads((INVOICES / "expected.json").read_text())
    if data == "restored":
        # A backup has no join state. The rebuilt join knows that it began within the look-back of the first invoices.
        for row in expected["notifications"]:
            if row["subscription_id"] == "unpaid soon" and row["document_id"] in ("R-1", "R-3"):
                row["uncertainty"] = "before_start"
    assert found == expected
    assert "rebuilding the join state" not in caplog.text, "a snapshot is unreadable"


def test_the_form_opens_the_saved_rules_and_keeps_their_queries(tmp_path):
    extract(INVOICES / "service.tar.xz", tmp_path)
    expected = json.loads((INVOICES / "expected.json").read_text())["rules"]
    with invoices.serving(
        tmp_path / "data", json.loads((tmp_path / "keys.json").read_text()), invoices.RESUMED_S
    ) as session:
        waiting = session.pending("unpaid")
        for name, (_, conditions, fields) in invoices.RULES.items():
            form = Form(session.operator, f"/alerts/new?alert={name}")
            rows = zip(*(form.values.get(column, ()) for column in ("path", "test", "value")), strict=True)
            assert [row for row in rows if row[0]] == conditions
            assert {field: form.values[field] for field in fields} == {field: [fields[field]] for field in fields}
            form.save()
        assert session.rules() == expected
        assert session.pending("unpaid") == waiting != []


def test_an_edit_keeps_the_open_invoices_of_a_saved_rule(tmp_path):
    extract(INVOICES / "service.tar.xz", tmp_path)
    keys = json.loads((tmp_path / "keys.json").read_text())
    with invoices.serving(tmp_path / "data", keys, invoices.RESUMED_S) as session:
        waiting = session.pending("unpaid")
        Form(session.operator, "/alerts/new?alert=unpaid").save(window="45")
        session.step(shop=[], depot=[])
        edited = session.pending("unpaid")
    assert [each["documents"] for each in edited] == [each["documents"] for each in waiting] != []
    assert min(each["due"] for each in edited) > max(each["due"] for each in waiting)


def test_the_links_of_a_readers_mail_work(tmp_path):
    extract(INVOICES / "service.tar.xz", tmp_path)
    keys = json.loads((tmp_path / "keys.json").read_text())
    with invoices.serving(tmp_path / "data", keys, invoices.RESUMED_S) as session:
        assert "3,000.50 EUR" in session.client.get(keys["open"]).text
        assert session.client.post(keys["stop"]).is_success
        session.publish("ubl", "R-7", invoices.ubl("R-7", "Mill", "1500.00"))
        session.wait_for_mail()
        mailed = "".join(mail.text for mail in session.mailbox.mails if "R-7" in mail.text)
    assert ("large" in mailed, "from the mill" in mailed) == (True, False)


def settings_in(rules):
    """The settings of the rules without their queries, and without second alerts."""
    return sorted(
        (row["subscription_id"], row["endpoint"], row["paused"]) for row in rules if "~" not in row["subscription_id"]
    )


@pytest.mark.parametrize("data", ["data", pytest.param("restored", marks=pytest.mark.soak), "moved"])
@pytest.mark.parametrize("release", ["cc5db0b", "30c70b4"])
def test_both_payment_rules_continue(release, data, tmp_path, request, caplog, monkeypatch):
    """They keep their open invoices, as does an edited rule, and lose their second alerts. Samples stay as they are."""
    fixture = FIXTURES / release / "invoices"
    extract(fixture / "service.tar.xz", tmp_path)
    if data == "restored":
        restore(invoices.settings_of(tmp_path / data), tmp_path / "backup.db")
    if data == "moved":
        move(invoices, tmp_path / (data := "data"), request)
    expected = json.loads((fixture / "expected.json").read_text())
    if release == "30c70b4":  # the writer's clock gave this invoice the time of the rule, so the rule includes it
        for moment in ("start", "end"):
            expected[f"open for 'not paid to us' at the {moment}"].insert(
                0, [["before the rule"], "2025-05-31T00:00:09Z"]
            )
    stop_jobs(monkeypatch, "indexing documents")  # the index would hide the sample that is published again
    found = invoices.resume_payments(tmp_path / data, tmp_path / "keys.json")
    assert settings_in(found.pop("rules")) == settings_in(expected.pop("rules"))
    reported = [(row["subscription_id"], row["document_id"]) for row in found.pop("notifications")]
    former = [(row["subscription_id"], row["document_id"]) for row in expected.pop("notifications")]
    # One transfer names, and then comes back. The release has taken both for paid.
    reopened = ["R-3", "R-6"]
    assert sorted(reported) == sorted(
        [*(("edited", name) for name in reopened), *(row for row in former if "~" not in row[0])]
    )
    at_the_end = "open for 'unpaid' at the end"
    assert [row for row in found.pop(at_the_end) if row not in expected[at_the_end]] == [
        [[name], ANY] for name in reopened
    ]
    del expected[at_the_end]
    assert found.pop("mailed") == sorted({*expected.pop("mailed"), *reopened})
    assert found == expected
    assert "rebuilding the join state" not in caplog.text, "a snapshot is unreadable"


@pytest.mark.parametrize("kind", ["sqlite", "postgresql"])
def test_a_payment_rule_continues_after_a_month(kind, tmp_path, request):
    """Nothing is reported again, and the invoices that the release has taken for paid are reported once."""
    extract(BALANCES / "service.tar.xz", tmp_path)
    url = empty_database(request.getfixturevalue("server")) if kind == "postgresql" else None
    if url:
        sql(url, lzma.decompress((BALANCES / "postgresql.sql.xz").read_bytes()).decode())
    found = invoices.resume_balances(tmp_path, url)
    former = json.loads((BALANCES / "expected.json").read_text())["notifications until day 32"]
    new = [row["document_id"] for row in found["notifications until day 51"] if row not in former]
    assert len(found["notifications until day 51"]) == len(former) + len(new)
    wrongly_paid = ["A-12", "A-4", "A-5", "A-8"]
    assert new == [*wrongly_paid, "B-1 corrected", "B-12", "B-4", "B-5", "B-8"]
    assert found["mailed on day 32"] == wrongly_paid
    assert found["mailed on day 51"] == ["B-1", "B-12", "B-4", "B-5", "B-8"]
    assert [["B-10"], "2025-08-02T00:00:00Z"] in found["open before day 51"]
    assert [row["subscription_id"] for row in found["rules"]] == ["unpaid"]


@pytest.mark.parametrize("release", ["cc5db0b", "30c70b4"])
def test_the_form_opens_the_payment_rules_and_keeps_their_terms(release, tmp_path):
    fixture = FIXTURES / release / "invoices"
    extract(fixture / "service.tar.xz", tmp_path)
    keys = json.loads((tmp_path / "keys.json").read_text())
    with invoices.serving(tmp_path / "data", keys, invoices.PAYMENTS_RESUMED_S) as session:
        rules = session.rules()
        for name, direction in {"unpaid": "outgoing", "not paid to us": "incoming"}.items():
            waiting = session.pending(name)
            form = Form(session.operator, f"/alerts/new?alert={name}")
            assert form.values["direction"] == [direction]
            form.save()
            assert session.pending(name) == waiting != []
        assert session.rules() == rules


def test_a_saved_payment_rule_reads_structured_forms(tmp_path):
    extract(PAYMENTS / "service.tar.xz", tmp_path)
    keys = json.loads((tmp_path / "keys.json").read_text())
    with invoices.serving(tmp_path / "data", keys, invoices.PAYMENTS_RESUMED_S) as session:
        session.publish("ubl", "B-1", ledger.invoice("B-1", reference="+++090/9337/55493+++"))
        assert ["B-1"] in [each["documents"] for each in session.pending("unpaid")]
        payment = ledger.entry(ledger.transaction(structured="090933755493"))
        session.publish("camt", "second", ledger.statement("second", payment))
        assert ["B-1"] not in [each["documents"] for each in session.pending("unpaid")]
        assert "Review the" not in session.operator.get("/subscriptions/unpaid")


@pytest.mark.parametrize(("release", "open_at_the_pause"), [("cc5db0b", []), ("30c70b4", ["R-1"])])
def test_a_rule_that_the_release_paused_can_be_resumed(release, open_at_the_pause, tmp_path):
    extract(FIXTURES / release / "invoices" / "service.tar.xz", tmp_path)
    keys = json.loads((tmp_path / "keys.json").read_text())
    with invoices.serving(tmp_path / "data", keys, invoices.PAYMENTS_RESUMED_S) as session:
        session.operator.ok("POST", "/v1/subscriptions/paused/resume")
        for number in ("R-8", "R-9"):
            session.publish("ubl", number, ledger.invoice(number))
        session.publish("camt", "second", ledger.statement("second", ledger.entry(ledger.transaction("R-9"))))
        for _ in range(60):
            session.step()
        reported = [each["document_id"] for each in session.operator.get("/v1/notifications?subscription_id=paused")]
    # R-3 was paid before the pause. Release cc5db0b has dropped the deadlines that were open then.
    assert [number for number in reported if number in ("R-3", "R-8", "R-9")] == ["R-8"]
    assert set(open_at_the_pause) <= set(reported)


@pytest.mark.parametrize(
    ("release", "version"),
    [
        ("9a070ee", "0008"),
        ("65502f1", "0015"),
        ("be2618e", "0023"),
        ("49b9b82", "0028"),
        ("cc5db0b", "0029"),
        ("30c70b4", "0031"),
    ],
)
def test_the_migration_keeps_every_row(release, version, tmp_path):
    extract(FIXTURES / release / "tenants" / "service.tar.xz", tmp_path)
    with closing(sqlite3.connect(tmp_path / "data" / "sardonyx.db")) as database:
        assert database.execute("SELECT * FROM sardonyx_version").fetchall() == [(version,)]
        selects = []
        tables = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name <> 'sardonyx_version'"
        for (table,) in database.execute(tables).fetchall():
            columns = database.execute("SELECT name FROM pragma_table_info(?)", [table])
            selects.append(f"SELECT {', '.join(f'[{name}]' for (name,) in columns)} FROM {table}")
        before = {select: set(database.execute(select)) for select in selects}
    asyncio.run(Service(tenants.settings_of(tmp_path / "data")).close())
    with closing(sqlite3.connect(tmp_path / "data" / "sardonyx.db")) as database:
        assert database.execute("DELETE FROM source_item WHERE source_id = 'upgrade:ids'").rowcount == 1
        assert {select: set(database.execute(select)) for select in selects} == before
    for table in ("tenant", "confirmation", "shared_result", "derived_document", "join_snapshot"):
        assert any(rows for select, rows in before.items() if select.endswith(f" sardonyx_{table}")), table


@pytest.mark.parametrize("release", ["9a070ee", "65502f1", "be2618e", "49b9b82", "cc5db0b", "30c70b4"])
def test_the_charts_count_what_a_release_has_stored(release, tmp_path):
    extract(FIXTURES / release / "tenants" / "service.tar.xz", tmp_path)
    with Store(tmp_path / "data" / "sardonyx.db") as store:
        list(CounterWriter(store).steps(first_minute=0))
        with store.reading() as connection:
            run = connection.exec_driver_sql
            counted = run(f"SELECT sum(total) FROM sardonyx_counter WHERE kind = {Kind.RECEIVED:d}").scalar_one()
            assert counted == run("SELECT count(*) FROM document WHERE stream NOT LIKE '%notices'").scalar_one() > 0
