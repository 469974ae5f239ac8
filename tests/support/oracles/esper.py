"""Esper as an oracle and a peer of joins.

Esper is under the GPL 2, so it runs in a process of its own and nothing of it is shipped. It comes from Maven Central,
and needs a JDK.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import NamedTuple, Self

from tests.support.maven import jars

VERSION = "9.0.0"

Value = str | int | float | Decimal
"""Esper gets these as `string`, `long`, `double` and `java.math.BigDecimal`. Text has no tabs and no line breaks."""


@dataclass(frozen=True)
class Statement:
    """EPL with the values of its parameters (`?:name:type`). Of several statements in one text, the last answers."""

    epl: str
    parameters: Mapping[str, Value] = field(default_factory=dict)


class Event(NamedTuple):
    """An event, with its values in the order of its type's fields."""

    time_ms: int
    type: str
    values: Sequence[Value]


class Answer(NamedTuple):
    """A row of the statement with that number, Esper's time when it came, and its columns as text."""

    statement: int
    time_ms: int
    values: tuple[str, ...]


class Esper:
    """One JVM, which ends with the `with` block. Its internal timer is off: only the events move time."""

    def __init__(self) -> None:
        modules = (("com.espertech", name, VERSION) for name in ("esper-runtime", "esper-compiler"))
        libraries = jars(f"esper-{VERSION}", *modules)
        # The throughput collector has the cheapest write barrier.
        command = ["java", "-XX:+UseParallelGC", "-cp", libraries / "*", Path(__file__).with_name("EsperProcess.java")]
        # The options for the short JVMs of tests choose another collector, with which this JVM would not start.
        environment = {name: value for name, value in os.environ.items() if name != "JDK_JAVA_OPTIONS"}
        self._child = subprocess.Popen(
            command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8"
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._child.kill()
        self._child.communicate()

    def load(
        self,
        types: Mapping[str, Mapping[str, type[Value]]],
        statements: Iterable[Statement],
        events: Sequence[Event],
        end_ms: int,
    ) -> float:
        """Replace what was loaded before, and return the wall seconds of compiling and deploying.

        Every type also gets the field `t`, the event's time. Equal texts are compiled once. The events must be in
        the order of time. A pass over them ends by advancing to `end_ms`, which should lie past every window.
        """
        self._send("clear")
        for name, fields in types.items():
            self._send("type", name, "t", "int", *(part for each in fields for part in (each, fields[each].__name__)))
        for statement in statements:
            parts = (part for name, one in statement.parameters.items() for part in (name, type(one).__name__, one))
            self._send("statement", " ".join(statement.epl.split()), *parts)
        for event in events:
            self._send("event", event.type, event.time_ms, *event.values)
        return self._ask("deploy", events[0].time_ms - 1, end_ms)[1]

    def answers(self) -> list[Answer]:
        """The rows of one pass over the events. Ask first: later passes are shifted in time, and so is their `t`."""
        return self._ask("run", "answers")[0]

    def warm_up(self) -> None:
        """Repeat passes until the JIT compiler has finished."""
        self._ask("warm")

    def cpu_seconds(self, passes: int) -> float:
        """CPU time of the thread that sends the events; garbage collection and compilation are not charged."""
        return sum(self._ask("run", "seconds")[1] for _ in range(passes))

    def _send(self, *fields: Value) -> None:
        line = "\t".join(map(str, fields))
        if line.count("\t") != len(fields) - 1 or "\n" in line or "\r" in line:
            raise ValueError(f"a tab or a line break in {fields}")
        print(line, file=self._child.stdin)

    def _ask(self, *fields: Value) -> tuple[list[Answer], float]:
        assert self._child.stdin is not None and self._child.stdout is not None
        self._send(*fields)
        self._child.stdin.flush()
        answers = []
        for line in self._child.stdout:
            kind, *rest = line.removesuffix("\n").split("\t")
            if kind == "done":
                return answers, float(rest[0])
            answers.append(Answer(int(rest[0]), int(rest[1]), tuple(rest[2:])))
        raise subprocess.CalledProcessError(self._child.wait(), self._child.args)
