"""Runs one case in a process of its own and says what its document has cost there."""

from __future__ import annotations

import json
import resource
import subprocess
import sys
from dataclasses import asdict, dataclass
from pathlib import Path

import pyarrow as pa

from sardonyx import Broker, BrokerSettings, Document
from sardonyx.errors import CostLimitError
from tests.hostile.cases import CASES, PLAIN, Case
from tests.support import forking

_MIB = 1 << 10
"""Of the unit in which the system counts memory."""


@dataclass(frozen=True)
class Cost:
    """What a document has cost, and what came of it."""

    seconds: float
    """Of processor time."""
    megabytes: int
    """Memory at its peak, beyond what the population takes."""
    answers: int
    undecided: int
    answered: bool
    """Whether the subscription that costs nothing has its answer, or the caller an error that names a limit."""


def measure(name: str) -> Cost:
    """The cost of a case's document in a new process."""
    command = [sys.executable, "-m", "tests.hostile.measure", name]
    with forking.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        output, errors = process.communicate()
    if process.returncode != 0:
        raise RuntimeError(f"{name} ended with {process.returncode}: {errors[-2_000:]}")
    return Cost(**json.loads(output))


def _broker(case: Case) -> Broker:
    broker = Broker(BrokerSettings(threads=1))
    queries = list(case.queries)
    ids = [f"{number}" for number in range(len(queries))]
    languages = [case.language] * len(queries)
    report = broker.register_many(pa.table({"subscription_id": ids, "query": queries, "language": languages}))
    if report.refused:
        raise RuntimeError(str(report.refused[0]))
    plain = {"xquery": "<found>{count(/*)}</found>", "xscl": "/*->x"}.get(case.language, "/*")
    broker.register(PLAIN, plain, language=case.language)
    return broker


def _answer(broker: Broker, case: Case, document: str) -> tuple[list[str], int]:
    """The subscriptions that have an answer, and how many are undecided."""
    if case.way == "publish":
        report = broker.publish(Document("last", document))
        return [notification.subscription_id for notification in report.notifications], len(report.dead_letters)
    if case.way == "nodes":
        try:
            return [result.subscription_id for result in broker.match(document, nodes=True)], 0
        except CostLimitError:
            return [PLAIN], 1
    if case.way == "groups":
        return list(broker.groups(document)), 0
    found = broker.match_batch([document], threads=1)
    return found.ids()[0], found.errors.num_rows


def _peak() -> int:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def _run(case: Case) -> Cost:
    broker = _broker(case)
    for number, document in enumerate(case.before):
        broker.publish(Document(f"{number}", document))
    # Where the system can, it forgets the peak of registering.
    if (clear := Path("/proc/self/clear_refs")).exists():
        clear.write_text("5")
    memory, usage = _peak(), resource.getrusage(resource.RUSAGE_SELF)
    answers, undecided = _answer(broker, case, case.document)
    after = resource.getrusage(resource.RUSAGE_SELF)
    seconds = after.ru_utime + after.ru_stime - usage.ru_utime - usage.ru_stime
    return Cost(round(seconds, 2), (_peak() - memory) // _MIB, len(answers), undecided, PLAIN in answers)


if __name__ == "__main__":
    print(json.dumps(asdict(_run(CASES[sys.argv[1]]()))))
