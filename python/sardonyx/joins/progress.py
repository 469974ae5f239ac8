"""How far the inputs of joins have been read. Runners report this, and the engine decides what waits."""

from __future__ import annotations

from typing import NamedTuple

__all__ = ["InputProgress"]


class InputProgress(NamedTuple):
    """An input that is not caught up: a partition, queue, feed, folder, link or upstream pipeline.

    The watermark of the streams that the input may carry stays at or before `read_up_to_us` minus `lateness`.
    """

    stream: str | None
    """The stream that it carries; None if it may carry any stream. An input of several streams is reported for each."""
    read_up_to_us: int | None
    """The largest timestamp that has been read from it, in microseconds; None if nothing has been read yet."""
    holds: bool = True
    """Whether it holds the watermark. Otherwise time passes, and what fires past `read_up_to_us` is uncertain."""
