"""The page on which queries are tried, before they are saved as subscriptions.

It asks the service what the service would do: `explain` and `backtest` use the engine that matches documents.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from typing import Any, cast

from fastapi import APIRouter, Depends, HTTPException, Request
from fastapi.responses import RedirectResponse, Response
from starlette.datastructures import UploadFile

from sardonyx.errors import (
    DocumentError,
    EvaluationError,
    InvalidFieldError,
    SardonyxError,
    SubscriptionError,
    UnknownSubscriptionError,
)
from sardonyx.explanation import Explanation, Part
from sardonyx.inputs.encoding import as_text
from sardonyx.model import FILTER_LANGUAGES, Document, Language, Namespaces, Subscription
from sardonyx.profiles import Profile
from sardonyx.publishing.areas import selection as areas
from sardonyx.publishing.areas.geometry import as_geojson, as_written, read_area
from sardonyx.publishing.references import UNSTORED
from sardonyx.service.access.rules import Caller
from sardonyx.service.access.stored import turn
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone, cautions
from sardonyx.service.accounts.changes import Definition, existing
from sardonyx.service.accounts.editing import edit
from sardonyx.service.accounts.names import id_of_name, new_id, require_free
from sardonyx.service.console.clauses import essential
from sardonyx.service.console.conditions import conditions_of, marks, with_condition
from sardonyx.service.console.drawing import Drawing, drawn
from sardonyx.service.console.hints import Offer, ignored_area, offer_of, search_instead, why_none
from sardonyx.service.console.picker import Picker
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.console.source_text import Mark, lines
from sardonyx.service.console.states import addresses
from sardonyx.service.console.summary import streams
from sardonyx.service.console.why_not import Verdict, verdict_of
from sardonyx.service.rules import update_second_alerts
from sardonyx.service.value_paths import Choice
from sardonyx.store import Delivery
from sardonyx.store.records import Backtest, StoredDocument, StoredSubscription
from sardonyx.store.scope import NOTICES
from sardonyx.store.service.delivery import readers
from sardonyx.store.status import Status

__all__ = ["router"]

_OFFERED = 30
"""Stored documents that the page offers."""
_WINDOWS = {"3600": "an hour", "86400": "a day", "": "a week", "2592000": "30 days"}
_SAMPLE = "sample "
_NO_NAMESPACE = '""'
"""Among the namespaces of a prefix: names without one."""


@dataclass(slots=True)
class Fields:
    """What somebody typed."""

    stream: str = ""
    format: str = ""
    query: str = ""
    language: str = "xpath"
    prefixes: str = ""
    document: str = ""
    pasted: str = ""
    area: str = ""
    subscription_id: str = ""
    """The alert's name, from which a new alert gets its id."""
    endpoint: str = ""
    delay: str | None = None
    """Empty to end the delay that the API has given the subscription. Otherwise the delay stays."""
    once_per: str | None = None
    once_per_seconds: str | None = None
    """Both are None where the form has no such field: they stay."""
    condition: str = ""
    changes: str = ""
    """The subscription that is being changed; what the page does not show of it stays."""
    replay: str | None = None
    """Empty if a new join is to start without the stored documents and samples."""

    @classmethod
    def of(cls, given: Mapping[str, Any]) -> Fields:
        """The fields of a form or of a URL; unknown ones are left out."""
        known = {name: str(given[name]) for name in cls.__dataclass_fields__ if isinstance(given.get(name), str)}
        return cls(**{name: value.replace("\r\n", "\n") for name, value in known.items()})

    @property
    def is_filter(self) -> bool:
        """Whether the language is one of filters."""
        return self.language in FILTER_LANGUAGES


@dataclass(slots=True)
class Answer:
    """What came of it."""

    explanation: Explanation | None = None
    backtest: Backtest | None = None
    hint: str | None = None
    """Why it may have matched nothing."""
    offer: Offer | None = None
    cautions: list[str] = field(default_factory=list)
    """What registering it would warn of."""
    parts: list[Part] = field(default_factory=list)
    value_lines: dict[str, tuple[int, ...]] = field(default_factory=dict)
    """Where the values stand that a part compares."""
    picker: Picker | None = None
    error: SardonyxError | None = None
    """What is wrong with the query or the area."""
    document_error: SardonyxError | None = None
    """What is wrong with the document."""
    is_elsewhere: bool = False
    """Whether the document is about another area."""
    is_suppressed: bool = False
    """Whether the saved subscription is not notified of a document that it matches."""
    follows: str | None = None
    """The earlier match that the document updates or cancels, if it is delivered only for that reason."""
    remarks: tuple[str, ...] = ()
    drawing: Drawing | None = None
    verdict: Verdict | None = None
    """For a saved alert and a stored document, the answer to "Why not"."""


def router(pages: Pages) -> APIRouter:
    """The routes of the page."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    async def wait(account: Caller, request: Request) -> AsyncIterator[None]:
        given = request.query_params if request.method == "GET" else await request.form()
        async with turn(request, Trial(account, pages).size, Fields.of(given)):
            yield

    @routes.get("/try", dependencies=[Depends(wait, scope="function")])
    def look(account: Caller, request: Request) -> Response:
        trial, fields = Trial(account, pages), Fields.of(request.query_params)
        if "subscription" in request.query_params:
            fields = trial.saved(request.query_params["subscription"], fields)
        elif "alert" in request.query_params:
            fields = trial.saved(id_of_name(account, request.query_params["alert"].strip()), fields)
        elif "stream" not in request.query_params:
            fields.stream = trial.likely_stream(fields.document)
        return trial.page(request, fields)

    @routes.post("/try", dependencies=[Depends(wait, scope="function")])
    async def submit(account: Caller, request: Request) -> Response:
        trial = Trial(account, pages)
        async with request.form() as form:
            fields = Fields.of(form)
            file = form.get("file")
            if isinstance(file, UploadFile) and file.size:
                fields.pasted = as_text(await file.read())
            button, value = form.get("do"), form.get("add")
        if button == "save":
            if not request.state.key.allows("subscribe"):
                raise HTTPException(403, "saving a subscription needs the scope 'subscribe'")
            return await trial.save(request, fields)
        if button == "search":
            fields = await asyncio.to_thread(trial.as_search, fields)
        if isinstance(value, str) and value:
            fields.condition = value
        if button == "add" or value is not None:
            fields = await asyncio.to_thread(trial.with_condition, fields)
        return await asyncio.to_thread(trial.page, request, fields)

    return routes


class Trial:
    """Answers what was typed."""

    def __init__(self, account: Account, pages: Pages) -> None:
        self._account = account
        self._pages = pages

    def page(self, request: Request, fields: Fields, error: SardonyxError | None = None) -> Response:
        """The page with an answer; `error` is why it could not be saved."""
        if self._account.tenant_id is not None and not fields.stream and fields.language != "xscl":
            # A tenant's subscription needs a stream; the blocks of a join name their own.
            fields.stream = self.likely_stream(fields.document) or NOTICES
        offered = self._account.documents(stream=fields.stream or None, limit=_OFFERED, with_samples=True)
        self._pages.load_titles(offered)
        if not fields.document and offered:
            fields.document = str(offered[0].number)
        profile = self._profile(fields)
        if fields.document.startswith(_SAMPLE) and (
            profile is None or fields.document.removeprefix(_SAMPLE) not in profile.samples()
        ):
            # It is a sample of the stream or format that was chosen before.
            fields.document = str(offered[0].number) if offered else ""
            profile = self._profile(fields)
        if not fields.document and profile is not None and profile.samples():
            fields.document = _SAMPLE + profile.samples()[0]
        with self._account.metered():
            answer = self._answer(fields, profile)
        return self._pages(
            request,
            "try.html",
            status=200 if error is None else 422,
            fields=fields,
            profile=profile,
            has_own_profile=self._account.profile(fields.stream) is not None,
            formats=[Profile.load(name) for name in Profile.names()],
            streams=streams(self._account, fields.stream),
            offered=offered,
            endpoints=addresses(self._account),
            answer=answer,
            changed=self._changed(fields),
            windows=_WINDOWS
            if not fields.once_per_seconds or fields.once_per_seconds in _WINDOWS
            else {**_WINDOWS, fields.once_per_seconds: f"{fields.once_per_seconds} s"},
            error=error,
        )

    def size(self, fields: Fields) -> int:
        """The size of the chosen stored document; without a choice, of the largest that may be offered."""
        if fields.document:
            return self._account.document_size(_number(fields.document))
        offered = self._account.documents(stream=fields.stream or None, limit=_OFFERED, with_samples=True)
        return max((each.size for each in offered), default=0)

    def likely_stream(self, document: str) -> str:
        """The stream of a stored document, or the first one, where nothing was chosen."""
        stored = self._stored(document)
        return next(iter(self._account.streams), "") if stored is None else stored.stream or ""

    def saved(self, subscription_id: str, fields: Fields) -> Fields:
        """The fields of a subscription that is to be changed."""
        known = self._account.subscription(subscription_id)
        if known is None:
            raise UnknownSubscriptionError("there is no such alert")
        subscription = known.subscription
        profile = self._account.profile(subscription.stream)
        usual = {} if profile is None else profile.prefixes(subscription.language)
        own = {prefix: uri for prefix, uri in (subscription.namespaces or {}).items() if usual.get(prefix) != uri}
        return replace(
            fields,
            stream=subscription.stream or "",
            query=subscription.query,
            language=subscription.language,
            prefixes=_as_lines(own),
            area="" if known.area is None else as_written(known.area),
            subscription_id=known.shown_name,
            endpoint=known.endpoint or "",
            once_per=known.once_per or "",
            once_per_seconds=_as_choice(known.once_per_seconds),
            changes=subscription_id,
        )

    async def save(self, request: Request, fields: Fields) -> Response:
        """Register what was typed, and show the subscription."""
        try:
            name = await asyncio.to_thread(self._id_to_save, fields)
            may_publish = request.state.key.allows("publish")
            replay = None if name == fields.changes else fields.replay != ""
            change = partial(self._checked, fields, name)
            await edit(self._account, name, change, may_publish=may_publish, replay=replay, with_samples=True)
            await update_second_alerts(self._account, name)
        except SardonyxError as error:
            return await asyncio.to_thread(self.page, request, fields, error)
        return RedirectResponse(place("subscriptions", name), 303)

    def _id_to_save(self, fields: Fields) -> str:
        """The id of the changed alert if it keeps its name, and otherwise a new id."""
        if not (name := fields.subscription_id.strip()):
            raise InvalidFieldError("the alert needs a name")
        if fields.changes and name == self._account.shown_name(fields.changes):
            return fields.changes
        subscription_id = new_id(self._account, name)
        require_free(self._account, name, subscription_id)
        return subscription_id

    def _checked(self, fields: Fields, name: str, stored: StoredSubscription | None) -> Definition:
        """The definition to register under the id `name`, in place of the `stored` subscription."""
        if name != fields.changes and stored is not None:
            raise InvalidFieldError(f"there is an alert {stored.shown_name!r} already; choose another name")
        area = as_geojson(fields.area) if fields.area.strip() else None
        known = existing(stored, name) if name == fields.changes else self._changed(fields)
        wishes = replace(Delivery() if known is None else known.wishes, endpoint=fields.endpoint or None, area=area)
        if fields.once_per is not None:
            key = fields.once_per.strip() or None
            window = _window(fields.once_per_seconds or "") if key else None
            wishes = replace(wishes, once_per=key, once_per_seconds=None if window is None else window.total_seconds())
        draft = replace(self._draft(fields), subscription_id=name)
        delay = None if known is None or fields.delay == "" else known.delay
        if name == fields.changes:
            return Definition(draft, wishes, delay)
        shown = fields.subscription_id.strip()
        _, has_links = readers.link_status(self._account.store, self._account.scope.stored(fields.changes))
        return Definition(
            draft, wishes, delay, Status(None if shown == name else shown, reader_links=has_links or None)
        )

    def with_condition(self, fields: Fields) -> Fields:
        """The fields with the chosen condition in the query."""
        text = self._text(fields, self._profile(fields))
        offered = conditions_of(text, self._draft(fields).namespaces)
        chosen = next((each for each in offered if str(each.start) == fields.condition), None)
        if chosen is None:
            return fields
        prefixes = f"{fields.prefixes.strip()}\n{_as_lines(chosen.new_prefixes)}".strip()
        return replace(fields, query=with_condition(fields.query, chosen), prefixes=prefixes, condition="")

    def as_search(self, fields: Fields) -> Fields:
        """The fields with a query that searches for the words which were typed."""
        with suppress(SubscriptionError):
            return replace(fields, query=search_instead(self._draft(fields)) or fields.query)
        return fields

    def _profile(self, fields: Fields) -> Profile | None:
        own = self._account.profile(fields.stream)
        if own is None and not fields.format:
            # Entries of feeds show what they are.
            with suppress(DocumentError):
                found = Profile.of_feed(self._text(fields, None))
                fields.format = "" if found is None else found.name
        return own or (Profile.load(fields.format) if fields.format in Profile.names() else None)

    def _draft(self, fields: Fields) -> Subscription:
        profile = self._profile(fields)
        namespaces = {**(profile.prefixes(fields.language) if profile else {}), **_as_namespaces(fields.prefixes)}
        name = fields.subscription_id.strip() or "draft"
        language = cast("Language", fields.language)  # registering refuses an unknown one
        draft = Subscription(name, fields.query.strip(), language, namespaces or None, fields.stream or None)
        known = self._changed(fields)
        if known is None:
            return draft
        former = known.subscription
        if draft.query == former.query.replace("\r\n", "\n").replace("\r", "\n").strip():
            draft = replace(draft, query=former.query)  # the form has changed its line ends, and not the user
        return replace(draft, ignore_namespaces=former.ignore_namespaces, notify_empty=former.notify_empty)

    def _stored(self, number: str) -> StoredDocument | None:
        return self._account.document(found) if (found := _number(number)) else None

    def _changed(self, fields: Fields) -> StoredSubscription | None:
        return self._account.subscription(fields.changes) if fields.changes else None

    def _text(self, fields: Fields, profile: Profile | None) -> str:
        if fields.pasted.strip():
            return fields.pasted
        if profile is not None and fields.document.startswith(_SAMPLE):
            name = fields.document.removeprefix(_SAMPLE)
            return as_text(profile.sample(name)) if name in profile.samples() else ""
        stored = self._stored(fields.document)
        return "" if stored is None else as_text(stored.payload or b"")

    def _document(self, fields: Fields, text: str) -> Document:
        """The chosen document; one that is not stored is tried as if it came now, in the chosen stream."""
        stored = None if fields.pasted.strip() else self._stored(fields.document)
        if stored is None:
            return Document("this document", text, fields.stream or None)
        return Document("this document", text, stored.stream, arrival=stored.received_at)

    def _answer(self, fields: Fields, profile: Profile | None) -> Answer:
        answer = Answer()
        text = self._text(fields, profile)
        try:
            draft = self._draft(fields)
            answer.offer = offer_of(draft, has_matches=False)  # also for words that are no XPath
            area = as_geojson(fields.area) if fields.area.strip() else None
            if ignored := ignored_area(self._account, draft, area):
                area = None
            if draft.query:
                answer.backtest = self._account.backtest(draft, area=area, payloads=False)
                answer.offer = offer_of(draft, answer.backtest.matched > 0)
                by_itself = alone(self._account, self._account.complete(draft))
                answer.cautions = [*cautions(by_itself, draft.subscription_id, draft.query), *ignored]
                answer.hint = why_none(self._account, draft, area, answer.backtest)
        except SubscriptionError as error:
            answer.error = error
            draft, area = Subscription("draft", ""), None
        found: list[Mark] = []
        if text:
            document = self._document(fields, text)
            number = int(fields.document) if fields.document.isdecimal() and not fields.pasted.strip() else UNSTORED
            try:
                if (refusal := self._account.explanation_refusal(draft)) is not None:
                    answer.cautions.insert(0, refusal.message)
                # A join needs a document for each of its blocks.
                elif draft.query and draft.language != "xscl":
                    budget = self._account.owner.budget(len(text))
                    answer.explanation = alone(self._account, self._account.complete(draft), budget).explain(document)
                    if answer.explanation.matched:
                        answer.offer = offer_of(draft, has_matches=True)
                    answer.parts = essential(answer.explanation.parts)
                    if draft.language in FILTER_LANGUAGES:
                        found, answer.value_lines = marks(
                            answer.explanation.parts, text, draft.namespaces, draft.language
                        )
                if profile is not None:
                    self._compare_areas(answer, profile, document, number, draft, area)
                if answer.explanation is not None and (answer.is_elsewhere or not answer.explanation.matched):
                    earlier = self._account.recipient(draft, area).followed(document, number)
                    answer.follows = None if earlier is None else earlier.document.document_id
                if answer.explanation is not None and (
                    answer.follows or (answer.explanation.matched and not answer.is_elsewhere)
                ):
                    self._note_suppression(answer, fields, document, number)
                answer.verdict = self._verdict(answer, fields, draft)
            except (DocumentError, EvaluationError) as error:
                answer.document_error = error
            namespaces = draft.namespaces or (profile.prefixes() if profile else None)
            offered = conditions_of(text, namespaces) if fields.is_filter else []
            choices = [Choice(offer.start, offer.at, offer.element, offer.text) for offer in offered]
            answer.picker = Picker(*lines(text, found), choices)
        return answer

    def _verdict(self, answer: Answer, fields: Fields, draft: Subscription) -> Verdict | None:
        """None if the user has changed the query, or if the area, an earlier match or a suppression decides."""
        known = self._changed(fields)
        stored = None if known is None or fields.pasted.strip() else self._stored(fields.document)
        if known is None or stored is None or answer.follows or answer.is_suppressed:
            return None
        saved = known.subscription
        if (draft.query, draft.language, draft.stream) != (saved.query, saved.language, saved.stream):
            return None
        said = answer.explanation
        if (said is None and saved.language != "xscl") or (said is not None and said.matched and answer.is_elsewhere):
            return None
        return verdict_of(self._account, known, stored, said)

    def _note_suppression(self, answer: Answer, fields: Fields, document: Document, number: int) -> None:
        if fields.changes and (part := self._account.suppression(fields.changes, document, number)) is not None:
            answer.parts.append(part)
            answer.is_suppressed = not part.held

    def _compare_areas(
        self, answer: Answer, profile: Profile, document: Document, number: int, draft: Subscription, area: str | None
    ) -> None:
        about = self._account.references.area(profile, document, number)
        answer.remarks = about.remarks
        if area is not None:
            own = areas.Areas()
            own.update({draft.subscription_id: area})
            told = areas.select(document, profile, [draft.subscription_id], own, lambda _: draft, lambda: about)
            answer.is_elsewhere = not told
            if about.shape is None and not about.remarks:
                answer.remarks = ("this document names no area, and counts as everywhere",)
            answer.drawing = drawn([("document", about.shape), ("subscription", read_area(area))])


def _as_choice(seconds: float | None) -> str:
    return "" if seconds is None else repr(seconds).removesuffix(".0")


def _window(seconds: str) -> timedelta | None:
    try:
        return timedelta(seconds=float(seconds)) if seconds else None
    except ValueError, OverflowError:
        raise InvalidFieldError(f"the time of a key is {seconds!r}; it must be a number of seconds") from None


def _number(text: str) -> int | None:
    return int(text) if text.isdecimal() and len(text) < 19 else None


def _as_lines(namespaces: Namespaces) -> str:
    """Prefixes as people write them.

    >>> _as_lines({"a": "urn:a", "b": ["urn:b1", "urn:b2"]})
    'a = urn:a\\nb = urn:b1 urn:b2'
    """
    uris = {prefix: [uri] if isinstance(uri, str) else uri for prefix, uri in namespaces.items()}
    return "\n".join(f"{prefix} = {' '.join(uri or _NO_NAMESPACE for uri in each)}" for prefix, each in uris.items())


def _as_namespaces(text: str) -> dict[str, str | list[str]]:
    """Prefixes from lines such as `cap = urn:oasis:names:tc:emergency:cap:1.2`.

    >>> _as_namespaces("a = urn:a\\nb = urn:b1 urn:b2")
    {'a': 'urn:a', 'b': ['urn:b1', 'urn:b2']}
    """
    found: dict[str, str | list[str]] = {}
    for line in filter(str.strip, text.splitlines()):
        prefix, is_there, uris = line.partition("=")
        if not is_there:
            raise InvalidFieldError(f"the prefix {line.strip()!r} has no namespace; write: prefix = namespace")
        each = ["" if uri == _NO_NAMESPACE else uri for uri in uris.split()]
        found[prefix.strip()] = each[0] if len(each) == 1 else each
    return found
