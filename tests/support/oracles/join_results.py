"""The text of the results of joins and totals."""

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

from lxml import etree

from tests.support.oracles import totals
from tests.support.oracles.join_queries import Aggregate, Content, Element, Query
from tests.support.oracles.join_witnesses import Bindings, Node, Paths, Row, bindings, escaped


@lru_cache(maxsize=20_000)  # many joins have the same result, and the engine's text is often the oracle's
def canonical(xml: str) -> str:
    """XML text in the form in which two that mean the same are equal; namespaces that are not used do not count."""
    return str(etree.tostring(etree.fromstring(xml), method="c14n", exclusive=True).decode())


def result_of(query: Query, paths: Paths, rows: Sequence[Row]) -> str:
    """What SELECT makes of a choice of nodes, in canonical form."""
    if query.select is None:
        return canonical(f"<result>{''.join(row.root.xml for row in rows)}</result>")
    return canonical(_constructed(query.select, bindings(rows), paths, dict(query.namespaces).get("")))


def total_result(
    query: Query, paths: Paths, key: dict[str, str], selected: dict[str, Aggregate], window: list[totals.Share]
) -> str:
    """The text of a total's result."""
    group = query.group
    assert group is not None
    if query.select is not None:
        texts = key | {name: totals.written(each, window) for name, each in selected.items()}
        values = {name: Node((), value, None) for name, value in texts.items()}
        return _constructed(query.select, values, paths, query.namespaces.get(""))
    parts = [f'<key name="{name}">{escaped(value)}</key>' for name, value in key.items()]
    for each in group.aggregates:
        name = f' name="{each}"' * (len(group.aggregates) > 1)
        parts.append(f"<total{name}>{totals.written(each, window)}</total>")
    return f"<result>{''.join(parts)}</result>"


def _constructed(element: Element, nodes: Bindings, paths: Paths, default: str | None, outer: bool = True) -> str:
    """The text of an element; unprefixed names in it are in the default namespace of the subscription."""
    declared = f' xmlns="{default}"' if outer and default else ""
    attributes = "".join(f' {name}="{_quoted(nodes[variable].value)}"' for name, variable in element.attributes)
    content = "".join(
        _constructed(part, nodes, paths, default, False) if isinstance(part, Element) else _content(part, nodes, paths)
        for part in element.content
    )
    return f"<{element.name}{declared}{attributes}>{content}</{element.name}>"


def _content(part: Content, nodes: Bindings, paths: Paths) -> str:
    if part.kind == "text":
        return escaped(part.text)
    node = nodes[part.variable]
    if part.kind == "string":
        return escaped(node.value)
    if not part.path:
        return _alone(node.item, node.xml) if part.kind == "copy" else "1"
    found = paths.select(node.item, "./" + paths.plain(part.path))
    if part.kind == "count":
        return str(len(found))
    return "".join(
        escaped(item)
        if isinstance(item, str)
        else _alone(item, str(etree.tostring(item, encoding="unicode", with_tail=False)))
        for item in found
    )


def _alone(item: Any, text: str) -> str:
    """A copy that keeps its namespace wherever it is put: none is said too."""
    if isinstance(item, str) or not isinstance(item.tag, str) or item.tag.startswith("{"):
        return text
    end = len(item.tag) + 1
    return f'{text[:end]} xmlns=""{text[end:]}'


def _quoted(text: str) -> str:
    return escaped(text).replace('"', "&quot;").replace("\n", "&#10;").replace("\t", "&#9;")
