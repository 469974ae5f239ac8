"""What `sx:search` should see of HTML in Latin letters, by the HTML parser of libxml2."""

import re
import unicodedata

from lxml import etree

INLINE = re.compile(
    "a|abbr|acronym|b|bdi|bdo|big|cite|code|data|del|dfn|em|font|i|ins|kbd|label|mark|nobr|ruby|s|samp|small|span|"
    "strike|strong|sub|sup|time|tt|u|var|wbr"
)
LETTERS = str.maketrans({"æ": "ae", "œ": "oe", "ø": "o", "ł": "l", "đ": "d", "ħ": "h", "ı": "i", "\u02bc": " "})
SEPARATOR = re.compile("[™℠\u200b⁰¹⁴-⁹]|(?<!m)[²³]")
ADDRESS = re.compile(
    r"(?<![a-z0-9])([a-z0-9]+://|www\.[a-z0-9]|(mailto|urn):\S|tag:\S*,)[^\s<>\"‘’“”…–—«»]*", re.IGNORECASE
)


def text(html: str) -> str:
    """The text of HTML, with a space for each tag that ends a word."""
    root = etree.HTML(f"<body>{html}")
    parts = []
    for event, node in etree.iterwalk(root, events=("start", "end", "comment", "pi")):
        is_element = event in ("start", "end")
        parts.append(" " if is_element and not INLINE.fullmatch(node.tag) else "")
        if event != "start":
            parts.append(node.tail or "")
        elif node.tag not in ("script", "style", "iframe"):
            parts.append(node.text or "")
    return "".join(parts)


def words(html: str) -> set[str]:
    """The words of HTML in lower case, without accents and addresses."""
    seen = SEPARATOR.sub(" ", ADDRESS.sub(" ", text(html)))
    letters = unicodedata.normalize("NFKD", seen).casefold().translate(LETTERS)
    plain = "".join(one for one in letters if unicodedata.category(one) not in ("Mn", "Me", "Cf"))
    return set(re.findall(r"[^\W_]+", plain))
