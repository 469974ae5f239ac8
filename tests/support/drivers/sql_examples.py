"""Runs the examples of the pages on matching in SQL against a PostgreSQL database."""

import contextlib
import io
import re
from pathlib import Path

from click.testing import CliRunner

from sardonyx.cli import main
from tests.support.databases import sql, use_default_search_path


def follow_in_database(page: str, database: str, folder: Path) -> tuple[int, str]:
    """Compare the rows of each statement with the page. Returns the number of examples, and the output of Python."""
    blocks = re.findall(r"```(\w+)\n(.*?)```|^    sardonyx (relational [^\n]*)$", page, re.DOTALL | re.MULTILINE)
    use_default_search_path(database)
    printed = ""
    output = io.StringIO()
    files = iter(("rules.csv", "summaries.csv"))
    ran = 0
    for language, text, command in blocks:
        if command:
            arguments = command.replace("postgresql://localhost/shop", database).split()
            arguments = [str(folder / each) if each.endswith(".csv") else each for each in arguments]
            done = CliRunner().invoke(main, arguments)
            assert done.exit_code == 0, done.output
            assert ("is installed" in done.stderr) == ("install" in arguments)
        elif text.startswith("id,query"):
            (folder / next(files)).write_text(text)
            continue
        elif language == "sql":
            rows = sql(database, *re.split(r";\n+(?=CREATE|INSERT|SELECT)", text))
            printed = "".join(" | ".join(map(str, row)) + "\n" for row in rows)
        elif language == "text":
            assert printed == text
        elif language == "python":
            with contextlib.redirect_stdout(output):
                exec(text.replace("postgresql://localhost/shop", database), {})
        ran += 1
    return ran, output.getvalue()
