"""Freezes the examples of a release's README and docs: `python -m tests.releases.writers.pages CHECKOUT COMMIT`.

Pages that start Spark go into the subfolder `spark`, for `make soak`, because each takes tens of seconds.
A page is left out if an earlier release has frozen the same examples under the same name.
"""

import re
import sys
from pathlib import Path

FIXTURES = Path(__file__).parents[1] / "fixtures"
_COMMAND = r"^ {4}(?:curl [^\n]*\| )?(?:sardonyx|python -m benchmarks\.workloads) [^\n]*"
_BLOCK = r"(?:`[\w./-]+`:\n\n)?^```\w+\n.*?^```$"


def examples_of(page: Path) -> str:
    """A page without its prose: blocks of code with the names of their files, and commands, all verbatim."""
    text = page.read_text(encoding="utf-8")
    if page.name == "xquery.md":  # its examples are in tables
        return text
    pattern = {"cli.md": _COMMAND, "api.md": r"^```pycon\n.*?^```$", "spark-api.md": r"^```pycon\n.*?^```$"}
    found = re.findall(pattern.get(page.name, f"{_BLOCK}|{_COMMAND}"), text, re.DOTALL | re.MULTILINE)
    return "\n".join(f"{example}\n" for example in found)


if __name__ == "__main__":
    checkout, folder = Path(sys.argv[1]), FIXTURES / sys.argv[2] / "pages"
    earlier = {(file.name, file.read_text(encoding="utf-8")) for file in FIXTURES.glob("*/pages/**/*.md")}
    (folder / "spark").mkdir(parents=True)
    for page in [checkout / "README.md", *sorted(checkout.glob("docs/**/[a-z]*.md"))]:
        if (examples := examples_of(page)) and (page.name, examples) not in earlier:
            file = (folder / "spark" if "from pyspark.sql import" in examples else folder) / page.name
            file = file.with_name(f"{page.parent.name}-{page.name}") if file.exists() else file
            file.write_text(examples, encoding="utf-8")
