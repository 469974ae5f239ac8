"""Runs the examples of a page in their order, in an empty folder, and compares what they print with what the page says.

- A block after a line that ends in a file's name, such as "Save this as `alerts.yaml`:", is written to that file.
  The name has a suffix, which is `.py` for Python.
- `python` blocks run in one namespace. A `text` block after them is what they print; without one, the comments behind
  `print(...)` are. In both, `...` stands for any text. If the page shows no output, none is compared.
- `pycon` blocks are doctests.
- `console` blocks hold commands after `$ ` and their output.
- A warning fails the example, unless the page shows its first words. `...` does not stand for a warning.
- Blocks of other languages, and those that begin with "# not run here", are for reading only.

`python -m tests.docs.examples [--release] PAGE ...` runs pages that need Spark, in one process.
"""

from __future__ import annotations

import contextlib
import doctest
import io
import logging
import re
import runpy
import shlex
import shutil
import sys
import warnings
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx.cli import main

_BLOCK = re.compile(r"(?:^[^\n]*`([\w./-]+)`:\n\n)?^```(\w+)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
_SAID = re.compile(r"^\s*print\(.*\)  +# (.+)$", re.MULTILINE)
NOT_RUN = "# not run here"


_WARNING_LINE = re.compile(r"^(?:warning|hint): (.*)", re.MULTILINE)
_SHOWN_CHARACTERS = 25


class _Collector(logging.Handler):
    def __init__(self, messages: list[str]) -> None:
        super().__init__(logging.WARNING)
        self._messages = messages

    def emit(self, record: logging.LogRecord) -> None:
        self._messages.append(record.getMessage())


@contextlib.contextmanager
def _collected_warnings() -> Iterator[list[str]]:
    """The warnings of the logger, and when the block ends also those of Python that come from Sardonyx."""
    messages: list[str] = []
    logger, handler = logging.getLogger("sardonyx"), _Collector(messages)
    logger.addHandler(handler)
    try:
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", UserWarning)
            yield messages
    finally:
        logger.removeHandler(handler)
    messages += (str(each.message) for each in caught if "site-packages/pyspark" not in each.filename)


def run(page: str, given: dict[str, object] | None = None, *, is_of_release: bool = False) -> int:
    """Run all examples of a page's text, in the current folder and with the `given` names; returns their number.

    The frozen examples of a release may get warnings, since they lack the sentences that show these.
    """
    with _collected_warnings() as messages:
        count = _run_blocks(page, given, messages)
    unshown = [message for message in messages if message[:_SHOWN_CHARACTERS] not in page]
    assert is_of_release or not unshown, "the page does not show these warnings:\n" + "\n".join(unshown)
    return count


def _run_blocks(page: str, given: dict[str, object] | None, messages: list[str]) -> int:
    names: dict[str, object] = {**(given or {}), "__name__": "__main__"}
    blocks = [found.groups() for found in _BLOCK.finditer(page)]
    ran = 0
    for number, (file, language, text) in enumerate(blocks):
        if text.startswith(NOT_RUN):
            continue
        if _names_a_file(file, language):
            Path(file).parent.mkdir(parents=True, exist_ok=True)
            Path(file).write_text(text, encoding="utf-8")
        elif language == "python":
            with contextlib.redirect_stdout(io.StringIO()) as printed:
                exec(compile(text, "example", "exec", dont_inherit=True), names)
            following = blocks[number + 1] if number + 1 < len(blocks) else (None, "", "")
            said = following[2] if following[:2] == (None, "text") else "\n".join(_SAID.findall(text))
            if said:
                _compare(text, said, printed.getvalue())
        elif language == "pycon":
            _interact(text, names)
        elif language == "console":
            messages += _type(text)
        else:
            continue
        ran += 1
    return ran


def _names_a_file(name: str | None, language: str) -> bool:
    """Other lines before a block end in a function, a route, or a file that the example writes."""
    if name is None or Path(name).is_absolute() or language in ("console", "pycon"):
        return False
    return name.endswith(".py") if language == "python" else bool(Path(name).suffix)


def _compare(example: str, said: str, printed: str) -> None:
    """Raise `AssertionError` unless the output is what the page says."""
    wanted, given = (re.sub(r" +$", "", text.strip("\n"), flags=re.MULTILINE) + "\n" for text in (said, printed))
    if not doctest.OutputChecker().check_output(wanted, given, doctest.ELLIPSIS):
        raise AssertionError(f"{example}\nprints\n{given}\nbut the page says\n{wanted}")


def _interact(text: str, names: dict[str, object]) -> None:
    test = doctest.DocTestParser().get_doctest(text, names, "example", None, 0)
    output: list[str] = []
    doctest.DocTestRunner(verbose=False, optionflags=doctest.ELLIPSIS).run(test, out=output.append, clear_globs=False)
    names.update(test.globs)
    assert not output, "".join(output)


def _type(text: str) -> list[str]:
    """Run the commands of a console, each with the output below it. Returns the warnings that they print."""
    messages = []
    for entry in re.split(r"^\$ ", text, flags=re.MULTILINE)[1:]:
        command, _, said = entry.partition("\n")
        program, *arguments = shlex.split(command, comments=True)
        if program == "python":
            with contextlib.redirect_stdout(io.StringIO()) as printed:
                runpy.run_path(str(Path(arguments[0]).absolute()), run_name="__main__")
            output = printed.getvalue()
        elif program == "pytest":
            # Another page may have had a module of the same name.
            for file in Path().glob("test_*.py"):
                sys.modules.pop(file.stem, None)
            with contextlib.redirect_stdout(io.StringIO()) as printed:
                assert pytest.main([*arguments, "-p", "no:cacheprovider"]) == 0
            output = printed.getvalue()
        else:
            assert program == "sardonyx", command
            result = CliRunner().invoke(main, arguments, env={"COLUMNS": "200"})
            assert result.exception is None or isinstance(result.exception, SystemExit), command
            output = result.output
        _compare(command, said, output)
        messages += _WARNING_LINE.findall(output)
    return messages


if __name__ == "__main__":
    is_of_release = sys.argv[1] == "--release"
    for path in sys.argv[1 + is_of_release :]:
        content = Path(path).read_text(encoding="utf-8")
        assert run(content, is_of_release=is_of_release) > 0, path
        print(f"{path}: as printed")
        for left in Path().iterdir():
            shutil.rmtree(left) if left.is_dir() else left.unlink()
