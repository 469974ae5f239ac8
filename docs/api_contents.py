"""The pages of the Python reference: their introductions, and the names that each page documents."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Page:
    """The page of one package."""

    file: str
    package: str
    summary: str
    """The purpose of the package, as a sentence."""
    introduction: str
    names: tuple[str, ...]
    """The first entries. A name outside the package is given with its module."""
    lists_all: bool = False
    """Whether the other names in the package's `__all__` follow, in alphabetical order."""
    results: tuple[str, ...] = ()
    """Classes whose objects Sardonyx makes. They come last, without a constructor and without their module."""
    members: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """For some classes, the only members that are public."""
    attributes: tuple[str, ...] = ()
    """The public attributes that constructors set, such as `Feed.repairs`."""
    brief: tuple[str, ...] = ()
    """Public names and members that users do not need. They are only listed, at the end."""
    brief_notes: str = ""
    """A text that follows that list."""
    additions: Mapping[str, str] = field(default_factory=dict)
    """Paragraphs to add to some entries, before their examples."""


def settings_link(target: str) -> str:
    """The sentence that leads from a class of settings to the table of its fields."""
    return f"Its keyword arguments are listed under [Settings]({target})."


LIBRARY = """\
Start with [`Broker`](#broker), which holds subscriptions and matches documents.
[Other packages](#other-packages) have their own pages. Names that this reference does not list may change.

## Reports, warnings and logs

`register_many`, `match_batch` and `publish` do not stop at a bad item. Their reports list every loss, and a broker
also logs the first loss of each kind as a warning of the logger `sardonyx`:

| loss | listed in |
|---|---|
| a refused subscription | `RegisterReport.refused` |
| a query that can never match or may mislead, a file that is left out, or a join that loses its state | `RegisterReport.warnings` |
| an unreadable document, or a subscription that fails on a document | `MatchReport.errors`, or the `dead_letters` of a publishing call |
| a document that is late for a join, or that joins refuse for another reason | the `dead_letters` of a publishing call |
| a value that a field cannot read | `MatchReport.field_errors` |
| the joins that `match`, `match_batch` and `transform` do not run | no report |

Likely mistakes are logged once in the same way, such as a swapped id and query. If its first ten documents
match nothing at all, a broker looks for a forgotten namespace and the like; `explain` examines any other miss.
A call without a report raises an exception or a Python warning instead, as `match`, `register` and `Broker.open` do.

Python prints logged warnings on standard error unless you configure logging.
`logging.basicConfig(level="INFO")` also shows background events, such as settings that came from the environment.
"""  # noqa: E501  rows of a table

INTERNAL_PARAMETERS = """\
<span id="plumbing"></span>The attribute `Broker.notification_ids` holds the broker's rule for the ids of notifications.
Most programs do not need these parameters of `Broker` and its methods either:

- `matcher` overrides `BrokerSettings.matcher`.
- `stored` says that the subscriptions were accepted before. Checks that were added since then do not refuse them, and
  the losses in the report are not logged.
- `shares` divides each document's `cost_limit` and `output_bytes`. It does not apply to joins.
- `routes` collects the targets of the documents for `sardonyx.routing`.
"""


def members_of(cls: str, *members: str) -> tuple[str, ...]:
    """Members with the name of their class in front."""
    return tuple(f"{cls}.{member}" for member in members)


PAGES = (
    Page(
        "api.md",
        "sardonyx",
        "Match, transform and join XML documents in your own process, and read XML files as tables.",
        LIBRARY,
        names=(
            *("Broker", "Document", "Subscription", "Notification", "DeadLetter", "literal", "check"),
            *("read_documents", "read_tables", "Fields", "json_as_xml"),
            *("BrokerSettings", "JoinSettings", "Limits", "SardonyxError", "errors"),
        ),
        lists_all=True,
        results=(
            "RegisterReport",
            "MatchReport",
            "MatchResult",
            "MatchedNode",
            "PublishReport",
            "PublishTables",
            "Explanation",
            "sardonyx.explanation.Part",
            "sardonyx.explanation.Deadline",
            "Tables",
            "TablesReport",
        ),
        brief=(
            *members_of("Broker", "index", "joins", "generation", "compact", "results", "groups"),
            *members_of("Explanation", "of_filter", "of_transformation", "of_join"),
            "JoinSettings.for_core",
            "Limits.for_core",
            "XPushSettings",
        ),
        brief_notes=INTERNAL_PARAMETERS,
        additions={
            "Broker.publish_batch": "`together` is as for [`publish_many`](#brokerpublish_many).",
            "BrokerSettings": settings_link("settings.md#brokersettings"),
            "JoinSettings": settings_link("settings.md#joinsettings"),
            "Limits": settings_link("settings.md#limits"),
        },
    ),
    Page(
        "api-spark.md",
        "sardonyx.spark",
        "Read, match and join documents in Spark's DataFrames and streams.",
        "docs/guides/spark.md shows how to use this package.",
        names=(
            "read",
            "matcher",
            "notification_rows",
            "dead_letter_rows",
            "field_reader",
            "join",
            "match_each_batch",
            "KafkaWriter",
            "sardonyx.generations.publish_generation",
            "sardonyx.generations.clean",
            "run_pipeline",
            "PipelineSettings",
            "SourceSettings",
            "SinkSettings",
            "read_results",
            "sardonyx.cli.main",
        ),
        lists_all=True,
        results=(
            "Matcher",
            "FieldReader",
            "sardonyx.spark.streams.each_batch.EachBatch",
            "sardonyx.spark.publishing.each_batch.PublishEachBatch",
            "BatchReport",
            "Population",
        ),
        members={"EachBatch": ("attach", "problem", "join_stats"), "PublishEachBatch": ("follow",)},
        brief=(
            *members_of("PipelineSettings", "typed_fields", "explosion"),
            *members_of("SourceSettings", "is_read_by_tasks", "is_of_transport"),
            "SinkSettings.location",
            "Population.problems",
        ),
        additions={
            "PipelineSettings": settings_link("settings.md#pipelines"),
            "SourceSettings": settings_link("settings.md#pipelines"),
            "SinkSettings": settings_link("settings.md#pipelines"),
        },
    ),
    Page(
        "api-feeds.md",
        "sardonyx.inputs.feeds",
        "Split RSS, Atom and JSON feeds into a document for each entry.",
        "docs/guides/feeds.md shows how to use this package.",
        names=("read_feed", "entry_content"),
        results=("Feed", "Entry", "EntryContent"),
        members={"Entry": ("fingerprint", "payload")},
        attributes=("Feed.repairs",),
    ),
    Page(
        "api-profiles.md",
        "sardonyx.profiles",
        "Use the namespaces, samples and envelopes of a known XML format.",
        "docs/guides/profiles.md shows how to use this package.",
        names=("Profile",),
        results=("Facts",),
        members={
            "Profile": ("load", "names", "prefixes", "defaults", "samples", "sample", "facts", "documents", "split"),
            "Facts": ("document_id", "timestamp", "title", "link", "summary"),
        },
        additions={"Profile": "Its fields are the [keys of `profile.yaml`](service-settings.md#profiles)."},
    ),
    Page(
        "api-store.md",
        "sardonyx.store",
        "Keep subscriptions, documents and notifications in SQLite or PostgreSQL.",
        "It needs the extra `store`. docs/guides/relational.md shows how to use this package.",
        names=("Store", "SavedIndex", "match_waiting"),
        lists_all=True,
        results=("Changes",),
        attributes=("SavedIndex.refused",),
        brief=(*members_of("Store", "checkpoint", "reusable_bytes"), *members_of("SavedIndex", "withhold", "release")),
        additions={
            "SavedIndex": "The attribute `broker` is the `Broker` with the subscriptions.",
            "LookupSettings": settings_link("service-settings.md#lookupsname"),
        },
    ),
    Page(
        "api-relational.md",
        "sardonyx.relational",
        "Match the subscriptions of a store in SQL.",
        "It needs the extra `relational`. docs/guides/relational.md shows how to use this package.",
        names=("install", "update", "listen", "Matcher"),
        lists_all=True,
        results=("sardonyx.relational.listening.Position", "StepReport"),
    ),
    Page(
        "api-routing.md",
        "sardonyx.routing",
        "Route documents between sites by their content.",
        "docs/guides/routing.md shows how to use this package.",
        names=("Network", "Router"),
        lists_all=True,
        results=("Delivery",),
        brief=(
            *members_of("Router", "generations", "needs", "wanted", "learn", "reasons", "interested"),
            *members_of("Router", "explain", "route"),
            *("Arrival", "Cargo", "Change", "Interests", "Partitions", "Record", "Sites"),
        ),
        additions={"Network": "Each link is a pair of site names. The links must connect all sites."},
    ),
    Page(
        "api-connectors.md",
        "sardonyx.service.contracts",
        "Connect the service to another kind of source or channel.",
        "It needs the extra `service`. docs/guides/connectors.md shows how to use this package.",
        names=(
            *("SourceSettings", "Source", "MessageBatch", "Message", "SourceError", "Backoff"),
            *("ChannelSettings", "Transport", "Outcome"),
        ),
        lists_all=True,
        results=("SourceContext", "TransportContext", "OutgoingMessage"),
        members={"TransportContext": ("settings", "base_url", "identity")},
        brief=("Batch",),
        brief_notes="`Batch` is another name for `MessageBatch`.",
    ),
    Page(
        "api-workloads.md",
        "sardonyx.workloads",
        "Generate documents and subscriptions for tests and benchmarks.",
        "docs/reference/workloads.md lists the sets and their parameters.",
        names=("load", "describe"),
        results=("Workload",),
    ),
)
