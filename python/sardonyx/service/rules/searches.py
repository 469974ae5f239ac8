"""The filter that looks for words in the documents of a stream, made from what profiles know of their formats."""

from __future__ import annotations

from dataclasses import dataclass

from sardonyx._core import search_by_field, search_habit
from sardonyx.errors import InvalidFieldError
from sardonyx.inputs.feeds.formats import ROOTS
from sardonyx.model import Language, Subscription
from sardonyx.profiles import Profile
from sardonyx.profiles.articles import article_key
from sardonyx.profiles.profile import Search
from sardonyx.quoting import literal
from sardonyx.service.delivery.text import plain

__all__ = ["LONGEST_WORDS", "Formats", "read_words", "surprises"]

LONGEST_WORDS = 300
_QUOTES = str.maketrans("“”„«»‘’", '"""""\'\'')
_ANY_TITLE = ".//*[local-name() = 'title']"
_OTHER_XML = Search(
    within="/*[not(self::rss:rss or self::rdf:RDF or self::rss:Channel or self::atom:feed or self::cap:alert"
    " or self::notice[@kind])]",
    title=_ANY_TITLE,
    text=".",
)
"""What is neither a feed's entry, nor a public alert, nor a notice of the service."""


def read_words(typed: str) -> str:
    """A search on one line, with plain quotation marks. Raises `InvalidFieldError`.

    >>> read_words(" “big  cat” l’eau")
    '"big cat" l\\'eau'
    """
    if len(typed) > LONGEST_WORDS:
        raise InvalidFieldError(f"the search has more than {LONGEST_WORDS} characters; make several alerts of it")
    words = " ".join(plain(typed).translate(_QUOTES).split())
    if not words:
        raise InvalidFieldError("type the words to look for")
    try:
        search_by_field(words, [])
    except ValueError as error:
        raise InvalidFieldError(str(error)) from None
    return words


def surprises(words: str) -> list[str]:
    """Where the result of `read_words` probably does not mean what its author thinks."""
    found = [] if (habit := search_habit(words)) is None else ["The search {}. Did you mean: {}".format(*habit)]
    if search_by_field(words, [])[1]:
        found.append("This search only leaves words out, so everything else is sent.")
    return found


@dataclass(frozen=True, slots=True)
class Formats:
    """The formats that a stream may have, also from feeds that are added later."""

    searches: tuple[Search, ...]
    namespaces: dict[str, str | tuple[str, ...]]

    @classmethod
    def of(cls, profile: Profile | None) -> Formats:
        """The formats of a stream with this profile; for None, those of any stream."""
        if profile is None:
            profiles = [Profile.load(name) for name in ("rss", "atom", "cap")]
            others = [_OTHER_XML]
        elif profile.name in ROOTS:  # RSS and Atom mix in one stream
            profiles = [profile if name == profile.name else Profile.load(name) for name in ("rss", "atom")]
            others = []
        else:
            profiles = [profile]
            others = []
        searches = [
            each.search or Search(within="/*", title=" | ".join(each.document.title) or _ANY_TITLE, text=".")
            for each in profiles
        ]
        return cls((*searches, *others), {name: uri for each in profiles for name, uri in each.prefixes().items()})

    @property
    def article_key(self) -> str | None:
        """The `once_per` that suppresses repeated articles, and no other document; None if there are no articles."""
        return article_key(self.searches)

    def is_article_key(self, once_per: str | None) -> bool:
        """Whether an expression is the `article_key`, or that of release 0.3.0, which lets copies through."""
        return once_per is not None and once_per in (self.article_key, article_key(self.searches, with_copies=False))

    def subscription(
        self,
        name: str,
        words: str,
        only_title: bool,
        stream: str | None,
        *,
        has_option: bool = False,
        language: Language = "xpath",
    ) -> Subscription:
        """The filter for the result of `read_words`.

        Saved alerts may have the option `prefixes`, or have the `language` xpath3.

        >>> Formats.of(Profile.load("cap")).subscription("a", "storm", True, None).query
        "/cap:alert/cap:info[sx:search(cap:headline | cap:event, 'storm')]"
        """
        arguments = literal(words, language) + (", 'prefixes'" if has_option else "")
        query = "\n| ".join(
            f"{each.within}[sx:search({each.title if only_title else each.text}, {arguments})]"
            for each in self.searches
        )
        # Lists, as the store returns them.
        namespaces = {prefix: uri if isinstance(uri, str) else list(uri) for prefix, uri in self.namespaces.items()}
        return Subscription(name, query, language, namespaces or None, stream)
