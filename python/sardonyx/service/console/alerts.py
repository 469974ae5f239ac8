"""The form of an alert: words or a rule, where to look, where to send and how often."""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Annotated, Any, Literal

from fastapi import APIRouter, HTTPException, Query, Request
from fastapi import Form as FormField
from fastapi.responses import RedirectResponse, Response
from starlette.datastructures import ImmutableMultiDict

from sardonyx.errors import InvalidFieldError, SardonyxError, SubscriptionError
from sardonyx.model import Document, Subscription
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.geometry import as_geojson, as_written
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import inclusion
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone, cautions
from sardonyx.service.accounts.names import free_name, is_named_after, name_of_words, require_free
from sardonyx.service.accounts.plain_words import is_always_true, words_of
from sardonyx.service.console.hints import ignored_area, remarks, why_none
from sardonyx.service.console.picker import Picker
from sardonyx.service.console.previews import Preview, previews
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.console.source_text import lines
from sardonyx.service.console.states import address_of
from sardonyx.service.console.summary import streams
from sardonyx.service.rules import (
    CHOICES,
    KINDS,
    Alert,
    Gap,
    IncompleteError,
    Rule,
    RuleFields,
    RuleForm,
    Target,
    alert_of,
    case_hints,
    finished_rules,
    gaps_of,
    has_articles,
    make_separate_stream,
    opposite_rule,
    read_words,
    require_one_direction,
    rule_of,
    save_alert,
    second_alerts_of,
    separate_stream,
    surprises,
    update_second_alerts,
)
from sardonyx.service.schedules import Schedule, full_hours, is_hourly, time_zones
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.store.records import Backtest, EndpointState, StoredSubscription
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.delivery import readers

__all__ = ["router"]

_SHOWN = 5
_ENDPOINTS = 100
"""Endpoints that the form offers."""
_LONGEST_SILENCE_SECONDS = 1e10
_KEPT = "kept"
"""As `when`: the subscription keeps the delay that the API has given it."""
_RECIPIENT = "recipient"
"""As `when`: the schedule that the chosen recipient has."""
_XPATH_ADVICE = re.compile(r"sx:search\(\)|[:;] use (?:contains|matches)\(\).*")
_XPATH_SPELLING = ": write `sx:search("
"""In the notes that `surprises` gives in the terms of the form."""


@dataclass(slots=True)
class Fields:
    """What somebody typed."""

    words: str = ""
    stream: str = ""
    look: str = "text"
    area: str = ""
    to: str = ""
    """`channel:NAME`, `endpoint:NAME`, or empty."""
    address: str = ""
    when: str = "now"
    at: str = "08:00"
    quiet_from: str = ""
    quiet_until: str = ""
    time_zone: str = ""
    once: str = ""
    links: str | None = None
    """Empty for no reader links. None, in a request without the field, keeps the saved option, as for `silence`."""
    silence: str | None = None
    """The seconds without a match after which the reader is told; empty for never."""
    name: str = ""
    changes: str = ""
    """The subscription that is being changed."""
    replay: str | None = None
    """Not empty to include the stored documents and samples. Without the field, only a new rule includes them."""
    safeguard: str = ""
    """Not empty to save the second alerts too, where the form offers them."""
    finished: str = ""
    """The title of the profile's rule from which the form started. Its choices are then folded away."""
    rule: RuleFields | None = None
    """None for an alert that looks for words."""

    @classmethod
    def of(cls, given: ImmutableMultiDict[str, Any]) -> Fields:
        """The fields of a form; unknown ones are left out."""
        texts = {name: given[name].strip() for name in cls.__dataclass_fields__ if isinstance(given.get(name), str)}
        texts.pop("rule", None)
        return cls(**texts, rule=RuleFields.of(given))


@dataclass(slots=True)
class Answer:
    """What the words or the rule find among the stored documents."""

    query: str = ""
    backtest: Backtest | None = None
    previews: list[Preview] = field(default_factory=list)
    hints: list[str] = field(default_factory=list)
    error: str | None = None
    todo: str | None = None
    """What an unfinished rule lacks."""
    rule: Rule | None = None
    gaps: list[Gap] = field(default_factory=list)
    has_pasted_match: bool | None = None
    """Whether a pasted document satisfies a filter."""
    opposite: StoredSubscription | None = None
    """A rule that awaits payments in the other direction for the same invoices."""
    separate_stream: str | None = None
    """The stream that could be made for the invoices of this rule."""


def router(pages: Pages) -> APIRouter:
    """The routes of the form."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)
    saving: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    @routes.get("/alerts/new")
    def look(
        account: Caller, request: Request, words: str = "", stream: str = "", channel: str = "", alert: str = "",
        kind: str = "", document: Annotated[int | None, Query(ge=0, lt=2**63)] = None, widen: bool = False,
        profile: str = "", finished: str = "",
    ) -> Response:  # fmt: skip
        form = Form(account, pages)
        fields = form.saved(alert, widen=widen) if alert else form.new(words, stream, channel)
        if finished and not alert:
            fields.finished, fields.rule = finished, _finished(account, profile, finished, fields.stream)
        elif kind in KINDS and not alert:
            fields.rule = RuleFields.new(account, kind, stream, document)
            for side in fields.rule.sides:
                fields.stream = side.stream = side.stream or fields.stream
        return form.page(request, fields)

    @routes.post("/alerts/new")
    async def submit(account: Caller, request: Request) -> Response:
        form = Form(account, pages)
        async with request.form() as given:
            fields, button = Fields.of(given), given.get("do")
        if button != "save":
            return await asyncio.to_thread(form.page, request, fields)
        try:
            async with saving[account.scope.prefix]:  # a double click sends the form twice
                alert, target = await asyncio.to_thread(form.read, fields)
                if fields.changes:
                    shown = await asyncio.to_thread(form.display_name, fields, alert)
                    name = await save_alert(account, alert, target, fields.changes, replaces=True, display_name=shown)
                    if fields.replay:
                        await asyncio.to_thread(inclusion.include, account, name)
                else:
                    if isinstance(alert, Rule):
                        await asyncio.to_thread(require_one_direction, account, alert)
                    words = await asyncio.to_thread(form.words_of, alert, fields.finished)
                    replay = fields.replay != ""
                    name = await save_alert(account, alert, target, fields.name, replay=replay, words=words)
                await update_second_alerts(account, name, is_wanted=form.wants_safeguard(fields))
        except SardonyxError as error:
            return await asyncio.to_thread(form.page, request, fields, error)
        return RedirectResponse(place("subscriptions", name), 303)

    @routes.post("/separate-stream")
    async def add_stream(
        account: Caller,
        stream: Annotated[str, FormField()],
        direction: Annotated[Literal["outgoing", "incoming"], FormField()],
    ) -> Response:
        """Make a stream for the invoices of the other direction, and open the ready-made rule for it."""
        async with account.stages.feeds.changing:
            name = await asyncio.to_thread(make_separate_stream, account, stream, direction)
        offered = finished_rules(account.profile(name))
        profile, rule = next(
            (pair for pair in offered if (pair[1].kind, pair[1].direction) == ("absence", direction)), (None, None)
        )
        if profile is None or rule is None:
            return RedirectResponse(place("alerts", "new", stream=name, kind="absence"), 303)
        return RedirectResponse(place("alerts", "new", stream=name, profile=profile.name, finished=rule.title), 303)

    return routes


def _finished(account: Account, profile: str, title: str, stream: str) -> RuleFields:
    for candidate, rule in finished_rules(account.profile(stream)):
        if (candidate.name, rule.title) == (profile, title):
            return RuleFields.finished(account, candidate, rule, stream)
    raise HTTPException(404, f"the profile {profile!r} has no rule {title!r}")


def _pickers(rule: RuleForm) -> dict[str, Picker]:
    """By the prefix of a side, its document with the values that can be clicked."""
    pickers = {}
    for prefix, choices in rule.choices().items():
        text = rule.samples[prefix].text
        pickers[prefix] = Picker(*lines(text, is_dense="\n" not in text.strip()), choices)
    return pickers


def _seconds(text: str | None) -> float | None:
    if not text:
        return None
    with suppress(ValueError):
        if 0 < (seconds := float(text)) <= _LONGEST_SILENCE_SECONDS:
            return seconds
    raise InvalidFieldError("choose from the menu when to say that nothing has matched")


class Form:
    """Fills in, reads and answers the form for one account."""

    def __init__(self, account: Account, pages: Pages) -> None:
        self._account = account
        self._pages = pages
        self._rule_form: RuleForm | None = None

    def new(self, words: str, stream: str, preferred: str) -> Fields:
        """The fields of a new alert. Whoever has only one address need not type it again."""
        fields = Fields(words, stream, once="on", safeguard="on")
        if self._account.tenant_id is not None and not stream:
            fields.stream = next(iter(self._streams()), "")
        channels = [preferred] if preferred in self._channels() else list(self._channels())
        used = {(each.channel, each.recipient) for each in self._endpoints() if each.channel in channels}
        channel, recipient = used.pop() if len(used) == 1 else (next(iter(channels), None), None)
        return replace(fields, to="" if channel is None else f"channel:{channel}", address=recipient or "")

    def saved(self, name: str, *, widen: bool = False) -> Fields:
        """The fields of an alert or a rule, or of a filter that was meant as an alert.

        `widen` proposes the rule that covers all syntaxes, namespaces and records.
        """
        known, alert = self._known(name)
        fields = Fields(
            alert.words,
            alert.stream or "",
            "title" if isinstance(alert, Alert) and alert.only_title else "text",
            "" if alert.area is None else as_written(alert.area),
            when="now" if known.delay_seconds is None else _KEPT,
            once="on" if alert.is_once else "",
            name="" if is_named_after(known.shown_name, self.words_of(alert, known.shown_name)) else known.shown_name,
            changes=name,
            safeguard="on" if widen or second_alerts_of(self._account, name) else "",
            rule=RuleFields.saved(self._account, alert, widen=widen) if isinstance(alert, Rule) else None,
        )
        endpoint = None if known.endpoint is None else self._account.endpoint(known.endpoint)
        if endpoint is None:
            return fields
        if endpoint.digest_at and fields.when != _KEPT:
            hourly = is_hourly(endpoint.digest_at, endpoint.quiet_hours)
            fields.when = "hourly" if hourly else _RECIPIENT if endpoint.digest_at[1:] else "daily"
        is_sayable = not endpoint.digest_at or fields.when in ("hourly", "daily")
        if endpoint.channel not in self._channels() or not is_sayable:
            when = fields.when if fields.when in ("now", _KEPT) else _RECIPIENT
            return replace(fields, to=f"endpoint:{endpoint.endpoint_id}", when=when)
        fields.to, fields.address = f"channel:{endpoint.channel}", endpoint.recipient or ""
        fields.quiet_from, _, fields.quiet_until = (endpoint.quiet_hours or "").partition("-")
        fields.time_zone = endpoint.time_zone or ""
        return replace(fields, at=endpoint.digest_at[0]) if fields.when == "daily" else fields

    def read(self, fields: Fields) -> tuple[Alert | Rule, Target]:
        """What is to be saved. Raises `InvalidFieldError` and `SettingsError`."""
        alert = self._alert(fields)
        known = self._known(fields.changes)[0] if fields.changes else None
        if bool(fields.quiet_from) != bool(fields.quiet_until):
            raise InvalidFieldError("quiet hours need both a start and an end")
        if fields.when == "daily" and not fields.at:
            raise InvalidFieldError("a daily message needs a time of day")
        quiet_hours = f"{fields.quiet_from}-{fields.quiet_until}" if fields.quiet_from else None
        digest_at = {"daily": [fields.at], "hourly": full_hours(quiet_hours)}.get(fields.when, [])
        zone = (fields.time_zone if digest_at or quiet_hours else "") or self._account.settings.time_zone
        delay = known.delay if fields.when == _KEPT and known is not None else None
        target = Target(Schedule.of(zone, digest_at, quiet_hours), delay=delay)
        fields = self._with_options(fields)
        target = replace(target, has_reader_links=bool(fields.links), expect_every_seconds=_seconds(fields.silence))
        kind, _, name = fields.to.partition(":")
        self._check_times(fields, self._account.endpoint(name) if kind == "endpoint" else None)
        if kind == "channel":
            takes_recipient = self._account.stages.channels.find(
                name, self._account.tenant_id
            ).transport.takes_recipient
            if takes_recipient and not fields.address:
                raise InvalidFieldError("type the address to send to")
            return alert, replace(target, channel=name, recipient=fields.address if takes_recipient else None)
        return alert, replace(target, endpoint=name or None)

    def _check_times(self, fields: Fields, chosen: EndpointState | None) -> None:
        """Refuse a choice of How often that contradicts the `chosen` recipient."""
        if fields.when == _RECIPIENT and (fields.quiet_from or not fields.to.startswith("endpoint:")):
            raise InvalidFieldError(
                "“at the recipient's times” needs a recipient that exists, and takes no quiet hours; choose how often"
            )
        if fields.when == "now" and chosen is not None and chosen.digest_at:
            times = "hourly" if is_hourly(chosen.digest_at, chosen.quiet_hours) else f"at {', '.join(chosen.digest_at)}"
            other = "choose another recipient" if chosen.channel is None else f"send by {chosen.channel}"
            raise InvalidFieldError(
                f"{address_of(chosen)} gets its messages {times}, and not at once; "
                f"choose “at the recipient's times”, or {other}"
            )

    def wants_safeguard(self, fields: Fields) -> bool | None:
        """Whether the user has accepted a second alert; None if the form has offered none. Call `read` first."""
        return bool(fields.safeguard) if self._rule_form is not None and self._rule_form.offers_safeguard else None

    def words_of(self, alert: Alert | Rule, name: str) -> str:
        """The words for an alert's default name: the title of the finished rule `name`, unless that was adjusted."""
        if isinstance(alert, Rule) and (stream := alert.documents.stream):
            for profile, finished in finished_rules(self._account.profile(stream)):
                if is_named_after(name, finished.title) and finished.title != alert.words:
                    fields = RuleFields.finished(self._account, profile, finished, stream)
                    with suppress(InvalidFieldError), self._account.metered():
                        if RuleForm(self._account, fields).rule(None, is_once=False).sentence == alert.sentence:
                            return finished.title
        return alert.words

    def display_name(self, fields: Fields, alert: Alert | Rule) -> str | None:
        """The `display_name` to register a changed alert with. An empty field names the alert after its words.

        Raises `InvalidFieldError` if another alert has the typed name.
        """
        known, former = self._known(fields.changes)
        words, former_words = (self.words_of(each, known.shown_name) for each in (alert, former))
        is_renamed = isinstance(alert, Rule) and words != former_words  # registration follows only searches
        if not (fields.name or is_renamed) and is_named_after(known.shown_name, former_words):
            return None
        name = fields.name or free_name(self._account, name_of_words(words), fields.changes)
        if name != known.shown_name:
            require_free(self._account, name, fields.changes)
        return "" if name == fields.changes else name

    def page(self, request: Request, fields: Fields, error: SardonyxError | None = None) -> Response:
        """The form with its preview; `error` is why it could not be saved."""
        account, endpoints = self._account, self._endpoints()
        kind, _, name = fields.to.partition(":")
        if kind == "endpoint" and name not in (each.endpoint_id for each in endpoints):
            endpoints += filter(None, [account.endpoint(name)])
        pickers = {}
        # The preview that follows each keystroke replaces only the matches.
        if (rule := self._rule(fields)) is not None and not request.headers.get("HX-Target", "").endswith("matches"):
            with suppress(ThrottledError), account.metered():  # the preview reports the throttling
                pickers = _pickers(rule)
        answer = self._answer(fields)
        for sample in () if rule is None else rule.samples.values():
            self._pages.load_titles(sample.offered)
        sides = () if fields.rule is None else fields.rule.sides
        changed = account.subscription(fields.changes) if fields.changes else None
        is_absence = answer.rule is not None and answer.rule.kind == "absence"
        return self._pages(
            request,
            "alert.html",
            status=200 if error is None else 429 if isinstance(error, ThrottledError) else 422,
            fields=self._with_options(fields),
            changed=changed,
            deadlines=account.pending(fields.changes, 0) if changed and is_absence else None,
            offers_inclusion=self._offers_inclusion(fields, changed),
            streams=self._streams(fields.stream, *(each.stream for each in sides)),
            rule=rule,
            pickers=pickers,
            formats={} if fields.changes or fields.finished else self._formats(fields, rule),
            kinds={"": "Words", **KINDS},
            choices=CHOICES,
            channels=self._channels(),
            local_url=None if account.settings.public_url else account.stages.channels.base_url,
            endpoints=endpoints,
            has_articles=has_articles(account, fields.stream) and (rule is None or rule.is_about_articles),
            zones=(account.settings.time_zone, time_zones()),
            answer=answer,
            error=None if error is None else error.message,
        )

    def _offers_inclusion(self, fields: Fields, changed: StoredSubscription | None) -> bool:
        """Whether the rule is a new rule over time, or a saved rule that leaves out stored documents."""
        if fields.rule is None or fields.rule.kind == "filter":
            return False
        with suppress(SubscriptionError):  # the preview reports it
            return changed is None or bool(inclusion.left_out(self._account, changed))
        return False

    def _formats(self, fields: Fields, rule: RuleForm | None) -> dict[str, Profile]:
        """By stream, the profiles whose finished rules are offered."""
        if rule is not None:
            vocabulary = rule.samples[""].vocabulary
            return {} if vocabulary is None else {rule.fields.documents.stream: vocabulary.profile}
        names = [fields.stream] if fields.stream else self._streams()
        return {name: profile for name in names if (profile := self._account.profile(name)) and profile.rules}

    def _with_options(self, fields: Fields) -> Fields:
        """Fill in `links` and `silence` where they are not given: as saved, or as for a new alert."""
        links, silence = "on", ""
        if fields.changes and (known := self._account.subscription(fields.changes)) is not None:
            _, has_links = readers.link_status(self._account.store, self._account.scope.stored(fields.changes))
            links, silence = "on" if has_links else "", str(known.expect_every_seconds or "").removesuffix(".0")
        return replace(
            fields,
            links=links if fields.links is None else fields.links,
            silence=silence if fields.silence is None else fields.silence,
        )

    def _rule(self, fields: Fields) -> RuleForm | None:
        if self._rule_form is None and fields.rule is not None:
            with self._account.metered():
                self._rule_form = RuleForm(self._account, fields.rule)
        return self._rule_form

    def _alert(self, fields: Fields) -> Alert | Rule:
        """What to look for. Raises `InvalidFieldError`."""
        area = as_geojson(fields.area) if fields.area else None
        if (rule := self._rule(fields)) is not None:
            return rule.rule(area, is_once=bool(fields.once))
        return Alert(read_words(fields.words), fields.stream or None, fields.look == "title", area, bool(fields.once))

    def _known(self, name: str) -> tuple[StoredSubscription, Alert | Rule]:
        known = self._account.subscription(name)
        if known is None:
            raise HTTPException(404, "there is no such alert")
        if (alert := alert_of(self._account, known) or rule_of(self._account, known)) is not None:
            return known, alert
        words = words_of(known.subscription)
        if prefix_in(name) or not (words or is_always_true(known.subscription)):
            raise HTTPException(
                409, f"this form cannot show the query of {known.shown_name!r}; change it on the page Try"
            )
        return known, Alert(words or "", known.subscription.stream, area=known.area, is_once=known.once_per is None)

    def _streams(self, *chosen: str) -> list[str]:
        own = (name for name in streams(self._account) if name != NOTICES and not prefix_in(name))
        return list(dict.fromkeys((*own, *filter(None, chosen))))

    def _channels(self) -> dict[str, bool]:
        """Whether each channel takes an address."""
        usable = self._account.stages.channels.usable_by(self._account.tenant_id)
        return {each.name: each.transport.takes_recipient for each in usable}

    def _endpoints(self) -> list[EndpointState]:
        found, _ = next(self._account.endpoint_parts(limit=_ENDPOINTS))
        return [each for each in found if not prefix_in(each.endpoint_id)]

    def _answer(self, fields: Fields) -> Answer:
        account, answer = self._account, Answer()
        if not (fields.words or fields.rule):
            return answer
        try:
            alert = self._alert(fields)
            draft = alert.subscription(account, "draft")
            answer.query = draft.query
            if isinstance(alert, Rule) and (opposite := opposite_rule(account, alert, fields.changes)) is not None:
                answer.opposite = opposite
                if alert.documents.stream and not fields.changes:
                    answer.separate_stream = separate_stream(account, alert.documents.stream, alert.direction)
            ignored = ignored_area(account, draft, alert.area)
            area = None if ignored else alert.area
            with account.metered():
                found = answer.backtest = account.backtest(draft, area=area, payloads=False, until_now=True)
                words = alert.words if isinstance(alert, Alert) else ""
                answer.previews = list(previews(account, found.documents[:_SHOWN], draft, words))
                misleading = cautions(alone(account, draft), "draft", draft.query)
                if isinstance(alert, Rule):
                    answer.rule, answer.hints = alert, [*remarks(account, draft, found), *misleading, *ignored]
                    answer.hints += case_hints(account, alert, found)
                    answer.gaps = gaps_of(account, alert)
                    answer.has_pasted_match = self._has_pasted_match(fields, draft)
                    return answer
                notes = [*misleading, *ignored, why_none(account, draft, area, found)]
            answer.hints = surprises(alert.words) + [
                _XPATH_ADVICE.sub(lambda said: "." if said[0][0] in ":;" else "the search", each)
                for each in notes
                if each and _XPATH_SPELLING not in each
            ]
        except IncompleteError as error:
            answer.todo = error.message
        except SubscriptionError as error:
            answer.error = error.message
        except ThrottledError as error:
            answer.error = f"no preview: {error}"
        return answer

    def _has_pasted_match(self, fields: Fields, draft: Subscription) -> bool | None:
        if fields.rule is None or fields.rule.kind != "filter" or not fields.rule.documents.pasted:
            return None
        document = Document("pasted", fields.rule.documents.pasted, draft.stream)
        return bool(alone(self._account, draft).match([document]).ids.get("pasted"))
