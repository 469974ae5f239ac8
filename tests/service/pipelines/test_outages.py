"""A job's task outlasts the loss of its connection, as in a switchover."""

import pytest

from sardonyx import Subscription
from sardonyx.store.pipelines import Key, Options, Run
from sardonyx.store.service import pipelines

pytest.importorskip("pyspark")

from tests.support.growing import Job, driving, on_event_loop


@on_event_loop
async def test_a_task_repeats_the_rows_of_a_lost_transaction(opened, store_database, monkeypatch):
    note_stored, faults = (
        Run.note_stored,
        ["SELECT pg_terminate_backend(pg_backend_pid())", "SET TRANSACTION READ ONLY"],
    )

    def disturbed(run, connection, *arguments):
        if faults:
            connection.exec_driver_sql(faults.pop())
        note_stored(run, connection, *arguments)

    monkeypatch.setattr(Run, "note_stored", disturbed)
    monkeypatch.setattr("sardonyx.store.db.failures._RECONNECT_SECONDS", 0)
    async with opened(store=store_database, streams={"s": {"sources": [{"pipeline": "job"}]}}) as service:
        service.register(Subscription("all", "/a"))
        pipelines.grant(service.store, Key("pipeline:job", "s"), Options())
        with driving(service.settings) as driver:
            assert Job(driver).task(("1", "<a/>", None), ("2", "<a/>", None)).stored == 2
        assert (faults, [found.document_id for found in service.notifications()]) == ([], ["1", "2"])
