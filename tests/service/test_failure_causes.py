"""The log and `/readyz` name the cause of a database error."""

from unittest.mock import Mock

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient
from psycopg import errors
from sqlalchemy import exc

from sardonyx.service.api.operations import router
from sardonyx.service.delivery.failure_log import FailureLog
from sardonyx.store.db.fence import DisplacedError


def failed(kind, text=""):
    return exc.OperationalError("", {}, kind(f'server at "db.internal", user "ann": {text}'))


CONTENTION = [
    (failed(errors.QueryCanceled), "a database statement timed out or was cancelled"),
    (failed(errors.DeadlockDetected), "a database transaction ended in a deadlock"),
    (failed(errors.LockNotAvailable), "another transaction holds a lock in the database"),
    (exc.TimeoutError(), "all connections to the database are in use"),
]


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        *CONTENTION,
        (failed(errors.OperationalError, "Connection refused"), "the database refuses connections"),
        (failed(errors.OperationalError, "password authentication failed"), "the database refuses the login"),
        (failed(errors.OperationalError, "Verbindungsaufbau abgelehnt"), "the database is unavailable"),
        (failed(errors.DiskFull), "the database's disk is full"),
        (DisplacedError(), "another process serves this store now"),
        (ValueError("s3cret"), "checking the store failed with ValueError"),
    ],
)
def test_readiness_names_the_cause_but_no_host_or_user(error, reason):
    app = FastAPI()
    app.include_router(router(Mock(**{"log.stalls.reason.return_value": None, "check.side_effect": error})))
    assert TestClient(app).get("/readyz").text == f"not ready: {reason}\n"


@pytest.mark.parametrize(("error", "reason"), CONTENTION)
def test_contention_is_no_outage_and_hides_none(error, reason, caplog):
    log = FailureLog(Mock())
    for failure in (error, error, failed(errors.AdminShutdown)):
        log.report(failure, "retrying")
    assert [message.partition(" (")[0] for message in caplog.messages] == [reason, "the database is unavailable"]
