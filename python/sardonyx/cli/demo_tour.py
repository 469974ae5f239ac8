"""`sardonyx demo --tour`: the whole way, over real alerts that come with the package."""

from __future__ import annotations

import inspect
import tempfile
from collections import Counter
from importlib.resources import as_file, files
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.syntax import Syntax
from rich.table import Table
from rich.text import Text

from sardonyx.broker import open_broker
from sardonyx.cli import common
from sardonyx.model import Document
from sardonyx.system.locations import local_path
from sardonyx.system.yaml_files import read_mapping

_EXPLAINED = ("bright-bursts", "Fermi-GBM_Flt_Pos_2014-04-25T00_19_51.97_420077994_75-013.xml")
"""The subscription and the alert that the demonstration explains."""

_RESULT_CHARACTERS = 300
"""Length of the longest result that is shown as an example."""


def show_tour(keep: Path | None) -> None:
    """Run the tour and print its six parts. The results stay in the folder `keep`, if it is given."""
    out = common.console()
    with as_file(files("sardonyx") / "demo") as data, tempfile.TemporaryDirectory() as scratch:
        from sardonyx.spark import demo as pipeline
        from sardonyx.spark.session import local_session

        results = local_path(keep, "--keep") if keep is not None else Path(scratch) / "results"
        if pipeline.has_results(data, results):
            out.print(Text(f"Replacing the results of an earlier demo in {results}"))
        _head(out, "1. The pipeline: documents -> one column more -> notifications")
        out.print(Syntax(inspect.getsource(pipeline.match_alerts), "python", background_color="default"))
        done = pipeline.run(local_session(), data, results)
        counts = done.counts
        out.print(
            f"{counts['documents']} documents, {counts['matched_documents']} of them matched: "
            f"{counts['notifications']} notifications, and {len(done.notifications) - counts['notifications']} of joins"
        )
        _head(out, "2. Who gets what")
        _show_notifications(out, data, done.notifications)
        _head(out, "3. What transformations made of documents, and a join of two: one result of each")
        _show_results(out, done.notifications)
        _head(out, "4. What could not be processed, and why")
        out.print(common.refusals("Dead letters", done.dead_letters))
        _head(out, "5. Why: one subscription and one document, explained")
        _explain(out, data)
        _head(out, "6. Where to go from here")
        _next_steps(out, data, pipeline.SENT, results if keep is not None else None)


def _head(out: Console, title: str) -> None:
    out.print(Text(f"\n{title}", "bold"))


def _show_notifications(out: Console, data: Path, rows: list[dict[str, Any]]) -> None:
    counts = Counter(row["subscription_id"] for row in rows)
    examples = {
        row["subscription_id"]: row["document_id"] for row in sorted(rows, key=lambda r: r["document_id"], reverse=True)
    }
    table = Table(border_style="dim", header_style="bold")
    table.add_column("subscription", style="green", no_wrap=True)
    table.add_column("documents", justify="right")
    table.add_column("wants", overflow="fold", ratio=1)
    table.add_column("for example", overflow="ellipsis", no_wrap=True, style="dim", max_width=34)
    for entry in read_mapping(data / "subscriptions.yaml")["subscriptions"]:
        name = entry["subscription_id"]
        table.add_row(name, str(counts[name]), Text(entry["description"]), Text(examples.get(name, "")))
    out.print(table)


def _show_results(out: Console, rows: list[dict[str, Any]]) -> None:
    table = Table(border_style="dim", header_style="bold", show_lines=True)
    table.add_column("subscription", style="green", no_wrap=True)
    table.add_column("result", overflow="fold", ratio=1)
    table.add_column("of the document", overflow="ellipsis", no_wrap=True, style="dim", max_width=34)
    made = [row for row in rows if row["result"] is not None and len(row["result"]) <= _RESULT_CHARACTERS]
    # The longest says most; of equally long ones the last by name.
    best = {row["subscription_id"]: row for row in sorted(made, key=lambda r: (len(r["result"]), r["document_id"]))}
    for name, row in sorted(best.items()):
        # In results ">" is followed by "<" only between tags.
        table.add_row(name, Text(row["result"].replace("><", ">\n<")), Text(row["document_id"]))
    out.print(table)


def _explain(out: Console, data: Path) -> None:
    broker, _report = open_broker(data / "subscriptions.yaml")
    subscription, alert = _EXPLAINED
    out.print(broker.explain(subscription, Document(alert, (data / "alerts" / alert).read_bytes())))


def _next_steps(out: Console, data: Path, sent: str, results: Path | None) -> None:
    same = f"-s {data / 'subscriptions.yaml'} --timestamp {sent} {data / 'alerts'}"
    other = f"-s {data / 'subscriptions.yaml'} --subscription-id taurus {data / 'alerts' / _EXPLAINED[1]}"
    steps = [
        ("the same without Spark", f"sardonyx match {same}"),
        ("as JSON lines", f"sardonyx match --json {same}"),
        ("any other pair", f"sardonyx explain {other}"),
        ("your own pipeline", "sardonyx run --help"),
    ]
    if results is not None:
        steps.append(("the results", str(results)))
    for what, command in steps:
        out.print(Text.assemble((f"{what}:\n", "dim"), f"  {command}"), soft_wrap=True)
