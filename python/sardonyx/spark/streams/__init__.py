"""Streams that follow changing subscriptions, and their checkpoints.

`each_batch.py` has the steps of a micro-batch: pin, join, match, write, clean. It pins one generation to each batch, so
that a replay gives the same answers. `handlers.py` matches and writes.

`stream_joins.py` owns the joins. `backlog.py` reports the progress of the inputs to them, also of open Kafka
transactions (`transactions.py`). `idle.py` advances their time while no document arrives.

`upgrade.py` brings the checkpoints of earlier releases to the format of `checkpoint.py`.
"""
