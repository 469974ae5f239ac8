"""Only the core reads queries, and only one module has a pattern for the XML declaration.

The check goes by the names of variables. It finds a tokeniser that is written in the usual way, not a disguised one.
"""

import ast
import re
from pathlib import Path

import pytest

import sardonyx

PACKAGE = Path(sardonyx.__file__).parent
SOURCES = {file.relative_to(PACKAGE).as_posix(): file.read_text(encoding="utf-8") for file in PACKAGE.rglob("*.py")}
QUERY = re.compile(r"(\w+\.)*(query|expression|xpath|part\.text)")
OF_PATTERNS = {"match", "fullmatch", "search", "findall", "finditer", "sub", "subn", "split"}
OF_STRINGS = {"split", "rsplit", "partition", "rpartition", "find", "rfind"}
ALLOWED = {
    "inputs/envelopes.py": "the released choice of subscriptions that see an envelope goes by characters",
    "publishing/shared_settings.py": "searches the SQL of a look-up for signs of a secret",
    "service/accounts/plain_words.py": "asks whether a text is only words, and so no query",
    "service/connectors/apprise/channel.py": "the query of a URL",
    "service/rules/coverage.py": "asks whether two whole queries are equal except for white space",
    "service/rules/queries.py": "recognises the text that the form of rules has written, and no other query",
    "service/tenants/sizes.py": "an upper bound on memory, which must hold however the text is read",
    "store/reading/chosen_results.py": "asks whether a join may have a constructor; a wrong yes only delivers less",
    "subscriptions/hints.py": "guesses the language of a text that the core has refused, and whether a text is an id",
    "subscriptions/typography.py": "looks for single characters, and for the line of an error",
}


def takes_queries_apart(code: str) -> bool:
    """Whether code applies a pattern to a query, or cuts one."""
    for call in ast.walk(ast.parse(code)):
        if isinstance(call, ast.Call) and isinstance(call.func, ast.Attribute):
            texts = [*call.args * (call.func.attr in OF_PATTERNS), *[call.func.value] * (call.func.attr in OF_STRINGS)]
            if any(QUERY.fullmatch(ast.unparse(text)) for text in texts):
                return True
    return False


@pytest.mark.parametrize("code", ["TOKEN.match(query, at)", "re.sub('a', '', part.text)", "draft.query.split('[')"])
def test_each_way_is_found(code: str) -> None:
    assert takes_queries_apart(code)


def test_no_module_takes_queries_apart() -> None:
    assert {name for name, code in SOURCES.items() if takes_queries_apart(code)} == ALLOWED.keys()


def test_one_module_has_a_pattern_for_the_declaration() -> None:
    # The other one only recognises an attachment by its first characters.
    assert {name for name, code in SOURCES.items() if r"<\?xml" in code} == {"inputs/encoding.py", "inputs/wrappers.py"}
