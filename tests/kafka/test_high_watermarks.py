"""The rule by which readers of Kafka turn offsets into progress."""

from sardonyx.kafka.high_watermarks import HighWatermarks


def test_a_sample_needs_all_its_partitions():
    ends = HighWatermarks([(1, {0: 5, 1: 3, 2: 0})])
    assert [ends.reached(offsets) for offsets in ({0: 9}, {0: 9, 1: 2}, {0: 5, 1: 3})] == [None, None, 1]


def test_a_sample_of_a_deleted_topic_blocks_no_later_one():
    ends = HighWatermarks([(1, {0: 500}), (2, {0: 3})])
    assert (ends.reached({0: 3}), ends.samples) == (2, [])


def test_a_reader_that_always_lags_makes_progress_with_few_samples():
    ends, lag, reached = HighWatermarks(), 500, 0
    for step in range(1, 2000):
        ends.add(step, {0: step})
        reached = ends.reached({0: step - lag}) or reached
        assert step - 2 * lag <= reached <= max(step - lag, 0)
        assert len(ends.samples) <= 128
