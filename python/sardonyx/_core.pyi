"""The compiled core: documents, the subscription index and its matchers.

Private: use `sardonyx.Broker`, `sardonyx.Document` and friends. Errors are raised as the classes of
`sardonyx.errors`. All methods may be called from several threads, and release the GIL unless their work is brief.

A single payload may be of a subclass of `bytes` or `str` whose attribute `tree` is the `Tree` that was made of it
(`sardonyx.inputs.parsed`). Batches take `trees` beside their Arrow arrays. Trees never change an answer or an error.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, Self, TypedDict, final, type_check_only

from _typeshed import SupportsRead

from sardonyx.model import Namespaces

__all__ = [
    "BUILD",
    "ConversionChecker",
    "Document",
    "Entities",
    "FieldReader",
    "Index",
    "JoinBucket",
    "JoinPlan",
    "JoinSegment",
    "JoinState",
    "JoinTime",
    "JsonRun",
    "Parser",
    "PathSet",
    "Projection",
    "Restructuring",
    "Splitter",
    "TimeZone",
    "Tree",
    "View",
    "__version__",
    "begin_join_log",
    "check",
    "clause_outline",
    "concatenated",
    "conditions",
    "container_format",
    "content_ids",
    "decode",
    "decompose",
    "displayed_text",
    "document_notification_ids",
    "evaluate_xpath3",
    "evaluate_xquery",
    "for_libxml2",
    "has_markup",
    "is_added_for_lookups",
    "is_json",
    "join_in_step",
    "json_lines",
    "json_texts",
    "notification_ids",
    "parse_count",
    "parse_timestamp",
    "parse_timestamps",
    "parse_written_time",
    "query_summary",
    "read_state_file",
    "release_memory",
    "replay_join_log",
    "restore_lookups",
    "search_by_field",
    "search_change",
    "search_habit",
    "search_passage",
    "search_spans",
    "searches",
    "selected_parts",
    "start_tags",
    "state_file_head",
    "state_frame_head",
    "tag_attributes",
    "take_join_log",
    "translate_lookups",
    "tree_bytes",
    "upgrade_placements",
    "upgrade_witnesses",
    "visible_text",
    "with_condition",
]

__version__: str
BUILD: Literal["release", "quick", "development"]

type Matcher = Literal["inverted", "xpush", "naive"]
type Strategy = Literal["naive", "F", "FW", "FWR", "shared"]
type Schema = tuple[Mapping[str, Sequence[str]], Sequence[Sequence[str]]]
"""Of a DTD: the elements that each element may contain, and chains of siblings in their order."""
type Letter = tuple[str, str, str | None, str | None, int | None, int | None, int | None]
"""The first fields of a `DeadLetter`. Only the error of a deadline has a document id."""
type FieldAnswer = tuple[dict[str, Any], list[tuple[str, str]], list[str]]
"""The values of fields by name, the kind and the message of each error, and the notes for `FieldTally`."""
type IdBasis = tuple[str, str | None]
"""See `NotificationIds.basis`."""
type Names = tuple[str, IdBasis]
"""The id of a document, and the basis of the ids of its notifications."""
type DerivedRow = tuple[int, str, str, int, str, int]
"""A row of `JoinOutput.derived`."""
type JoinRest = tuple[list[DerivedRow], list[Letter], int, list[tuple[Any, str]], View, int]
"""The fields of `JoinOutput` from `derived` to `view`, with tuples in place of tables, and the moment of the call."""
type Answer = tuple[list[Any], list[Letter] | None, FieldAnswer | None, JoinRest | None]
"""For one document: its notifications, its errors if it has any, its fields, and the remaining output of joins.

A notification is a tuple with the fields of `Notification`. Those of filters and transformations come first, by id.
"""

@type_check_only
class ErrorFields(TypedDict):
    """What every error of the core says; the keyword arguments of the classes in `sardonyx.errors`."""

    kind: str
    message: str
    line: int | None
    column: int | None
    offset: int | None

@type_check_only
class MatchedNode(TypedDict):
    """A node that a filter selected: XPath location, line of its start (from 1), string-value, place in the payload."""

    path: str
    line: int
    value: str
    start: int | None
    end: int | None

@type_check_only
class Group(TypedDict):
    """A signature: subscriptions that differ in constants only.

    `rows` (distinct lists of constants), `subscriptions` (removed ones included), `constants` of a row; `query` and
    `access` (the access predicates; empty if every document is checked) show the constants of the first row.
    """

    rows: int
    subscriptions: int
    constants: int
    query: str
    access: list[str]

def visible_text(text: str) -> str:
    """What a reader sees of a text that may be HTML: one line for each block, with single spaces."""

def displayed_text(text: str, *, line_breaks: bool = False, links: bool = False) -> str:
    """The same words for people: `<br>` also ends a line, and the prefixes of elements do not count.

    With `line_breaks`, those of the source stay. With `links`, each link to the web is followed by its address.
    """

def has_markup(text: str, *, is_expected: bool) -> bool:
    """Whether a text is probably HTML. Where that `is_expected`, a character reference or any end tag is enough."""

def start_tags(page: str, names: Sequence[str]) -> list[tuple[str, dict[str, str]]]:
    """The name and the `tag_attributes` of each of these elements in HTML, outside comments and scripts."""

def tag_attributes(tag: str) -> dict[str, str]:
    """The attributes in a tag by their names in lower case. Only references that end in `;` are replaced."""

def searches(table: Any) -> list[tuple[str, bool]]:
    """The search of each `sx:search` call in these subscriptions, and whether the call has an option.

    Subscriptions that would be refused have none.
    """

def search_by_field(search: str, fields: list[str]) -> tuple[tuple[str, Any], bool]:
    """A search as a tree: `and`, `or` or `not` with operands, or `search` with a field's place and a search in it.

    The second value says whether it only excludes. Raises `ValueError` if it is malformed or ambiguous.
    """

def search_change(search: str, has_option: bool) -> str | None:
    """How a search that a release up to 0.7.0 has stored has changed its meaning, if it has."""

def search_habit(search: str) -> tuple[str, str] | None:
    """How a search follows a habit of other search boxes, as a predicate, and the search that was probably meant."""

def search_passage(text: str, start: int, end: int) -> str:
    """The passage that a hit would have for a slice of a plain text."""

def search_spans(text: str, search: str) -> list[tuple[int, int]]:
    """The slices of a plain text that are wanted terms of a search, ascending; `ValueError` if malformed."""

def release_memory() -> None:
    """Return to the operating system what the allocator keeps of freed memory."""

def decode(payload: bytes) -> str:
    """The text of a document without its byte order mark, as the parser decodes it; raises `EncodingError`."""

def is_json(payload: bytes | str) -> bool:
    """Whether a document, or its head, begins with `{` or `[` after a byte order mark and white space."""

def parse_written_time(text: str) -> tuple[int, int | None, bool]:
    """A time as it is written: microseconds as if it were in UTC, its offset if any, and whether it is only a date."""

def parse_timestamp(text: str, small_numbers: bool = True) -> int:
    """A time as microseconds since 1970; see `sardonyx.model.parse_time`. The `ValueError` does not repeat the text."""

def container_format(head: bytes) -> str | None:
    """`gzip`, `bzip2`, `xz`, `zstd`, `lz4`, `zip`, `tar`, `7z`, `rar` or None, by the first 512 bytes of a file."""

@final
class Tree:
    """What parsing a document gave: its tree, or an error. It serves under the same limits, a tree under wider ones."""

@final
class Parser:
    """Makes trees that serve under the given limits, and under the default ones, with which profiles read."""

    def __new__(cls, limits: Mapping[str, int | str] | None) -> Parser: ...
    def parse(self, payload: bytes | str) -> Tree | None:
        """None for a payload of more than 4 MiB, and if all trees of the process would take more than 64 MiB."""
    def parse_batch(self, payloads: Any) -> list[Tree | None]:
        """As `parse`, for each payload."""

def parse_count() -> int:
    """How many times this process has parsed a document, well-formed or not."""

def tree_bytes() -> int:
    """The memory of all `Tree` objects of this process."""

@final
class Document:
    """A parsed document, read-only."""

    @staticmethod
    def parse(
        payload: bytes | str, limits: Mapping[str, int | str] | None = None, original: bytes | str | None = None
    ) -> Document:
        """Parse; raises `NotWellFormedError`, `EncodingError` or `LimitError`.

        `original` is the same document in another encoding; if it carries a tree, that tree is taken.
        """
    @property
    def node_count(self) -> int: ...
    @property
    def memory_bytes(self) -> int: ...
    def canonical(self) -> bytes:
        """The first canonical form of the W3C test suite (sorted attributes, no DOCTYPE, escaped text)."""
    def serialize(self) -> str:
        """XML text of the document, for showing it."""
    def extents(
        self, expression: str, namespaces: Namespaces | None = None, cost_limit: int | None = None
    ) -> list[tuple[int, int] | None]:
        """`start` and `end` of the nodes that `evaluate` gives, without the cost of their values."""
    def evaluate(
        self,
        expression: str,
        namespaces: Namespaces | None = None,
        ignore_namespaces: bool = False,
        cost_limit: int | None = None,
        context: str | None = None,
    ) -> bool | float | str | list[MatchedNode]:
        """The value of an XPath 1.0 expression at the document node, or at the first node that `context` selects."""

@final
class Index:
    """A population of subscriptions; immutable generations behind a mutable handle."""

    def __new__(
        cls,
        limits: Mapping[str, int | str] | None = None,
        cost_limit: int | None = None,
        xpush: Mapping[str, Any] | None = None,
        strategy: Strategy = "shared",
        dtd: Schema | None = None,
    ) -> Index:
        """An empty index; `xpush` holds options of that matcher, named as in `sardonyx.settings.XPushSettings`.

        `strategy` is what the plans of transformations share, `dtd` what `read_schema` says of a DTD;
        both change costs, never answers.
        """
    @property
    def generation(self) -> int: ...
    @property
    def matched_documents(self) -> int: ...
    @property
    def always_candidates(self) -> int:
        """Different queries that every document is tried on, having nothing that it could be looked up by."""
    def __len__(self) -> int:
        """Number of live subscriptions."""
    def __contains__(self, key: str, /) -> bool: ...
    def register(
        self,
        table: Any,
        stored: bool = False,
        keep_state: bool = False,
        postpone_merges: bool = False,
        refuses: str | None = None,
    ) -> list[tuple[int, str | None, ErrorFields]]:
        """Register a batch as one generation; an id already there is replaced.

        `table`: anything with `__arrow_c_stream__` or `__arrow_c_array__` (record batch): columns `subscription_id`
        (or `id`), `query` (strings), optional `namespaces` (string: JSON object prefix -> URI or list of URIs),
        `ignore_namespaces` (bool), `stream` (string; null: every stream), `language` (string; null: `xpath`, a
        filter; `xpath3`: a filter in XPath 3.1; `xquery`: a transformation; `xscl`: a join),
        `notify_empty` (bool; for transformations). Returns the
        refused rows as (row, subscription_id, error fields), among them those without id or query; the others are
        registered. Of several rows with one id the last wins, in whichever language. With `keep_state`, a join that
        replaces a join of the same `join_meaning` keeps that join's state. `refuses` is a `registering.Refuses`;
        it has no effect with `stored`, or with the limit `allow_misleading_queries`.
        """
    def register_one(
        self,
        subscription_id: str,
        query: str,
        namespaces: str | None = None,
        ignore_namespaces: bool = False,
        stream: str | None = None,
        language: str | None = None,
        notify_empty: bool = False,
        warnings: list[tuple[bool, str]] | None = None,
        keep_state: bool = False,
        refuses: str | None = None,
    ) -> ErrorFields | None:
        """Register one subscription, its fields as in the columns of `register`; the error fields if it is refused.

        The list `warnings` receives the reasons of `never_matching`, each after True, and of `warnings`, after False.
        """
    def unregister(self, subscription_ids: Sequence[str]) -> list[str]:
        """Remove subscriptions as one generation; returns the ids that were not there."""
    def get(self, subscription_id: str) -> dict[str, Any] | None:
        """The fields of a subscription but its id; the query of a filter as canonical text."""
    def never_matching(self, subscription_ids: Any) -> list[tuple[int, str]]:
        """Of the filters with these ids (an Arrow string array) those that no document can satisfy: row, and why."""
    def warnings(self, subscription_ids: Any, queries: Any = None, are_fields: bool = False) -> list[tuple[int, str]]:
        """The same for subscriptions of any language that may mislead; their `queries` make the advice exact."""
    def unindexed(self, subscription_ids: Any, prefix: str = "") -> list[tuple[int, int, str]]:
        """Of these subscriptions the first of each form that is tried one by one with many others: row, form, and why.

        Subscriptions whose ids lack the `prefix` do not count. The form is a hash, which is the same in every index.
        """
    def published_stream(self, subscription_id: str) -> str | None:
        """The stream in the `PUBLISH` clause of a join; None for every other id."""
    def watch_relative_paths(self, subscription_ids: Any) -> None:
        """Compare the first names of the relative paths of these subscriptions with the next documents."""
    def watch_relative_paths_of(self, subscription_id: str) -> None:
        """The same for one subscription."""
    @property
    def watches_relative_paths(self) -> bool:
        """Whether further documents will be compared with relative paths."""
    def take_misplaced_paths(self) -> tuple[list[str], tuple[str, str]] | None:
        """The sorted ids of the subscriptions with a path that begins with a child of a document's root element.

        With them come the names of such a child and of its root, for the first id. Then the comparison ends.
        """
    def input_streams(self) -> list[tuple[str, int]]:
        """How many subscriptions read each stream that no join publishes, by name."""
    def has_quiet_period(self, subscription_id: str) -> bool:
        """Whether it is a join with `QUIET`."""
    def join_extent(self, subscription_id: str) -> tuple[list[str], int | None] | None:
        """The streams that a join names, and its longest window in microseconds (None: INF); None for other ids."""
    def join_outline(self, subscription_id: str) -> dict[str, Any] | None:
        """What a join asks; None for other ids. It parses the query again.

        `blocks` (the path of each root), `streams` (None: every stream), `operators` (`join`, `followed_by`, `next`,
        `absence`), and what else `sardonyx.joins.outline.JoinOutline` has.
        """
    def join_meaning(self, subscription_id: str) -> bytes | None:
        """A hash of the compiled join, the same in every index of this release; None for other ids."""
    def last_block_stream(self, subscription_id: str) -> str | None:
        """The stream of a join's last block that is not absent; None if it reads every one, and for other ids."""
    def ids(self) -> Any:
        """Arrow array (capsule interface) of the live subscription ids."""
    def end_postponing(self, wait: bool) -> None:
        """Merge the segments of batches with `postpone_merges`: at once if `wait`, and otherwise in the background."""
    def compact(self) -> None:
        """Merge all segments and drop tombstones; matching, registering and unregistering go on meanwhile.

        It is not needed: what is due is merged in the background. The population and its generation stay the same.
        """
    def match(
        self,
        payload: bytes | str,
        stream: str | None = None,
        matcher: Matcher = "inverted",
        arrival_us: int | None = None,
    ) -> list[str]:
        """Ids of the satisfied subscriptions, sorted; of transformations those that have a result.

        `arrival_us`, here and below, is what `current-dateTime()` is: microseconds since 1970, by default the clock.
        """
    def transform(
        self, payload: bytes | str, stream: str | None = None, arrival_us: int | None = None
    ) -> list[tuple[str, str]]:
        """The results of the transformations that have one: subscription id and XML text, sorted by id."""
    def results(
        self,
        payload: bytes | str,
        stream: str | None,
        matcher: Matcher,
        view: View,
        arrival_us: int | None = None,
        sharing: int = 1,
    ) -> list[tuple[str, str | None]]:
        """As `match`, with what each transformation made, by the subscriptions of a moment."""
    def answer(
        self,
        payload: bytes | str,
        stream: str | None,
        arrival_us: int | None,
        names: Names | None,
        matcher: Matcher,
        hits: bool,
        fields: FieldReader | None,
        view: View,
        sharing: int,
    ) -> Answer:
        """As `match_batch`, for one document and without Arrow. Without `names`, ids stand for the notifications."""
    def match_nodes(
        self,
        payload: bytes | str,
        stream: str | None = None,
        matcher: Matcher = "inverted",
        node_limit: int = 1000,
        arrival_us: int | None = None,
    ) -> list[tuple[str, list[MatchedNode], int]]:
        """As `match`, with the nodes that each selected, and how many more there are beyond `node_limit`.

        There are none for transformations and values that are no node-sets.
        """
    def first_nodes_batch(self, payloads: Any, trees: Sequence[Tree | None]) -> list[tuple[str, Any, Any]]:
        """As `first_nodes`, with columns of large strings. The rows of a document that would raise are null."""
    def first_nodes(self, payload: bytes | str) -> list[tuple[str, str, str]]:
        """For each filter that selects a node, sorted: its id, and the first node's unprefixed step and string-value.

        It evaluates every filter, whatever its stream, so it suits only a few.
        """
    def view(self) -> View:
        """All subscriptions at this moment."""
    def match_batch(
        self,
        payloads: Any,
        streams: Any | None = None,
        threads: int = 1,
        matcher: Matcher = "inverted",
        view: View | None = None,
        sharing: int = 1,
        routing: Index | None = None,
        arrivals_us: Any | None = None,
        trees: Sequence[Tree | None] | None = None,
        fields: FieldReader | None = None,
        size_limit: int | None = None,
        checker: ConversionChecker | None = None,
        hits: bool = False,
    ) -> tuple[Any, ...]:
        """Match an Arrow array of binary or string documents, with the subscriptions of a view or of this moment.

        With `hits`, the table of matches has that column.

        Returns two Arrow record batches (capsule interface). Matches: `document` (uint32, row), `subscription_id`
        (dictionary<uint32, string>), ordered by row; with any transformation registered also `result`
        (dictionary<uint32, large_string>, null for filters). Errors: `document`, `subscription_id` (null unless one
        subscription could not be evaluated), `kind`, `message`, `line`, `column`, `offset` (uint64, nullable). A null
        payload is an error of kind `missing_payload`. With `sharing` each document may cost one part of so many.
        With `routing` there is a third batch, of the same pass over the documents: `document` and `subscription_id` of
        what `routing.route_batch` gives, those that could not be evaluated among them. `arrivals_us` is one
        `arrival_us` for all, or an int64 array; the clock is read once, for those that have none. A document with
        an entry in `trees` is not parsed again. With `fields`, two more batches come last: a row of values for each
        document, and the errors of fields (`document`, `field`, `value`, `kind`, `message`), ordered by row. With
        `checker`, what its `unreadable` gives follows the batches.

        With `size_limit`, no further document is begun once the notifications have that size: the bytes of their
        results, and 100 for each. A last item then has the number of rows that were matched, and that size.
        """
    def route_batch(
        self,
        payloads: Any,
        streams: Any | None = None,
        threads: int = 1,
        trees: Sequence[Tree | None] | None = None,
        keep_trees: bool = False,
    ) -> tuple[Any, ...]:
        """Which targets want documents: tables as those of `match_batch`, with one match of each target.

        A target is what many filters lead to. Its name is what stands before the first line feed of their ids. The
        search for a target ends with the first filter that is satisfied, which is the one in the table. A target that
        has none, but a filter that could not be evaluated, is in the errors once. Other languages are not looked at.
        With `keep_trees` a dict follows: by row, the trees of the documents with such a filter, as far as they fit.
        """
    def explain(
        self, subscription_id: str, payload: bytes | str, stream: str | None = None, arrival_us: int | None = None
    ) -> dict[str, Any]:
        """Why a document does or does not satisfy a subscription.

        Keys: `matched` (bool), `query` (str), `access` (list of str: the access predicates that lead to it),
        `candidate` (bool: whether one of them held), `evaluation` (str or None: what its circuit then does),
        `clauses`: list of dicts with `clause` (text), `held` (bool, or None if unknown),
        `depth` (nesting), `nodes` (list of MatchedNode, at most 5), `reason` (str).
        """
    def explain_join(
        self, subscription_id: str, documents: Sequence[tuple[bytes | str, str | None, str, int]]
    ) -> dict[str, Any]:
        """Why documents do or do not satisfy a join: payload, stream, id and timestamp (microseconds) for each block.

        An absent block needs none; `NEXT`, absences and totals take further documents.

        Keys: `query` (str), `joined` (bool; None without documents), `lines` (list of dicts with `text`, `held`,
        `depth`, `reason`).
        """
    def join_queries(self) -> list[dict[str, Any]]:
        """Distinct joins of two blocks, each a `JoinQuery` of `sardonyx.relational.joins` with its `subscriptions`."""
    @property
    def joins(self) -> int:
        """How many joins are registered."""
    @property
    def separate_join_patterns(self) -> int:
        """How many blocks with lists or similar conditions store their own copies of the nodes that they select."""
    def join_placements(self) -> bytes:
        """The numbers that the joins have given their lists and steps. Restoring a state can change them."""
    def placed_joins(self, placements: bytes) -> Index:
        """An index of the joins alone, with the `join_placements` of another index from the same file."""
    def place_joins(self, placements: bytes) -> None:
        """Like `placed_joins`, but changes this index. No `JoinState` may have joined documents with it yet."""
    def without_sharing(self) -> Index:
        """An index of the joins alone, in which later joins share only their thresholds. Tests compare with it."""
    @property
    def has_deadlines(self) -> bool:
        """Whether a registered join has answers that are known only once time has passed."""
    def explain_transformation(
        self,
        subscription_id: str,
        payload: bytes | str | None = None,
        stream: str | None = None,
        arrival_us: int | None = None,
    ) -> dict[str, Any]:
        """The plan of a transformation, and what it gives of a document.

        Keys: `query` and `strategy` (str), `triggers` (list of str: of these one has to happen before the plan is
        looked at), `plan` (list of dicts with `operator`, `detail`, `depth`, `shared_with` (other plans that use the
        same), `why`), `matched` (bool), `result` and `error` (str or None).
        """
    def transformation_groups(
        self, payload: bytes | str, stream: str | None = None, arrival_us: int | None = None
    ) -> tuple[list[tuple[str, list[list[list[str]]]]], list[tuple[str, str]]]:
        """The results of a document as groups of lists, before any XML is constructed, sorted by subscription.

        A group belongs to one binding of the outermost FLWR expression; its lists hold the XML text of the nodes (the
        value of attributes) of each path that is returned, in the order of the query. The second list has the
        transformations that fail, each with the reason.
        """
    def profile_transformations(self, documents: Sequence[Document], passes: int = 1) -> dict[str, float]:
        """What transforming parsed documents takes on one thread, for benchmarks.

        Keys: `seconds` of all passes, of it `path_seconds` for finding the nodes of paths; of one pass `candidates`
        (plans looked at), `results` (plans with a result), `text_bytes`, `failures`.
        """
    @property
    def content_hash(self) -> str | None:
        """What `save` returned for the file that this index was loaded from; None for one that was not loaded.

        Read from the head of the file, also by `load(verify=False)`: a worker compares it with the hash it was sent.
        """
    @property
    def file_format(self) -> int | None:
        """The format version of the file that this index was loaded from; None for one that was not loaded."""
    @property
    def recompiled(self) -> bool:
        """Whether loading compiled the file's filters again instead of mapping them."""
    @property
    def time_settings(self) -> str:
        """The text that the file was saved with, see `broker/files.py`; empty for an index that was not loaded."""
    def save(self, path: str, time_settings: str = "") -> str:
        """Write the current generation into a file that nobody has mapped; returns its content hash (hex)."""
    @staticmethod
    def load(
        path: str,
        verify: bool = True,
        cost_limit: int | None = None,
        limits: Mapping[str, int | str] | None = None,
        xpush: Mapping[str, Any] | None = None,
        strategy: Strategy = "shared",
        dtd: Schema | None = None,
        recompile: bool = False,
        mapped: bool = True,
    ) -> Index:
        """Open an index of this or an earlier release; `IndexFormatError` if it is foreign, newer or damaged.

        Filters are used as saved, unless their layout is outdated or `recompile` is set: then the file is verified,
        and they are compiled again. Query limits apply to later registrations only.
        """
    def stats(self) -> dict[str, int]:
        """Counters and sizes, summed over segments; docs/internals/how-it-works.md describes each.

        What is held: `generation`, `subscriptions`, `rows`, `signatures`, `paths`, `postings`, `always_candidates`,
        `segments`, `tombstones`. Bytes: `index_bytes` = `mapped_bytes` (files) + `heap_bytes`, which is also the sum of
        the `part_..._bytes`, one for each section of the images and `part_layout_bytes` for headers and padding;
        `tombstone_bytes`, `cache_bytes`. Matching so far: `documents`, `path_states`, `path_cache_clears`,
        `candidate_rows`, `guarded_runs`, `decided_rows`, `columnar_rows`, `verified_rows`, `filter_work`.
        Of transformations: `transformations`, `plans`, `plan_streams`, `plan_conditions`, `plan_paths`,
        `transformation_work`.
        Of the matcher `xpush`: `xpush_states`, `xpush_lookups`, `xpush_hits`, ...; see docs/internals/how-it-works.md.
        """
    def groups(self, limit: int) -> list[Group]:
        """The `limit` signatures with the most rows, largest first; one of several segments comes once for each."""

@final
class View:
    """All subscriptions at one moment, for calls that have to agree."""

    @property
    def joins(self) -> int:
        """How many joins there are."""
    @property
    def transformations(self) -> int:
        """How many transformations there are."""

@final
class TimeZone:
    """Offsets from UTC. Zones are equal if they always have the same offset."""

    @staticmethod
    def fixed(seconds: int) -> TimeZone:
        """The zone that is always this far east of UTC. Raises `ValueError` from 26 hours on."""
    @staticmethod
    def from_tzif(content: bytes) -> TimeZone:
        """The zone in a file of the time zone database. Raises `ValueError` if the file is damaged."""
    def offset_us(self, local_us: int, is_date: bool) -> int:
        """The offset of a local time. Raises `ValueError` if the clocks repeat or skip it, unless it is a date."""

@final
class FieldReader:
    """Reads typed fields for `Index.match_batch` and `Index.answer`.

    Each field of the Arrow `schema` is the value of the filter in `index` that has the field's name as its id. The id
    of a struct's member is `struct.member`. By id, `notations` has the formats, the time zone, the decimal mark, the
    content (`all`, `own`, `xml`, `presence` or `position`), and whether the values are versions. A wrong format raises
    `ValueError(id, format, fault)`. `rescued` has the name of the rescued column, the URIs of each prefix, and whether
    namespaces are ignored; the filter of that column selects the nodes to ignore. `survey` is `rescued` or `exact`,
    with the ids of the fields whose types are tentative. With it, the errors also have rows of the kinds `feature` and
    `detail`. By id, `cleanings` says whether strings are trimmed, which texts mean null, and whether times may lose
    their digits below a microsecond.
    """

    def __new__(
        cls,
        index: Index,
        schema: Any,
        notations: Mapping[str, tuple[Sequence[str], TimeZone | None, str | None, str | None, bool]],
        rescued: tuple[str, Sequence[tuple[str, Sequence[str]]], bool] | None,
        survey: tuple[str, Sequence[str]] | None,
        cleanings: Mapping[str, tuple[bool, Sequence[str], bool]] = ...,
    ) -> FieldReader: ...
    @staticmethod
    def spellings(text: str) -> list[str]:
        """Which of `offset`, `comma`, `grouped`, `point`, `tenth` and `padded_tenth` describe a stripped text."""

@final
class Entities:
    """The name and the replacement text of each internal general entity of a DTD."""

    def __new__(cls, texts: Sequence[tuple[str, str]]) -> Entities: ...
    def declare(self, payload: bytes) -> bytes | None:
        """A document in a superset of ASCII, with the declarations that it uses and lacks; None if it lacks none."""
    def declare_each(self, records: Any) -> Any:
        """The same for a binary Arrow array. Documents that lack nothing stay, and so do nulls."""

@final
class JsonRun:
    """Collects consecutive records of a JSON dump."""

    def __new__(cls) -> JsonRun: ...
    @property
    def size(self) -> int:
        """The bytes of the records."""
    def append(self, record: bytes, offset: int = 0) -> None:
        """Add a record that begins at an `offset` of its file."""
    def extend(self, text: bytes, at: int, in_array: bool, has_lines: bool, most_bytes: int, offset: int = 0) -> int:
        """Add the arrays and objects after the record that ends at `at`, up to anything unusual; returns their end.

        `offset` is the position of `text` in the file.
        """
    def offsets(self) -> Any:
        """The offsets of the records as an Arrow array."""
    def take(self) -> Any | None:
        """The records as a binary Arrow array, or None without any. The run is then empty."""

def json_lines(body: bytes, keys: Sequence[str], most_lines: int) -> list[Any] | None:
    """For each of three keys, an Arrow array of its string in each non-blank line; most text is under the first key.

    None unless every line is a JSON object with only these keys, and with strings or nulls.
    """

def parse_timestamps(texts: Any) -> Any | None:
    """`parse_timestamp` for an Arrow array, which may have nulls; None if a text is no `TimeForm.INSTANT`."""

def content_ids(payloads: Any) -> Any:
    """`sardonyx.publishing.identity.content_id` for an Arrow array of `large_binary`."""

def concatenated(parts: Sequence[Any]) -> Any:
    """Row by row, constants and the texts of arrays of `large_string`, or dictionaries of these, without nulls."""

def json_texts(values: Any) -> Any:
    """Each value of an Arrow array of the types of fields as JSON in ASCII, spaced as `json.dumps` does.

    Decimals keep all their digits, and a `float32` has the fewest that identify it. Times, infinities and NaN are
    strings.
    """

@final
class ConversionChecker:
    """The places where the filters and the conditions of joins, as they are now, convert text to another type.

    With `subscription_id`, only that subscription counts. The object is false if there is no such place.
    """

    def __new__(cls, index: Index, subscription_id: str | None = None) -> ConversionChecker: ...
    def __bool__(self) -> bool: ...
    def unreadable(
        self,
        payloads: Any,
        streams: Any = None,
        threads: int = 1,
        arrivals_us: Any = None,
        trees: Sequence[Tree | None] | None = None,
    ) -> list[tuple[int, list[tuple[str, str, int, list[tuple[str, str, str | None]], list[str]]], bool]]:
        """For each document with findings: its row, its unreadable values, and whether the search was cut short.

        The arguments are those of `Index.match_batch`. Values are grouped as: name of the nodes, problem, count,
        examples (value, path, advice) and ids of subscriptions. Documents that cannot be parsed have no findings.
        """

@final
class JoinSegment:
    """An immutable part of one bucket's state, in a uint8 array. Raises `IndexFormatError` for another format."""

    def __new__(cls, content: Any) -> JoinSegment: ...
    @property
    def units(self) -> int:
        """How many units it holds."""
    @property
    def until_us(self) -> int:
        """The last watermark at which it is needed."""
    def has_any(self, marks: bytes) -> bool:
        """Whether a unit has one of these marks, which are little-endian 64-bit words."""
    def checksum(self) -> str:
        """XXH3-128 of the content."""

@final
class JoinTime:
    """The time of one bucket after a batch: its watermarks, how far its deadlines have fired, and what it needs."""

    @property
    def needed_from_us(self) -> int:
        """No record that ends before this watermark is needed."""
    @property
    def watermark_us(self) -> int | None:
        """The largest watermark."""

@final
class JoinPlan:
    """How the joins of an index are partitioned, after a `former` plan. `settings` are empty states. Thread-safe."""

    def __new__(cls, index: Index, former: bytes | None, may_change: bool, lost: int = 0) -> JoinPlan: ...
    def placed_joins(self, index: Index) -> Index:
        """An index of the joins alone, with the limits of `index`. `route` takes only the witnesses of this index."""
    @property
    def saved(self) -> bytes:
        """The plan, as `former` for this index or the next."""
    @property
    def serial(self) -> list[tuple[str, str]]:
        """The joins in the serial bucket, with reasons."""
    @property
    def moved(self) -> list[str]:
        """Those that the former plan partitioned, and whose state the serial bucket needs."""
    def time(
        self,
        lateness_us: int,
        clock_us: int | None = None,
        watermarks: bytes | None = None,
        fired: Mapping[str, Any] | None = None,
    ) -> JoinTime:
        """The time of a bucket, from what `JoinBucket.finish` gave for the batch before."""
    def route(
        self, settings: JoinState, table: Any, buckets: int, arrival_us: int, parcel_bytes: int
    ) -> tuple[int, list[bytes], list[tuple[bytes, int, bytes]], Any]:
        """Route the first rows of witnesses: how many, a parcel for each bucket and the serial one, clocks, refusals.

        The `table` is as for `JoinEngine.join_witnesses`.
        A clock has a key, a rank and an entry. All parcels must get the entry with the largest rank of each key.
        """
    def bucket(
        self,
        settings: JoinState,
        parcels: Any,
        number: int,
        buckets: int,
        arrival_us: int,
        time: JoinTime,
        segments: list[JoinSegment] | None,
        inputs: Sequence[tuple[str | None, int | None, bool]],
        advance_us: int | None,
        advances: Sequence[tuple[int, int, int]],
        raised: Sequence[tuple[int, int]],
        void: bytes,
    ) -> JoinBucket:
        """Start a bucket on its concatenated parcels (uint8); `segments` is None for a table.

        `time` and the sorted `void` marks are from the batch before, or the marks from a first pass over the table.
        `inputs` are those of `JoinState.report_progress`. `advances` have a stream set, its clock and a time.
        `raised` has the stream sets whose watermarks all buckets have allowed to rise, and how far.
        """
    def merge(self, segments: list[JoinSegment], is_serial: bool, time: JoinTime, void: bytes) -> Any:
        """One segment with what is still needed of these and has no `void` mark, if anything."""
    def carry(self, settings: JoinState, segment: JoinSegment, moved: list[str], time: JoinTime, void: bytes) -> Any:
        """A segment for the serial bucket with what the `moved` joins need of a hash bucket's, if anything."""
    def live_share(self, segment: JoinSegment, is_serial: bool, time: JoinTime) -> float:
        """An estimate of the share that `merge` would keep."""

@final
class JoinBucket:
    """One batch in one bucket. Not thread-safe."""

    def next_chunk(self, most_bytes: int) -> dict[str, Any] | None:
        """Join more documents: `document_ids`, the `undated` ones, and the outcomes `unique` and `repeated`.

        An outcome is what `JoinState.hear` gives, with the `marks` of each notification and the `error_marks`.
        """
    def finish(self) -> dict[str, Any]:
        """The new `segment`, `clock_us`, `watermarks`, `fired`, `hot_keys`, `void` and `tentative` marks, counts.

        `stream_sets` has the id, largest timestamp, next deadline and lateness of each stream set.
        `allowed_watermarks` has the stream sets that this bucket's deadlines allow to move further, how far, and
        whether that holds even if a mark is void.
        """

def begin_join_log(state: JoinState, index: Index, most_bytes: int) -> bytes:
    """As `JoinState.save`. Later changes are logged, as long as at most `most_bytes` wait for `take_join_log`."""

def take_join_log(state: JoinState, index: Index) -> bytes | None:
    """The next bytes of the log. None if it has ended: by its size, a limit, an edit of joins, a pause or a restore."""

def replay_join_log(saved: bytes, log: bytes) -> bytes:
    """The state at the end of a log, in the format of `JoinState.save`. Raises `IndexFormatError`."""

def state_file_head(state: bytes) -> bytes:
    """The bytes that precede a state in its file."""

def state_frame_head(file_head: bytes, last_head: bytes, changes: bytes) -> bytes:
    """The bytes that precede the next changes in that file. `last_head` is of the frame before, or else of the file."""

def read_state_file(content: bytes) -> tuple[bytes, bytes, bool]:
    """The state and the log of the last complete save, and whether remains follow. Raises `IndexFormatError`."""

def join_in_step(
    states: Sequence[tuple[JoinState, Index]],
    readers: Sequence[Sequence[int]],
    payloads: Any,
    ids: Any,
    timestamps_us: Any,
    streams: Any | None,
    texts: Any | None,
    arrivals_us: Any,
    now_us: Any | None,
    trees: Sequence[Tree | None] | None,
    undated: Any,
    size_limit: int,
    follow_up_limit: int,
    time_forms: Any | None = None,
    places: Sequence[int] | None = None,
) -> tuple[int, dict[int, dict[str, Any]]]:
    """`JoinState.publish` for several states; `readers` has for each document the places of the states that get it.

    All stop after the same document: when the notifications reach `size_limit` (see `Index.match_batch`), or when
    `follow_up_limit` documents have caused errors or derived documents. Returns how many documents were joined, and
    by its place the answer of each state that got any.
    """

@final
class JoinState:
    """The state of joins: what was published and may still join. Only `sardonyx.joins` uses it.

    Where documents are given, `payloads` is an Arrow array of binary or string documents, `ids` of strings,
    `timestamps_us` of int64 (null: as the stream declares), `streams` of strings or null; `texts` are documents given
    as text whose payload is null, and `time_forms` has the `TimeForm` of each timestamp as uint8.
    """

    def __new__(
        cls,
        *,
        lateness_us: int,
        ahead_us: int,
        state_bytes: int,
        memory_bytes: int,
        results: bool,
        cost_limit: int,
        grace_us: int = 0,
        hold_timeout_us: int = 0,
        ahead_us_by_stream: Mapping[str, int] | None = None,
        declared_times: Sequence[Any] = ...,
        time_zones: Sequence[tuple[str | None, TimeZone]] = ...,
    ) -> JoinState:
        """An empty state; `JoinSettings` describes the settings, and `DeclaredTime` the `declared_times`."""
    def publish(
        self,
        index: Index,
        payloads: Any,
        ids: Any,
        timestamps_us: Any,
        streams: Any | None = None,
        texts: Any | None = None,
        together: bool = False,
        threads: int = 1,
        arrivals_us: Any | None = None,
        now_us: Any | None = None,
        trees: Sequence[Tree | None] | None = None,
        undated: Any = ...,
        matching: tuple[str, int, Index | None, bool] | None = None,
        time_forms: Any | None = None,
        places: Sequence[int] | None = None,
    ) -> dict[str, Any]:
        """Join documents, each as a batch of its own or all together.

        `arrivals_us` says when each arrived; without it none is too far ahead. `now_us` is what
        `current-dateTime()` is in the results that they complete; both times and `trees` are given as for
        `Index.match_batch`. `matching` has its `matcher`, `sharing`, `routing` and `hits`: then filters and
        transformations are asked in the same parse, the key `matched` has its tables, only these report what cannot be
        parsed, and a document with a null id is not joined.

        The keys are the fields of `sardonyx.joins.output.JoinOutput`.
        """
    def publish_one(
        self,
        index: Index,
        payload: bytes | str,
        stream: str | None,
        now_us: int | None,
        names: Names,
        matcher: Matcher,
        hits: bool,
        fields: FieldReader | None,
        place: int,
        timing: tuple[int | None, int, bool, int],
    ) -> Answer:
        """As `publish` with `matching`, for one document and without Arrow.

        `timing` is a `sardonyx.joins.reception.Timing`. A document whose id is not Unicode is matched, but not joined.
        """
    def count(
        self,
        index: Index,
        payloads: Any,
        ids: Any,
        timestamps_us: Any,
        streams: Any | None = None,
        texts: Any | None = None,
        together: bool = False,
        threads: int = 1,
    ) -> dict[str, Any]:
        """As `publish`, but results are only counted, once for each different query.

        Keys: `pairs`, `notifications`, `repetitions` (int), `errors`.
        """
    def witnesses(
        self,
        index: Index,
        payloads: Any,
        ids: Any,
        timestamps_us: Any,
        streams: Any | None = None,
        texts: Any | None = None,
        threads: int = 1,
        time_forms: Any | None = None,
    ) -> dict[str, Any]:
        """Stage 1 alone; nothing is kept. Keys: `witnesses`, which `hear` takes, and `errors`."""
    def witness_tables(
        self, index: Index, payloads: Any, ids: Any, timestamps_us: Any, streams: Any | None = None
    ) -> dict[str, Any]:
        """Stage 1 as the tables of the literature: `bindings` (document, definition, parent, node; parent -1: a root)
        and `values` (document, node, operand, value).
        """
    def hear(self, index: Index, table: Any, together: bool = True, arrival_us: int | None = None) -> dict[str, Any]:
        """Stage 2 alone: `publish` of what `witnesses` gave with the same index, all of it arriving at once."""
    def advance(
        self,
        index: Index,
        time_us: int,
        now_us: int,
        held: Sequence[str] | None = None,
        limit: int | None = None,
        stream_sets: Sequence[int] | None = None,
    ) -> dict[str, Any]:
        """See `JoinEngine.advance`. The answer is as of `publish`."""
    def advance_rows(
        self, index: Index, time_us: int, now_us: int, stream_sets: Sequence[int] | None
    ) -> tuple[list[Any], JoinRest | None]:
        """As `advance`, without Arrow: the first and the last member of an `Answer`."""
    def pause(
        self,
        index: Index,
        now_us: int,
        down: Sequence[tuple[int, int]],
        lasting: Sequence[tuple[str | None, int]],
        dated: Sequence[str],
        read: Sequence[tuple[str | None, int | None]],
        documents_follow: bool,
        separate: Sequence[str],
    ) -> bool:
        """See `JoinEngine.pause`; the last arguments are the fields of `sardonyx.joins.engine.Pause`."""
    def suppressing_publishers(self, index: Index, ids: Sequence[str]) -> list[str]:
        """The ids of the given joins whose published results can suppress a notification of another join."""
    def next_due_us(self, index: Index) -> int | None:
        """As `next_deadline_us`, but postponed by the pauses so far. Waits for documents that are being joined."""
    def pauses(self, stream: str | None) -> list[tuple[int, int]]:
        """The starts and ends of the pauses of a stream (None: of any), oldest first; none if it is `dated`."""
    def after_uptime(self, start_us: int, length_us: int) -> int:
        """The moment that is `length_us` after `start_us`, if the times that were `down` do not count."""
    def due_before(self, time_us: int, most: int, stream_sets: Sequence[int] | None = None) -> int:
        """How many deadlines an advance would fire, counted up to `most`."""
    def report_progress(self, index: Index, inputs: Sequence[tuple[str | None, int | None, bool]]) -> bool:
        """See `JoinEngine.report_progress`; each input has the fields of `InputProgress`."""
    def is_ambiguous_advance(self, index: Index, time_us: int, is_local: bool) -> bool:
        """Whether the zone of local times decides which deadlines an advance fires; `is_local` describes its time."""
    def keep_utc(self, index: Index) -> None:
        """See `JoinEngine.keep_utc`."""
    def keep_utc_like(self, other: JoinState) -> None:
        """Read local times as UTC for the stream sets for which another state does."""
    def assume_undated_except(self, dated: list[str]) -> None:
        """For a restored state that does not tell the kinds of its documents: only these streams were dated."""
    def used_streams(self) -> list[str]:
        """The named streams that have had a document."""
    def stream_sets(
        self, index: Index
    ) -> list[tuple[int, list[str | None], int | None, int | None, int | None, bool, bool, int, list[str | None], int]]:
        """The fields of each `sardonyx.joins.engine.StreamSet`."""
    def timestamps(
        self,
        limits: Mapping[str, int | str],
        payloads: Any,
        ids: Any,
        timestamps_us: Any,
        streams: Any | None = None,
        texts: Any | None = None,
        trees: Sequence[Tree | None] | None = None,
        time_forms: Any | None = None,
    ) -> dict[str, Any]:
        """Read timestamps; nothing is kept. Keys: `timestamps` (`document`, `timestamp_us`) and `errors`."""
    def pending(self, index: Index, subscription_id: str, limit: int) -> tuple[int, list[tuple[list[str], int]]]:
        """How many things a subscription waits for, and the document ids and due times of the `limit` earliest."""
    @property
    def lateness_us(self) -> int:
        """See `JoinEngine.lateness_us`."""
    @property
    def clock_us(self) -> int | None:
        """The largest timestamp so far. Does not wait for documents that are being joined."""
    @property
    def next_deadline_us(self) -> int | None:
        """The earliest due time; None if nothing is pending. Does not wait for documents that are being joined."""
    def save(self, index: Index) -> bytes:
        """The state as bytes, and what it means."""
    def restore(self, index: Index, saved: bytes) -> tuple[list[str], list[str]]:
        """Go on where a saved state was; raises `IndexFormatError`.

        Returns the ids of the saved joins whose state is dropped: those that have changed, and those that are missing.
        """
    def stats(self) -> dict[str, int]:
        """Counters and sizes, all named `join_...`; docs/internals/joins.md describes each."""
    @property
    def watermark_us(self) -> int | None:
        """The largest watermark; None before the first document."""

def check(
    query: str,
    namespaces: Namespaces | None = None,
    ignore_namespaces: bool = False,
    limits: Mapping[str, int | str] | None = None,
) -> str:
    """Parse a filter; returns its canonical text, raises `SubscriptionError`."""

@type_check_only
class QuerySummary(TypedDict):
    """What a query mentions outside its comments and the text of its constructors. Lists may have repetitions."""

    strings: list[tuple[str, str]]
    """Each string literal as it is written, and its value."""
    searched: list[str]
    """Those, as they are written, that `sx:search` or `sx:contains-words` cuts into words."""
    functions: list[str]
    later_functions: list[str]
    """The functions that XPath 1.0 lacks."""
    names: list[str]
    """Its name tests, and other words where an operand may stand, without primes."""
    alternatives: list[str]
    """The operands of the outermost `|`; without one, the whole query."""
    child_steps: int
    """How many steps it has, if it is a path of child steps from the root without predicates; else 0."""
    is_literal: bool
    """Whether it is a single literal or `true()`."""
    is_constant: bool
    """Whether it only compares and combines literals and truth values."""
    has_join_operator: bool

def query_summary(query: str, language: str | None = None) -> QuerySummary:
    """Read any text as a query of a language, by default as a filter. Nothing is refused."""

@type_check_only
class ClauseOutline(TypedDict):
    """The form of a clause in the explanation of a filter."""

    text: str
    """Without the brackets of a predicate."""
    is_predicate: bool
    is_conjunctive: bool
    """Whether it has neither `or` nor `not()`."""
    nodes: str
    """If the clause is a path: a query for its nodes."""
    comparison: tuple[str, str] | None
    """If it tests a path against a constant: a query for all nodes that it tests, and one for those that pass."""

def clause_outline(clause: str, context: str = "") -> ClauseOutline:
    """The form of a clause that is evaluated at the nodes of the query `context`, or else at the document node."""

def with_condition(query: str, element: str, condition: str) -> str:
    """The draft of a filter that also asks for an element with a condition. The rest of its text stays."""

def for_libxml2(
    query: str, namespaces: Namespaces | None = None, ignore_namespaces: bool = False
) -> tuple[str, bool] | None:
    """A filter without prefixes, and whether libxml2's rounding may change its answer; raises `SubscriptionError`.

    None if libxml2 cannot evaluate it.
    """

def translate_lookups(
    query: str, ignore_namespaces: bool, mark: str, label: Callable[[str], str]
) -> tuple[list[tuple[str, str, bool]], str, str, str] | None:
    """The fields of a `subscriptions.lookups.Translation`; None without a look-up. Raises `SubscriptionError`."""

def restore_lookups(text: str, mark: str, names: dict[str, str]) -> str:
    """A text about a translated filter, with the calls that were written. `names` has the look-up of each label."""

def is_added_for_lookups(clause: str, mark: str) -> bool:
    """Whether a clause is a predicate that the translation of look-ups added, or a part of one."""

@type_check_only
class Decomposition(TypedDict):
    """What `decompose` returns: `pyarrow.RecordBatch` each."""

    conjunctions: Any
    leaves: Any
    branches: Any
    errors: Any

@final
class Projection:
    """Writes documents without what nobody needs. Lines are those of `needs` in what `conditions` gives."""

    def __new__(cls, lines: list[str]) -> Self: ...
    def project(self, payload: bytes | str) -> bytes | None:
        """The part of a document that is needed; None if it cannot be read, or a line could not."""

@final
class Restructuring:
    """Writes projections with the values of steps as attributes. Steps are those of `steps` in what `conditions` gives.

    `carried` are the lines of attributes of earlier steps that stay; each of `steps` is a name, a query and its URIs.
    """

    def __new__(
        cls,
        lines: list[str],
        carried: list[str],
        steps: list[tuple[str, str, list[str]]],
        limits: Mapping[str, int | str],
        cost_limit: int,
    ) -> Self: ...
    def restructure(self, payload: bytes | str, earlier: list[str]) -> bytes | None:
        """None if something cannot be read, a step fails, or a result could differ. `earlier` steps have been run."""

def selected_parts(
    index: Index,
    payload: bytes | str,
    parts: str,
    namespaces: Namespaces | None,
    filters: Sequence[tuple[Sequence[str], int]],
    arrival_us: int | None,
) -> list[tuple[str, list[int], list[str]]]:
    """Group filters by the parts of a document that they select, from one parse.

    `parts` is an XPath for the parts. `filters` has lists of ids, each with a `cost_limit` of its own. A group is its
    kind (`parts`, `whole`, `undecided`, or `unknown` for ids of no filter), the positions of its parts, and its ids.
    """

def conditions(table: Any, limits: Mapping[str, int | str] | None = None, remainders: bool = False) -> Any:
    """For each subscription a filter that every document satisfies which it has something for.

    `table`: the columns that `Index.register` takes. The record batch has a row for each of its rows: `query` (string;
    null if it may be any document, or if the subscription would be refused), `namespaces` (string: JSON, or null) and
    `needs` (string: lines for `Projection`; null if the subscription needs whole documents). `query` is
    XPath 1.0, with `ignore_namespaces` (bool); `sharper` and `steps` are described at
    `sardonyx.routing.interests.QUERIES`. With `remainders`, `remainder` (string) has `query` and `namespaces` of the
    remainder query as JSON, where there are `steps`, and `variants` for those with constructors. `deciding` (string)
    then has the lines with which an answer on a projection proves an answer on the document.
    The filter of a transformation is its matching part, that of a join has the patterns of its blocks as alternatives.
    """

def decompose(table: Any, limits: Mapping[str, int | str] | None = None) -> Decomposition:
    """Take queries apart into conditions that a matcher outside of the core, such as one in SQL, can look up.

    `table`: the columns that `Index.register` takes. A document that a subscription has something for satisfies one of
    its *conjunctions*; each is a tree of *leaves* (a path and a test of the value there) that meet in *branches*:
    leaves below one branch have to be found below the same node. Streams are left to the caller.

    `conjunctions`: `row` (uint32, of the table), `conjunction` (uint32, counts over the whole result), `exact` (bool).
    Where an exact one holds, the filter is satisfied; the others are necessary conditions, so that the core has to
    verify the document. Those of transformations and joins never are exact. (A transformation may have a result or fail
    where one holds; a join has a conjunction for each block.) A query of which nothing is known has one without leaves.

    `leaves`: `conjunction`, `branch` (uint32; 0 is the document node), `path` (string, from the document node),
    `branch_steps` (list of uint32, ascending: the steps of the path, from 1, that are branches; the last one is that of
    `branch`), `operator` (string), `text` (string) or `number` (float64) to compare with, the other null. A path has
    steps `/name` and `//name`, of which the last may be an attribute (`/@name`) or `/text()`. Names are `*`, `name`,
    `{uri}name`, `{uri}*` and, where namespaces are ignored, `{*}name`; of a prefix for several URIs, `uri` lists these,
    each with U+0001 behind it, or U+0002 if it is the beginning of URIs. The operators:
    `exists` (text and number are null), `=` and `!=`, `<`, `<=`, `>`, `>=` (numbers only), `contains` and `starts-with`
    (texts only). One node has to pass. A text is compared with the string-value of the node, a number with its
    `number()` of XPath 1.0: what is none differs from every number.

    `branches`: `conjunction`, `branch` (uint32, from 1), `parent` (uint32), `depth` (uint32: steps from the document
    node).

    `errors`: `row` (uint32), `kind`, `message`, `line`, `column` (uint64 or null), for rows that `Index.register`
    refuses.
    """

def evaluate_xpath3(
    query: str,
    payload: bytes | str,
    namespaces: Namespaces | None = None,
    arrival_us: int | None = None,
    cost_limit: int | None = None,
) -> list[tuple[str, str]]:
    """The items of an `xpath3` expression on one document; unlike a filter, it raises `DynamicError`.

    Each is its type, such as `xs:integer` or `element()`, and its text: XML for nodes other than attributes.
    """

def evaluate_xquery(
    query: str,
    payload: bytes | str,
    namespaces: Namespaces | None = None,
    limits: Mapping[str, int | str] | None = None,
    cost_limit: int | None = None,
) -> str:
    """The result of one query on one document as XML text, by the exact evaluator: the oracle of all strategies."""

def upgrade_placements(index: Index, numbering: int, state: bytes | None) -> bytes:
    """The `Index.join_placements` of a batch that Spark's driver has logged with a `numbering` instead.

    `index` is the batch's generation as it was loaded. `state` is what `JoinState.save` gave directly before the batch.
    """

def upgrade_witnesses(index: Index, numbering: int, witnesses: Sequence[bytes]) -> list[bytes]:
    """The witnesses of each document of such a batch, for an `index` that has its placements."""

def document_notification_ids(basis: IdBasis, subscription_ids: Sequence[str]) -> list[str]:
    """Like `notification_ids`, for one document. Its id may have lone surrogates."""

def notification_ids(document_ids: Any, subscription_ids: Any) -> Any:
    """The `notification_id` of each pair, as an Arrow string array.

    Two Arrow string arrays of equal length, without nulls. The ids are `sardonyx.model.notification_id` with position
    0: BLAKE2b-128 in lower-case hexadecimal over length, UTF-8 of the document id, length, UTF-8 of the subscription id
    and the position; lengths in bytes and position as 8 bytes, little endian.
    """

@final
class PathSet:
    """Linear paths, as `decompose` gives them, and what documents have on them; for matchers outside of the core."""

    def __new__(cls, paths: Sequence[str], limits: Mapping[str, int | str] | None = None) -> PathSet:
        """The paths, numbered from 0."""
    def selecting(self, tag_paths: Sequence[str]) -> Any:
        """Which paths select the nodes of tag paths: a record batch of `tag_path` and `path` (uint32, places)."""
    def patterns(self) -> list[str]:
        """For each path a regular expression that finds the tag paths whose nodes it selects, for PostgreSQL and `re`.

        Where any namespace will do, URIs with a brace are not found.
        """
    def shred(self, payloads: Any, text_bytes: int, threads: int = 1) -> tuple[Any, Any]:
        """The nodes of documents that any of the paths selects, and errors as in `Index.match_batch`.

        `payloads` is an Arrow array of binary or string documents. Columns: `document` (uint32, row), `tag_path`
        (dictionary<uint32, string>: where the node lies, as in `/order/{uri}item/@sku`), `text` (string: its
        string-value, null if it has more than `text_bytes` bytes) and `number` (float64: what `number()` makes of it,
        null if that is not a number).
        """

@final
class Splitter:
    """Splits a large XML file into record documents, in flat memory.

    `record` is a pattern as for `read_documents`, or the offsets of the start tags. A batch holds about
    `batch_bytes` bytes of documents. Raises where nothing more can be read, after the records before.
    If the file's `read` gives None for a pause, the batch ends and an empty batch follows; the next `read` must wait.
    """

    @property
    def skipped(self) -> str | None:
        """The first text or broken markup between the records that was skipped so far, with its line."""
    @property
    def outer_values(self) -> str | None:
        """The first attributes or CDATA section that no record has, of an element whose children are all selected."""
    @property
    def open_record(self) -> tuple[int, int] | None:
        """The number and the first line of the record whose end has not been read yet."""

    @property
    def skipped_declaration(self) -> str | None:
        """The line and the error of the first malformed declaration of a DOCTYPE that was skipped so far."""

    def __new__(
        cls,
        file: SupportsRead[bytes | None],
        record: str | Sequence[int],
        batch_bytes: int = 4194304,
        limits: Mapping[str, int | str] | None = None,
    ) -> Splitter: ...
    def __iter__(self) -> Splitter: ...
    def __next__(self) -> Any:
        """The next Arrow record batch.

        Columns: `record` (uint64, number from 0), `offset` and `end` (uint64, bytes), `payload` (binary; null for a
        record that could not be cut out), and why not: `kind` and `message` (string), and its `line` (uint64).
        If a record leaves out declarations of the DOCTYPE, `kept` (uint64) is the size of its own DOCTYPE, and the last
        `doctype` (binary) that was not null, in this batch or an earlier one, is the whole DOCTYPE. `has_open_section`
        (bool) says that a CDATA section or a comment begins inside another.
        """
