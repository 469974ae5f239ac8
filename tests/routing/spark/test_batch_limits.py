"""A site's batches shrink to fit the heap and the transaction timeout, and grow again."""

from __future__ import annotations

from unittest import mock

import pytest

from sardonyx.kafka.clients import FENCED, KafkaError, KafkaException, transaction_timeout_ms
from sardonyx.spark.sites import batch_limits
from sardonyx.spark.sites.batch_limits import BatchLimits

MB = 10**6


def commit(limits: BatchLimits, size_bytes: int, seconds: float, error: int | None = None) -> None:
    with mock.patch.object(batch_limits, "monotonic", side_effect=[0, seconds]), limits.transaction(size_bytes):
        if error is not None:
            raise KafkaException(KafkaError(error, "failed", fatal=True))


def backlog(limits: BatchLimits, document_bytes: int, bytes_per_s: float) -> tuple[int, int]:
    """Commit fifty full batches; returns the numbers of timeouts and of resizings."""
    timeouts = resizings = 0
    for _ in range(50):
        output_bytes = limits.documents * document_bytes
        size = min(output_bytes, limits.transaction_bytes)
        try:
            commit(limits, size, size / bytes_per_s, KafkaError._FENCED if size / bytes_per_s > 30 else None)
            resizings += limits.resize(limits.documents, 0, output_bytes, may_grow=True)
        except KafkaException:
            timeouts += 1
    return timeouts, resizings


@pytest.mark.parametrize("document_bytes", [4_000, 25_000, 500_000])
@pytest.mark.parametrize(("bytes_per_s", "expected_timeouts"), [(100 * MB, 0), (3 * MB, 0), (MB, 1), (MB / 10, 2)])
def test_batches_settle_and_recover(document_bytes: int, bytes_per_s: float, expected_timeouts: int) -> None:
    limits = BatchLimits(20_000, 64 * MB, 30)
    timeouts, resizings = backlog(limits, document_bytes, bytes_per_s)
    assert timeouts == expected_timeouts and resizings <= 3
    assert 1 / 3 < limits.documents * document_bytes / min(64 * MB, 7.5 * bytes_per_s) <= 1
    backlog(limits, 1_000, 100 * MB)
    assert (limits.documents, limits.transaction_bytes) == (20_000, 64 * MB)


@pytest.mark.parametrize(("seconds", "is_fenced"), [(1, True), (31, False)])
def test_only_an_expired_transaction_is_retried(seconds: float, is_fenced: bool) -> None:
    with pytest.raises(KafkaException) as raised:
        commit(BatchLimits(20_000, 64 * MB, 30), MB, seconds, KafkaError._FENCED)
    error = raised.value.args[0]
    assert (error.fatal(), error.code() in FENCED) == (is_fenced, is_fenced)


def test_a_batch_shrinks_until_it_may_be_joined() -> None:
    """Spark takes a record of each partition, even if that exceeds the limit."""
    limits = BatchLimits(20_000, 64 * MB, 30)
    while not limits.may_join(65 * MB):
        assert limits.resize(100, 65 * MB, 0, may_grow=False)
    assert limits.documents == 1


def test_a_quiet_site_keeps_its_query() -> None:
    limits = BatchLimits(20_000, 64 * MB, 30)
    backlog(limits, 25_000, 100 * MB)
    assert not limits.resize(3, 0, 100, may_grow=True)
    assert not limits.resize(0, 0, 100 * MB, may_grow=True), "a smaller batch would fire the same deadlines"


def test_the_timeout_is_that_of_the_producer() -> None:
    clusters = [{}, {"socket.timeout.ms": 60_000}, {"transaction.timeout.ms": "5000"}]
    assert list(map(transaction_timeout_ms, clusters)) == [30_000, 60_000, 5_000]
