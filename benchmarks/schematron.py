"""The asserts of a Schematron file as `xpath3` filters, and as one XSLT stylesheet."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from xml.sax.saxutils import quoteattr

from lxml import etree

__all__ = ["Assert", "Rules"]

_SCHEMATRON = "{http://purl.oclc.org/dsdl/schematron}"


def _alternatives(context: str) -> list[str]:
    """The operands of the outermost `|`."""
    found, depth, quote, start = [], 0, "", 0
    for at, character in enumerate(context):
        if quote or character in "'\"":
            quote = "" if character == quote else quote or character
        elif character in "([)]":
            depth += 1 if character in "([" else -1
        elif character == "|" and depth == 0:
            found.append(context[start:at])
            start = at + 1
    return [each.strip() for each in (*found, context[start:])]


@dataclass(frozen=True, slots=True)
class Assert:
    """One assert; `pattern` and `rule` number its place in the file."""

    name: str
    pattern: int
    rule: int
    context: str
    test: str

    @property
    def query(self) -> str:
        """A filter that matches the documents which violate it."""
        paths = (each if each.startswith("/") else f"//{each}" for each in _alternatives(self.context))
        return f"({' | '.join(paths)})[not({self.test})]"


@dataclass(frozen=True, slots=True)
class Rules:
    """The asserts of a file without variables, includes and abstract patterns."""

    asserts: list[Assert]
    namespaces: dict[str, str]

    @classmethod
    def read(cls, path: Path) -> Rules:
        """Read a preprocessed Schematron file."""
        tree = etree.parse(path)
        rules = [
            (number, rule)
            for number, pattern in enumerate(tree.iter(f"{_SCHEMATRON}pattern"))
            for rule in pattern.iter(f"{_SCHEMATRON}rule")
        ]
        asserts = [
            Assert(each.attrib["id"], pattern, number, rule.attrib["context"], each.attrib["test"])
            for number, (pattern, rule) in enumerate(rules)
            for each in rule.iter(f"{_SCHEMATRON}assert")
        ]
        return cls(asserts, {each.attrib["prefix"]: each.attrib["uri"] for each in tree.iter(f"{_SCHEMATRON}ns")})

    def stylesheet(self, one_pass: bool) -> str:
        """A stylesheet that writes the number of an assert wherever it fails.

        In one pass every rule sees every node of its context, as filters do. Otherwise each pattern has a pass in which
        only the first rule fires at a node, as in Schematron.
        """
        rules: dict[int, list[tuple[int, Assert]]] = {}
        for number, each in enumerate(self.asserts):
            rules.setdefault(each.rule, []).append((number, each))
        modes = [0] if one_pass else sorted({each.pattern for each in self.asserts})
        parts = [f'<xsl:template match="/">{"".join(_descend(mode) for mode in modes)}</xsl:template>']
        parts += [f'<xsl:template match="*" mode="m{m}" priority="-1">{_descend(m)}</xsl:template>' for m in modes]
        for rule, members in rules.items():
            first = members[0][1]
            mode = 0 if one_pass else first.pattern
            tests = (f"<xsl:if test={quoteattr(f'not({each.test})')}>{number} </xsl:if>" for number, each in members)
            parts.append(
                f'<xsl:template match={quoteattr(first.context)} mode="m{mode}" priority="{len(self.asserts) - rule}">'
                f"{''.join(tests)}{'<xsl:next-match/>' if one_pass else _descend(mode)}</xsl:template>"
            )
        declared = " ".join(f"xmlns:{prefix}={quoteattr(uri)}" for prefix, uri in self.namespaces.items())
        return (
            f'<xsl:stylesheet version="2.0" xmlns:xsl="http://www.w3.org/1999/XSL/Transform" {declared}>'
            f'<xsl:output method="text"/>{"".join(parts)}</xsl:stylesheet>'
        )


def _descend(mode: int) -> str:
    return f'<xsl:apply-templates select="*" mode="m{mode}"/>'
