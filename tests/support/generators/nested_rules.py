"""Rules with nested `and`, `or`, `not` and unions, and documents with few values, repeated children and bad numbers."""

from tests.support.generators.pick import Pick

NAMESPACE = "urn:other"


def _number(pick: Pick) -> str:
    return pick.of(("ask", "", "NaN")) if pick.chance(8) else str(pick.below(10))


def _offer(pick: Pick) -> str:
    prices = "".join(f"<price>{_number(pick)}</price>" for _ in range(pick.of((0, 1, 1, 1, 1, 2))))
    return f'<offer shop="s{pick.below(3)}"><qty>{_number(pick)}</qty>{prices}</offer>'


def _flat(pick: Pick, number: int) -> str:
    children = [f"<city>c{pick.below(8)}</city>", f"<zip>{pick.below(4)}{pick.below(4)}é{pick.below(2)}</zip>"]
    children += [f"<rent>{_number(pick)}</rent>" for _ in range(pick.of((0, 1, 1, 1, 1, 2)))]
    children += [_offer(pick) for _ in range(pick.below(4))]
    children += [
        f"<room><size>{_number(pick)}</size><side>d{pick.below(3)}</side></room>" for _ in range(pick.below(3))
    ]
    children += [f'<city xmlns="{NAMESPACE}">c{pick.below(8)}</city>'] * pick.chance(30)
    children += [f'<o:city xmlns:o="{NAMESPACE}">c{pick.below(8)}</o:city>'] * pick.chance(30)
    return f'<flat id="{number}" kind="k{pick.below(3)}">{"".join(children)}</flat>'


def document(pick: Pick) -> str:
    flats = "".join(_flat(pick, number) for number in range(pick.of((1, 1, 2, 9))))
    return f'<ads source="w{pick.below(3)}">{flats}</ads>'


def _order(pick: Pick, path: str) -> str:
    return f"{path} {pick.of(('<', '>', '>='))} {pick.below(10)}"


def _of_offer(pick: Pick) -> str:
    return pick.of((_order(pick, "qty"), _order(pick, "price"), f"@shop = 's{pick.below(3)}'"))


def _named_city(pick: Pick) -> str:
    name = pick.of(
        (
            "local-name() = 'city'",
            "'city' = local-name(.)",
            "local-name() = 'rent'",
            "name() = 'city'",
            "name(.) = 'o:city'",
        )
    )
    uri = f"namespace-uri() = '{pick.of(('', NAMESPACE))}'"
    test = f". = 'c{pick.below(8)}'"
    predicates = pick.of(
        (
            [name, test],
            [f"{uri} and {name}", test],
            [f"{test} and {name}", uri],
            [uri, test],
            [name, "2", test],
            ["1", name, test],
            [f"{name} and position() = 1", test],
            [f"{name} or {test}"],
        )
    )
    return "*" + "".join(f"[{predicate}]" for predicate in predicates)


def _of_flat(pick: Pick) -> str:
    kinds = (
        lambda: f"city = 'c{pick.below(8)}'",
        lambda: f"city = 'c{pick.below(8)}'",
        lambda: f"@kind = 'k{pick.below(3)}'",
        lambda: f"../@source = 'w{pick.below(3)}'",
        lambda: _order(pick, "rent"),
        lambda: f"not({_order(pick, pick.of(('rent', 'offer/price')))})",
        lambda: f"offer[{_order(pick, 'qty')} and {_order(pick, 'price')}]",
        lambda: f"offer[{_order(pick, 'qty')} and not({_order(pick, 'price')})]",
        lambda: f"room[{_order(pick, 'size')} and side != 'd{pick.below(3)}']",
        lambda: f"offer[{_nested(pick, 2, _of_offer)}]{pick.of(('', '', '[1]', '[last()]/price'))}",
        lambda: _order(pick, f"offer[{_of_offer(pick)} or {_of_offer(pick)}]{pick.of(('', '[2]'))}/price"),
        lambda: _order(pick, "(rent | offer/price)"),
        lambda: (
            f"substring(zip, {pick.of((1, 1, 0, 2))}, {pick.of((2, 3))}) {pick.of(('=', '=', '!='))} '{_zip(pick)}'"
        ),
        lambda: f"count(offer) > {pick.below(3)}",
        lambda: _named_city(pick),
    )
    return pick.of(kinds)()


def _zip(pick: Pick) -> str:
    return f"{pick.below(4)}{pick.below(4)}é"[: pick.of((1, 2, 2, 3))]


def _nested(pick: Pick, depth: int, leaf, operator: str | None = None) -> str:
    if depth == 0 or (operator and pick.chance(35)):
        return leaf(pick)
    operator = {"and": "or", "or": "and"}.get(operator) or pick.of(("and", "or"))
    operands = f" {operator} ".join(_nested(pick, depth - 1, leaf, operator) for _ in range(pick.of((2, 2, 3))))
    return f"not({operands})" if pick.chance(8) else f"({operands})"


def condition(pick: Pick) -> str:
    """A condition on a `flat`, which is valid in every language."""
    return _nested(pick, pick.of((1, 2, 2, 3)), _of_flat)


def path(pick: Pick) -> str:
    """A filter that selects flats."""
    forms = (
        lambda: f"/ads/flat[{condition(pick)}]",
        lambda: f"/ads/flat[{condition(pick)}][{_of_flat(pick)}]",
        lambda: f"/ads/flat[{condition(pick)}][2]",
        lambda: f"/ads/flat[last()][{condition(pick)}]",
        lambda: f"/ads[@source = 'w{pick.below(3)}']/flat[{condition(pick)}]",
        lambda: f"//flat[{condition(pick)}] | /ads/flat[{condition(pick)}]",
    )
    return pick.of(forms)()
