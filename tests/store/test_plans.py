"""Without statistics, PostgreSQL reads only the rows that are asked for."""

from contextlib import nullcontext

from sardonyx.store import Store, notifications, seen

READ = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = %s"


def test_the_recipients_of_many_documents_and_the_records_of_a_source(database, monkeypatch):
    source, asked = ("job", "shop"), range(1, 251)
    with Store(database) as store:
        seen.note(store, source, {"": {0: seen.Seen(0, 0, 0)}})
        with store.writing(publishes=True) as connection:
            run = connection.exec_driver_sql
            many = "generate_series(1, 5000) AS n"
            run(f"INSERT INTO document (number, document_id, stream, payload) SELECT n, n, '', '' FROM {many}")
            run(
                "INSERT INTO notification (document, document_id, subscription_id) SELECT number, '', 's' FROM document"
            )
            run(f"INSERT INTO sardonyx_seen SELECT source, part, n, n, 1, 2 FROM sardonyx_seen, {many}")
            before = {name: run(READ, (name,)).scalar() for name in ("notification", "sardonyx_seen")}
            monkeypatch.setattr(store, "reading", lambda: nullcontext(connection))
            assert notifications.recipients_of(connection, asked, with_held=False) == {n: ["s"] for n in asked}
            assert seen.find(store, source, "", asked) == {n: (n, 1, 2) for n in asked}
            read = {name: run(READ, (name,)).scalar() - count for name, count in before.items()}
    assert read == {"notification": 250, "sardonyx_seen": 250}
