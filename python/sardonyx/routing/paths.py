"""The linear paths of `_core.decompose`, such as `/{urn:a}order//item/@sku`: their steps, and their XPath."""

from __future__ import annotations

import json
import re

__all__ = ["PathWriter", "steps_of"]

_STEP = re.compile(r"(//?)(@?)(\{[^}]*\})?([^/{}]+)")
_WHOLE, _BEGINNING = "\x01", "\x02"


def steps_of(path: str) -> tuple[str, ...]:
    """The steps of a path, each with its slashes; none if it cannot be taken apart.

    >>> steps_of("/{urn:a}order//item/@sku")
    ('/{urn:a}order', '//item', '/@sku')
    """
    steps = tuple(match[0] for match in _STEP.finditer(path))
    return steps if "".join(steps) == path else ()


class PathWriter:
    """Writes the paths of one query in XPath, and collects the namespaces that they use.

    >>> writer = PathWriter()
    >>> writer.write("/{urn:a}order//item"), writer.namespaces, writer.ignores_namespaces
    ('/n1:order//item', '{"n1": ["urn:a"]}', False)
    """

    def __init__(self) -> None:
        self._prefixes: dict[str, str] = {}
        self.ignores_namespaces = False

    @property
    def namespaces(self) -> str | None:
        """The prefixes so far, as JSON."""
        return json.dumps({prefix: _uris(uri) for uri, prefix in self._prefixes.items()}) if self._prefixes else None

    def write(self, path: str) -> str:
        """The XPath of a path that `steps_of` can take apart."""
        return "".join(f"{slashes}{at}{self._prefix(uri)}{name}" for slashes, at, uri, name in _STEP.findall(path))

    def _prefix(self, uri: str) -> str:
        if uri == "{*}":
            self.ignores_namespaces = True
        elif uri:
            return self._prefixes.setdefault(uri[1:-1], f"n{len(self._prefixes) + 1}") + ":"
        return ""


def _uris(uri: str) -> list[str]:
    """The URIs that a prefix for several stands for, see `_core.decompose`."""
    if not uri.endswith((_WHOLE, _BEGINNING)):
        return [uri]
    found = re.findall(f"([^{_WHOLE}{_BEGINNING}]*)([{_WHOLE}{_BEGINNING}])", uri)
    return [text + ("*" if end == _BEGINNING else "") for text, end in found]
