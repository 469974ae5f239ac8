"""AWS Event Ruler, which indexes rules over JSON events. It comes from Maven Central, and needs a JDK."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.support.maven import jars

from benchmarks.contenders import Process, started

__all__ = ["event_ruler"]

VERSION = "2.1.0"


@contextmanager
def event_ruler(rules: Sequence[object], events: Sequence[bytes]) -> Iterator[Process]:
    """A warm JVM with the rules, numbered from 0. Each event is a line of JSON, which it decodes beforehand."""
    libraries = jars(f"event-ruler-{VERSION}", ("software.amazon.event.ruler", "event-ruler", VERSION))
    with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
        files = {Path(folder, "rules"): [json.dumps(rule).encode() for rule in rules], Path(folder, "events"): events}
        for file, lines in files.items():
            file.write_bytes(b"\n".join(lines))
        source = Path(__file__).with_name("EventRuler.java")
        # The throughput collector has the cheapest write barrier.
        with started("java", "-XX:+UseParallelGC", "-cp", libraries / "*", source, *files) as process:
            yield process
