"""Filters of nested `and`, `or` and `not` on records, and documents whose records repeat and nest."""

from collections.abc import Callable

from tests.support.generators.pick import Pick

_NAMES = ("a", "b", "c")
_WORDS = ("fox", "owl", "elk", "bee", "ant", "cod", "1", "2", "3")
_RECORDS = ("//a", "/r/a", "/r/*", "//*", "/r//b", "//a/b", "//a//c", "/r", "//a/@k", "//b/text()", "(//a)")
_PATHS = (
    *("b", "c", "@k", ".", "*", "b/c", "*/@k", "text()", "b/text()", ".//c", ".//@k", "b//c", ".//b//c", "*//b/@k"),
    *("..", "../@k", "b[1]", "b[@k]", "/r/@k", "//c", "(b | c)", "following-sibling::a"),
)
_TESTS = (
    *("{p} = '{w}'",) * 5,
    *("{p}", "{p} != '{w}'", "{p} = {n}", "{p} > {n}", "count({p}) = {n}", "{p} = b", "position() = {n}"),
    *("contains({p}, '{w}')", "starts-with({p}, '{w}')", "contains(lower-case({p}), '{w}')", "contains({p}, '')"),
    *("normalize-space({p}) = '{w}'", "matches({p}, '{w}|{v}')", "local-name() = 'a'", "substring({p}, {n}) = '{w}'"),
    *("sx:search({p}, '({w} OR {v}) -{u}')", "sx:search({p}, '({w} OR {v}) ({u} OR \"{t} {s}\")')") * 2,
    "sx:search({p}, '{w} -({v} {u})')",
)
_MODERN_TESTS = ("{p} = ('{w}', '{v}')", "{p} eq '{w}'", "xs:integer({p}) = {n}", "tokenize({p}, ' ') = '{w}'")


def document(pick: Pick) -> bytes:
    """Up to some hundred elements."""

    def element(name: str, depth: int) -> str:
        attribute = f' k="{pick.of(_WORDS)}"' if pick.chance(40) else ""
        if depth == 4 or (depth > 1 and pick.chance(65)):
            content = " ".join(pick.of(_WORDS) for _ in range(pick.of((0, 1, 1, 1, 2, 3))))
        else:
            content = "".join(element(pick.of(_NAMES), depth + 1) for _ in range(1 + pick.below(4 if depth else 12)))
        return f"<{name}{attribute}>{content}</{name}>"

    return element("r", 0).encode()


def form(pick: Pick, is_modern: bool) -> Callable[[], str]:
    """Draws filters that differ only in their constants."""
    tests = _TESTS + _MODERN_TESTS * 2 if is_modern else _TESTS

    def condition(depth: int) -> Callable[[], str]:
        if depth == 0 or pick.chance(15):
            test, path = pick.of(tests), pick.of(_PATHS)
            return lambda: test.format(p=path, n=1 + pick.below(3), **{key: pick.of(_WORDS) for key in "stuvw"})
        joint = pick.of((*("({} or {})", "({} and {})") * 3, "({} and not({}))", "{p}[{} or {}]", "{p}[{}]/c[{}]"))
        parts, path = (condition(depth - 1), condition(depth - 1)), pick.of(_PATHS[:2] + _PATHS[9:13])
        return lambda: joint.format(*(part() for part in parts), p=path)

    frame = pick.of((*("{r}[{0}][{1}]",) * 3, "{r}[{0} and not({1})]/b", "{r}[{0}]//c[{1}]", "{r}[{0}] and //c[{1}]"))
    record, first, second = pick.of(_RECORDS), condition(2), condition(1 + pick.below(2))
    return lambda: frame.format(first(), second(), r=record)
