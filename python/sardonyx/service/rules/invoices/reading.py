"""Reads the facts of a rule from invoices, credit notes and bank messages, with the paths of their profiles."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any
from xml.etree.ElementTree import Element, fromstring
from zoneinfo import ZoneInfo

from sardonyx.broker import QuietBroker
from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.joins.extraction import stated_times
from sardonyx.model import Document, Language, from_microseconds
from sardonyx.profiles.listing import day_of
from sardonyx.profiles.rule_terms import Payments
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import holding
from sardonyx.service.rules.invoices.bookings import with_batch_positions
from sardonyx.service.rules.invoices.debts import Terms
from sardonyx.service.rules.invoices.facts import Booking, Claim, Fact, Money, Name, Part, Remittance
from sardonyx.service.rules.payments import returns, transactions
from sardonyx.service.rules.rule import SECONDS, Rule, Selection
from sardonyx.service.summaries.rule_comments import NAMED
from sardonyx.service.summaries.wording import short
from sardonyx.store.reading import history

__all__ = ["Reader", "terms_of"]

_AMOUNT = re.compile(r"[+-]?([0-9]{1,18}(\.[0-9]*)?|\.[0-9]+)")
_PLACEHOLDER = re.compile(r"NOT[ _]?PROVIDED|NON? ?REF|NONE|N/?A|[-0. ]*", re.IGNORECASE)
_TEXT_CHARACTERS = 300
_LONGEST = timedelta(days=365_000)


def terms_of(account: Account, rule: Rule) -> Terms:
    """The terms of a rule for missing payments."""
    window, earlier = (
        timedelta(seconds=min(float(count or 0) * SECONDS[rule.unit], _LONGEST.total_seconds()))
        for count in (rule.window, rule.earlier)
    )
    return Terms(window, earlier, Decimal(rule.discount or 0), ZoneInfo(account.settings.time_zone))


class Reader:
    """Reads documents within the budget of a rule's owner. It blocks. Raises `SubscriptionError`."""

    def __init__(self, account: Account, rule: Rule) -> None:
        assert rule.replies
        assert rule.payments
        self._account = account
        self._direction = rule.direction
        invoices = rule.documents
        bank = rule.replies
        self.queries: list[tuple[str, str, Language, str | None]] = [
            ("selected", _filter(rule, invoices), "xpath3", invoices.stream),
            ("claim", _claim_query(invoices), "xquery", invoices.stream),
            ("message", _filter(rule, bank), "xpath3", bank.stream),
            ("bookings", _bookings_query(rule.payments, rule.direction), "xquery", bank.stream),
        ]
        self._namespaces = rule.subscription(account, "draft").namespaces
        self._brokers: dict[int, QuietBroker] = {}
        self._broker(0)

    def facts(self, row: Any) -> list[Fact]:
        """The facts in a row of `history`. Raises `DocumentError` and `EvaluationError`."""
        with holding(row.size):
            payload = row.payload or history.payload_of(self._account.store, row.number)
            if payload is None:
                return []
            document = Document(str(row.number), payload, row.stream or None, history.timestamp_of(row))
            results = dict(self._broker(row.size).results(document))
            time = self._time(row, document)
        facts: list[Fact] = []
        if text := results.get("claim"):
            facts.append(_claim(_parsed(text), row.number, time, payload, is_selected="selected" in results))
        if "message" in results and (text := results.get("bookings")):
            elements = enumerate(_parsed(text), 1)
            bookings = [_booking(element, row.number, at, time, self._direction) for at, element in elements]
            facts += with_batch_positions(bookings)
        return facts

    def as_result(self, payload: bytes) -> str | None:
        """An invoice as the result of its notification, as a join has it; None if a limit refuses that."""
        broker = QuietBroker(self._account.owner.budget(len(payload)))
        broker.register("result", "<result>{/*}</result>", language="xquery")
        with suppress(DocumentError, EvaluationError):
            return dict(broker.results(payload))["result"]
        return None

    def _time(self, row: Any, document: Document) -> datetime:
        arrival: datetime = row.received_at
        if row.is_sample or row.stream in self._account.references.streams.by_arrival:
            return arrival
        time_us = stated_times(self._account.owner.budget(row.size), [document]).get(0)
        return arrival if time_us is None else max(min(from_microseconds(time_us), arrival), from_microseconds(0))

    def _broker(self, size: int) -> QuietBroker:
        """A tenant's budget grows with the size of the document."""
        settings = self._account.owner.budget(size)
        if (broker := self._brokers.get(settings.limits.cost_limit)) is None:
            broker = QuietBroker(settings)
            for name, query, language, stream in self.queries:
                broker.register(name, query, language=language, namespaces=self._namespaces, stream=stream)
            self._brokers[settings.limits.cost_limit] = broker
        return broker


def _filter(rule: Rule, selection: Selection) -> str:
    return Rule("filter", selection, notation=rule.notation).selecting(selection)


def _each(name: str, values: str) -> str:
    """The content that has an element with a name for each of some values."""
    return f"{{for $value in ({values}) return <{name}>{{string($value)}}</{name}>}}"


def _from(variable: str, paths: Iterable[str]) -> str:
    return f"({', '.join(f'${variable}/({path})' for path in paths if path)})"


def _claim_query(invoices: Selection) -> str:
    vocabulary = invoices.vocabulary
    assert vocabulary
    payable = vocabulary.profile.payable
    assert payable

    def has_type(name: str) -> str:
        return " and ".join(f"({test})" for test in vocabulary.types[name].test) if name else "false()"

    def fields(*labels: str) -> str:
        return ", ".join(vocabulary.fields[NAMED + label].text for label in labels if label)

    amount = vocabulary.fields[NAMED + payable.amount]
    values = {
        "number": fields(payable.number) or _from("root", payable.references[:1]),
        "supplier": fields(*payable.suppliers),
        "customer": fields(payable.customer),
        "amount": amount.nodes,
        "currency": amount.unit,
        "reference": _from("root", payable.references),
        "payment_reference": _from("root", payable.payment_references),
        "account": _from("root", payable.accounts),
        "issued": fields(payable.issued),
        "due": fields(payable.due),
        "credit_note": f"$root[{has_type(payable.credit_note_type)}]/name()",
        "credited": _from("root", payable.credited),
    }
    is_claim = has_type(payable.type or invoices.type or vocabulary.default_type("absence"))
    return (
        f"for $root in /*[{is_claim}] return <claim>{''.join(map(_each, values, values.values(), strict=True))}</claim>"
    )


def _remittance(variable: str, texts: str, structured: Sequence[str], references: Sequence[str], step: str = "") -> str:
    """An element with child elements is also read without their indentation, since a number may span two."""
    keep = f"[not(ancestor::{step})]" if step else ""
    return (
        _each("text", f"{texts}{keep} ! (string(), .[*[2]] ! string-join(*, ''))")
        + _each("structured", _from(variable, structured) + keep)
        + _each("creditor", _from(variable, references) + keep)
    )


def _bookings_query(payments: Payments, direction: str) -> str:
    """A transaction's other texts count if it has no remittance information. Banks replace the texts of a return."""

    def money(amounts: str) -> str:
        return f'{{for $sum in {amounts} return <sum unit="{{$sum/{payments.currency}}}">{{string($sum)}}</sum>}}'

    stated = _from("payment", (*payments.texts, *payments.structured))
    fallback = f"$payment[{payments.returned} or not($has_text)] ! ({', '.join(payments.fallback_texts)})"
    values = {
        "return": f"$payment[{payments.returned}]/name()",
        "has_text": "$payment[$has_text]/name()",
        "day": f"$payment/ancestor-or-self::{payments.entry}/{payments.day}",
        "own_account": _from("payment", payments.own_accounts),
        "payee_account": _from("payment", payments.payee_accounts),
        "entry_reference": _from("payment", [payments.entry_reference]),
        "entry_amount": _from("payment", [payments.entry_amount]),
        "entry_currency": f"{_from('payment', [payments.entry_amount])}/{payments.currency}",
        "message_kind": f"$payment/ancestor-or-self::{payments.entry}/../local-name()",
        "reference": _from("payment", [payments.reference]),
        "payer_id": _from("payment", [payments.payer_id]),
        "shown": f"(if ($has_text) then {stated} else {fallback})[not(*)]",
    }
    parts = payments.parts
    texts = f"({stated}, {fallback})"
    content = "".join(map(_each, values, values.values(), strict=True)) + money(_from("payment", payments.amounts))
    content += _remittance(
        "payment", texts, payments.structured, payments.creditor_references, parts.step if parts else ""
    )
    if parts is not None:
        own = _from("part", (*parts.texts, *parts.structured))
        inner = money(_from("part", [parts.amount])) + _remittance(
            "part", own, parts.structured, parts.creditor_references
        )
        content += f"{{for $part in $payment//{parts.step}[{parts.amount}] return <part>{inner}</part>}}"
    return (
        f"<bookings>{{for $payment in (//{transactions(payments, direction)} | //{returns(payments, direction)})\n"
        f"let $has_text := exists({stated}[normalize-space()])\nreturn <booking>{content}</booking>}}</bookings>"
    )


def _parsed(result: str) -> Element:
    return fromstring(result)  # noqa: S314  a query has built this element


def _texts(element: Element, name: str) -> tuple[str, ...]:
    """The distinct texts of some children, without the blank texts."""
    texts = ((child.text or "").strip() for child in element.findall(name))
    return tuple(dict.fromkeys(filter(None, texts)))


def _first(element: Element, name: str) -> str:
    return " ".join(next(iter(_texts(element, name)), "").split())


def _amount(text: str) -> Decimal | None:
    return Decimal(text) if _AMOUNT.fullmatch(text) else None


def _accounts(element: Element, name: str) -> tuple[str, ...]:
    """A placeholder such as NOTPROVIDED has no digit."""
    return tuple(re.sub("[^0-9A-Z]", "", text.upper()) for text in _texts(element, name) if re.search("[0-9]", text))


def _bank_reference(element: Element, name: str) -> str:
    text = _first(element, name)
    return "" if _PLACEHOLDER.fullmatch(text) else text


def _claim(element: Element, document: int, time: datetime, payload: bytes, *, is_selected: bool) -> Claim:
    """An invoice with a negative amount that refers to an earlier invoice is a credit note."""
    number = _first(element, "number")
    amount = _amount(_first(element, "amount"))
    credited = tuple(" ".join(text.split()) for text in _texts(element, "credited"))
    is_credit_note = not is_selected and bool(_first(element, "credit_note") or (credited and (amount or 0) < 0))
    suppliers = tuple(text.casefold() for text in _texts(element, "supplier")) if number else ()
    references = () if is_credit_note else _texts(element, "reference")
    return Claim(
        document,
        time,
        number,
        suppliers or (hashlib.blake2b(payload, digest_size=16).hexdigest(),),  # only an exact copy is the same debt
        amount,
        _first(element, "currency").upper(),
        tuple(Name(text, text in _texts(element, "payment_reference")) for text in references),
        _accounts(element, "account"),
        day_of(_first(element, "issued")),
        day_of(_first(element, "due")),
        is_credit_note,
        credited if is_credit_note else (),
        is_selected,
        _first(element, "customer").casefold(),
    )


def _money(element: Element) -> list[Money]:
    """The distinct amounts, in their order."""
    stated = ((_amount((child.text or "").strip()), child.get("unit", "").strip()) for child in element.findall("sum"))
    return list(dict.fromkeys(Money(amount, unit) for amount, unit in stated if amount is not None and amount >= 0))


def _remittance_of(element: Element) -> Remittance:
    return Remittance(_texts(element, "text"), _texts(element, "structured"), _texts(element, "creditor"))


def _booking(element: Element, document: int, position: int, time: datetime, direction: str) -> Booking:
    """Some banks swap the parties of a return, so a return to the message's account may be for any payee."""
    is_return = bool(_first(element, "return"))
    own_accounts = _accounts(element, "own_account")
    payee_accounts = _accounts(element, "payee_account")
    if is_return and set(payee_accounts) & set(own_accounts):
        payee_accounts = ()
    elif direction == "incoming":
        payee_accounts = tuple(dict.fromkeys(payee_accounts + own_accounts))
    parts = tuple(Part(money, _remittance_of(part)) for part in element.findall("part") for money in _money(part)[:1])
    stated = _money(element)
    firsts: dict[str, Money] = {}
    for money in stated:
        firsts.setdefault(money.currency, money)
    return Booking(
        document,
        position,
        time,
        amounts=tuple(firsts.values()),
        other_amounts=tuple(money for money in stated if money != firsts[money.currency]),
        remittance=_remittance_of(element),
        parts=parts,
        has_remittance=bool(_first(element, "has_text")),
        is_return=is_return,
        day=day_of(_first(element, "day")),
        account=next(iter(own_accounts), ""),
        entry_reference=_bank_reference(element, "entry_reference"),
        entry_amount=_amount(_first(element, "entry_amount")),
        entry_currency=_first(element, "entry_currency"),
        message_kind=_first(element, "message_kind"),
        reference=_bank_reference(element, "reference"),
        payer_id=_first(element, "payer_id"),
        payee_accounts=payee_accounts,
        text=short(" ".join(_texts(element, "shown")), _TEXT_CHARACTERS),
    )
