"""The business rules of the European e-invoice (EN 16931) as `xpath3` filters, against SaxonC."""

from __future__ import annotations

import copy
import json
import sys
from collections.abc import Iterator
from contextlib import ExitStack

from lxml import etree

from benchmarks.contenders import Local, Process, interleaved_us, require_same_answers, sardonyx
from benchmarks.data import EN16931, invoices, rules_of
from benchmarks.measure import Figure

__all__ = ["EN16931", "SYNTAXES", "invoices", "rules_of", "run", "with_lines"]

SYNTAXES = ("UBL", "CII")
_LINES = ("InvoiceLine", "IncludedSupplyChainTradeLineItem")


def with_lines(invoice: bytes, count: int) -> bytes:
    """An invoice with its last line repeated until it has so many."""
    root = etree.fromstring(invoice)
    lines = list(root.iter(*(f"{{*}}{name}" for name in _LINES)))
    for _ in range(count - len(lines)):
        lines[-1].addnext(copy.deepcopy(lines[-1]))
    return etree.tostring(root, encoding="UTF-8")


def run(full: bool) -> Iterator[Figure]:
    """Time per invoice, parsing included, and the speed-up over the faster of two stylesheets."""
    from benchmarks.peers.saxon_rules import SaxonRules

    for syntax in SYNTAXES:
        rules, examples = rules_of(syntax), invoices(syntax)
        queries = [each.query for each in rules.asserts]
        fields = {"language": "xpath3", "namespaces": json.dumps(rules.namespaces)}
        peers = {
            "SaxonC, one pass": SaxonRules(rules.stylesheet(one_pass=True)),
            "SaxonC, a pass per pattern": SaxonRules(rules.stylesheet(one_pass=False)),
        }
        for what, documents in (("examples", examples), ("4,000 lines", [with_lines(examples[0], 4000)])):
            title = f"{len(queries)} {syntax} rules, {what}"
            yield Figure(title, "mean size", sum(map(len, documents)) / len(documents) / 1000, "kB")
            with ExitStack() as stack:
                contenders: dict[str, Local | Process] = {
                    "Sardonyx": stack.enter_context(sardonyx(sys.executable, queries, documents, "match", **fields)),
                    **{name: Local(peer.match, documents) for name, peer in peers.items()},
                }
                require_same_answers({name: contenders[name] for name in ("Sardonyx", "SaxonC, one pass")})
                contenders["our parse"] = stack.enter_context(sardonyx(sys.executable, [], documents, "match"))
                times = interleaved_us(contenders, (25 if full else 9) if what == "examples" else 2)
            for name, time in times.items():
                yield Figure(title, name, time / 1000, "ms")
            ratio = min(times[name] for name in peers) / times["Sardonyx"]
            yield Figure(title, "SaxonC / Sardonyx", ratio, "times", 5 if what == "examples" else None, at_least=True)
