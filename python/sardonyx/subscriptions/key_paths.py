"""`KeyPath`: the XPath of `once_per`, which reads a key from a document."""

from __future__ import annotations

import hashlib
import json
from functools import lru_cache
from typing import Any, NamedTuple

from sardonyx import _core
from sardonyx.errors import InvalidFieldError, SardonyxError

__all__ = ["LONGEST_BYTES", "KeyPath"]

LONGEST_BYTES = 1000
"""Of an expression, which is parsed again for each document."""
_TRIAL_COST = 100_000


class KeyPath(NamedTuple):
    """An XPath 1.0 expression with the namespaces that it uses. Equal ones read equal keys. Thread-safe."""

    expression: str
    namespaces: str | None
    """A JSON object."""
    ignore_namespaces: bool

    @staticmethod
    @lru_cache(1024)
    def of(expression: str, namespaces: str | None, ignore_namespaces: bool) -> KeyPath:
        """The path of a subscription, whose `namespaces` are JSON."""
        try:
            used = {name: uri for name, uri in json.loads(namespaces or "{}").items() if f"{name}:" in expression}
        except ValueError, AttributeError:  # registration reports what is invalid
            used = {}
        used.pop("", None)
        return KeyPath(expression, json.dumps(used, sort_keys=True) if used else None, bool(ignore_namespaces))

    @property
    def name(self) -> str:
        """A hash that is the same in every process."""
        return hashlib.blake2b(repr(tuple(self)).encode(), digest_size=8).hexdigest()

    def check(self) -> None:
        """Raise `InvalidFieldError` unless the expression can give a key."""
        _compiled(self)

    def read(self, document: _core.Document, cost_limit: int) -> str | None:
        """The key of a document: the value, or the values of all nodes, without white space around them.

        None if that is empty. Raises `EvaluationError`, and what `check` raises.

        >>> document = _core.Document.parse("<a><b> 1 </b><b>2</b><c/></a>")
        >>> [KeyPath.of(each, None, False).read(document, 1000) for each in ("//b[1]", "//b", "//c", "count(//b)")]
        ['1', '1\\x002', None, '2']
        """
        text, namespaces, is_nodes = _compiled(self)
        value: Any = document.evaluate(text, namespaces, self.ignore_namespaces, cost_limit)
        if is_nodes and not value.startswith("true"):
            return str(value[len("false") :]).strip() or None
        if is_nodes:
            nodes: Any = document.evaluate(self.expression, namespaces, self.ignore_namespaces, cost_limit)
            return "\0".join(filter(None, (node["value"].strip() for node in nodes))) or None
        return None if value == "NaN" else value.strip() or None


@lru_cache(4096)
def _compiled(path: KeyPath) -> tuple[str, dict[str, Any] | None, bool]:
    """What is evaluated, its namespaces, and whether the path selects nodes."""
    expression, namespaces = path.expression, json.loads(path.namespaces or "null")
    if "\0" in expression or len(expression.encode(errors="surrogatepass")) > LONGEST_BYTES:
        raise InvalidFieldError(f"once_per has a NUL character or more than {LONGEST_BYTES:,} bytes")
    try:
        value = _core.Document.parse("<a/>").evaluate(expression, namespaces, path.ignore_namespaces, _TRIAL_COST)
    except SardonyxError as error:
        raise InvalidFieldError(f"once_per is no valid XPath 1.0: {error}") from None
    if isinstance(value, bool):
        raise InvalidFieldError("once_per is a condition; it must select the key, as //item/guid does")
    if isinstance(value, list):
        # A list of nodes comes with their places, which cost more than the key, so it is read only for several.
        return f"concat(boolean(({expression})[2]), {expression})", namespaces, True
    return f"string({expression})", namespaces, False
