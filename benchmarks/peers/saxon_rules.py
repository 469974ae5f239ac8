"""Saxon running a rule set as one compiled stylesheet."""

from __future__ import annotations

from saxonche import PySaxonProcessor

__all__ = ["SaxonRules"]


class SaxonRules:
    """A stylesheet that writes the numbers of the rules that fire."""

    def __init__(self, stylesheet: str) -> None:
        """Starts the processor and compiles the stylesheet."""
        self._processor = PySaxonProcessor(license=False)
        self._executable = self._processor.new_xslt30_processor().compile_stylesheet(stylesheet_text=stylesheet)

    def match(self, document: bytes) -> list[int]:
        """Numbers of the rules that fire on a document in UTF-8."""
        tree = self._processor.parse_xml(xml_text=document.decode("utf-8-sig"), encoding="UTF-8")
        return sorted({int(each) for each in (self._executable.transform_to_string(xdm_node=tree) or "").split()})
