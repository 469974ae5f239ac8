"""Freezes the examples of a release's README and docs: `python -m tests.releases.writers.manual CHECKOUT FOLDER`."""

import re
import sys
from pathlib import Path

_BLOCK = r"(?:`[\w./-]+`:\n\n)?^```\w+\n.*?^```$"
_HEADING = r"^#+ [^\n]+"
_COMMAND = r"^ {4}(?:curl [^\n]*\| )?sardonyx [^\n]*"
_TABLE = r"^\|[^\n]* example \| gives \|(?:\n\|[^\n]*)*"


def examples_of(text: str) -> str:
    """A page without its prose: headings, blocks of code with the names of their files, commands, and result tables."""
    is_help = text.startswith("# Command line\n")  # its blocks are help texts, with commands among them
    pattern = "|".join([_HEADING, _COMMAND] if is_help else [_BLOCK, _HEADING, _COMMAND, _TABLE])
    return "\n".join(f"{found}\n" for found in re.findall(pattern, text, re.DOTALL | re.MULTILINE))


if __name__ == "__main__":
    checkout, folder = map(Path, sys.argv[1:])
    pages = {Path("README.md"): checkout / "README.md"}
    pages |= {page.relative_to(checkout / "docs"): page for page in checkout.glob("docs/**/*.md")}
    for name, page in pages.items():
        examples = examples_of(page.read_text(encoding="utf-8"))
        if re.search("^[^#\n]", examples, re.MULTILINE):
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(examples, encoding="utf-8")
