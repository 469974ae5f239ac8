"""What a site is, as settings: its name, the links between all sites, and how to reach Kafka."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Any

from pydantic import Field, model_validator
from pydantic_core import PydanticCustomError

from sardonyx.errors import SettingsError
from sardonyx.kafka import oauth
from sardonyx.notification_ids import IdRule
from sardonyx.routing.sites import Sites
from sardonyx.settings import BrokerSettings, JoinSettings, Limits, Settings
from sardonyx.system.variables import expand
from sardonyx.system.yaml_files import read_mapping

__all__ = ["TOPICS", "SiteSettings"]

TOPICS: Mapping[str, str] = {
    "documents": "documents published at this site",
    "notifications": "one record for each match of a document and a subscription of this site",
    "matched": "each document that matches a filter of this site, once, wherever it was published",
    "dead-letters": "documents and subscriptions that could not be processed, with the reason",
    "registrations": "the subscriptions and sources of this site",
    "interests": "the routing queries of all sites, and heartbeats",
    "routes": "the aggregated routing table of each link; without it, every site holds the queries of all sites",
    "links": "the offsets of the links; its partitions divide them among the workers",
}
"""The topics of each site; and there is a topic `link.SITE` for each neighbour."""

_SHARDED = {
    "verdicts": "the shards' results for a document, so that `matched` and `dead-letters` get it once",
    "partitioning": "which subscriptions belong to which shard",
}

_NAME = r"[a-zA-Z0-9_-]+"

Cluster = Mapping[str, str | int | float | bool]
_Latitude = Annotated[float, Field(ge=-90, le=90)]
_Longitude = Annotated[float, Field(ge=-180, le=180)]


class SiteSettings(Settings, frozen=True):
    """A site: a Kafka cluster and its workers, which exchange documents with the sites next to it.

    >>> settings = SiteSettings(
    ...     site="london",
    ...     links=[("paris", "london"), ("london", "oslo")],
    ...     clusters={name: {"bootstrap.servers": f"kafka.{name}:9092"} for name in ("london", "paris", "oslo")},
    ... )
    >>> settings.neighbours, settings.topic("link.oslo")
    (('oslo', 'paris'), 'link.oslo')
    """

    site: str = Field(pattern=f"^{_NAME}$", description="The name of this site: letters, digits, `-` and `_`.")
    links: tuple[tuple[str, str], ...] = Field(
        default=(), description="All links between sites, as pairs; the same in the files of all sites."
    )
    clusters: Mapping[str, Cluster] = Field(
        description="The Kafka connection of this site and of each neighbour, by site name. The settings are those of "
        "librdkafka, such as `bootstrap.servers`; `${NAME}` is an environment variable."
    )
    location: tuple[_Latitude, _Longitude] | None = Field(
        default=None,
        description="Where this site is: latitude and longitude in degrees. `route subscribe --near` needs it.",
    )
    topics: str = Field(
        default="{topic}",
        description="The template for topic names, the same at every site. Sites that share a Kafka need `{site}` in "
        "it, too: `{site}.{topic}`.",
    )
    most_queries: int | None = Field(
        default=None,
        ge=1,
        description="The maximum number of routing queries that this site announces to each neighbour, for itself and "
        "the sites behind it; without aggregation, of its own queries. More are replaced by what they have in common, "
        "and links carry more documents. Subscription ids are then not announced. None: all of them, exactly.",
    )
    aggregate: bool = Field(
        default=True,
        description="Announce to each neighbour only what is not covered. If any site turns it off or lacks the topic "
        "`routes`, every site holds the ids and queries of all sites.",
    )
    projection: bool | None = Field(
        default=None,
        description="Whether other sites may cut documents down to what this site's transformations read. False: its "
        "subscriptions get whole documents. None: true if the topic `registrations` keeps the former versions of "
        "edited transformations, with a `min.compaction.lag.ms` of at least an hour.",
    )
    stale_after_seconds: float | None = Field(
        default=5,
        ge=2,
        allow_inf_nan=False,
        description="After so long without a heartbeat of another site, plus a second for each site between, this site "
        "keeps every document for it. None: it trusts its last table, and subscriptions made during an outage miss "
        "documents.",
    )
    shards: int | None = Field(
        default=None,
        ge=2,
        le=256,
        description="Into how many shards the subscriptions of this site are partitioned. Each needs workers of its "
        "own, `route run --shard N`, which load only its subscriptions. None: every worker loads all.",
    )
    limits: Limits = Field(default_factory=Limits, description="Limits on documents and queries.")
    key_is_id: bool = Field(
        default=False,
        description="Whether the key is the id of a record without the header `document-id`. Turn it on only if no two "
        "documents of a stream share a key. False: the id is made of the record's position.",
    )
    notification_ids: IdRule | None = Field(
        default=None,
        description="Whether a `notification_id` depends on the stream. None: `SARDONYX_NOTIFICATION_IDS`, else "
        "`with_stream`.",
    )
    joins: JoinSettings = Field(
        default_factory=JoinSettings, description="Event time and state limits of joins, which only Spark runs."
    )

    @model_validator(mode="after")
    def _fits_together(self) -> SiteSettings:
        for name in {site for link in self.links for site in link}:
            if not re.fullmatch(_NAME, name):
                raise PydanticCustomError("links", f"links: {name!r} is not a valid site name")
            if name == "here":  # what was read and counted is written down by site, and under this name
                raise PydanticCustomError("links", "links: no site can be called 'here'; give it another name")
        if self.links and self.site not in {site for link in self.links for site in link}:
            raise PydanticCustomError("links", f"links: there is none to or from {self.site}, which is this site")
        missing = [site for site in (self.site, *self.neighbours) if site not in self.clusters]
        if missing:
            raise PydanticCustomError("clusters", f"clusters: there is no Kafka of {missing[0]}")
        if "{topic}" not in self.topics:
            raise PydanticCustomError("topics", f"topics is {self.topics!r}; it must contain {{topic}}")
        own = self.clusters[self.site].get("bootstrap.servers")
        for neighbour in self.neighbours:
            if self.clusters[neighbour].get("bootstrap.servers") == own and "{site}" not in self.topics:
                text = f"topics: {self.site} and {neighbour} share a Kafka, so it must contain {{site}}"
                raise PydanticCustomError("topics", text)
        return self

    @property
    def sites(self) -> Sites:
        """All sites and their links."""
        return Sites([*self.links, (self.site, self.site)])

    @property
    def sorted_links(self) -> tuple[tuple[str, str], ...]:
        """The links in one order, however they are given."""
        return tuple(sorted((min(link), max(link)) for link in set(self.links)))

    def has_links(self, links: Iterable[tuple[str, str]]) -> bool:
        """Whether these `sorted_links` of another site describe the same network."""
        return all(one == other for one, other in set(links) ^ set(self.sorted_links))

    @property
    def neighbours(self) -> tuple[str, ...]:
        """The sites next to this one."""
        return self.sites.neighbours[self.site]

    @property
    def group(self) -> str:
        """The consumer group of this site's workers."""
        return f"sardonyx-{self.site}"

    def stage_group(self, queue: str) -> str:
        """The consumer group that reads the topic `shard.N` or `verdicts`."""
        return f"{self.group}.{queue}"

    def for_broker(self) -> BrokerSettings:
        """The settings of the brokers that hold this site's subscriptions."""
        return BrokerSettings(limits=self.limits, joins=self.joins, notification_ids=self.notification_ids)

    def link_group(self, site: str | None = None) -> str:
        """The group by which a site, by default this one, is known in the Kafka of its neighbours."""
        return f"sardonyx-{site or self.site}-link"

    def group_at(self, site: str | None = None) -> str:
        """The consumer group that this site uses in the Kafka of a site, by default in its own."""
        return self.group if site in (None, self.site) else self.link_group()

    def topic(self, topic: str, site: str | None = None) -> str:
        """What a topic is called in the Kafka of a site, by default of this one."""
        return self.topics.replace("{site}", site or self.site).replace("{topic}", topic)

    def topic_kinds(self) -> dict[str, str]:
        """The topics of this site without the `topics` pattern, with what each is for."""
        links = {f"link.{site}": f"documents forwarded to {site}, which consumes them" for site in self.neighbours}
        if self.shards is None:
            second = {"shard.0": "documents that wait for transformations; without it, forwarding waits for them"}
            return {**TOPICS, **links, **(second if links else {})}
        shards = {f"shard.{shard}": f"documents for shard {shard}" for shard in range(self.shards)}
        return {**TOPICS, **links, **shards, **_SHARDED}

    def own_topics(self) -> dict[str, str]:
        """The topics of this site by what they are called, with what each is for."""
        return {self.topic(kind): about for kind, about in self.topic_kinds().items()}

    def cluster(self, site: str | None = None) -> dict[str, Any]:
        """The settings of librdkafka for the Kafka of a site; raises `SettingsError` for a variable that is not set."""
        site = site or self.site
        cluster = {name: expand(name, value) for name, value in self.clusters[site].items()}
        if site != self.site and oauth.CALLBACK in cluster:
            cluster[oauth.MAY_START_WITHOUT_TOKEN] = True
        return cluster

    def at(self, site: str) -> SiteSettings:
        """Another site, with what this one knows of it: enough to register something there. Raises `SettingsError`."""
        if site not in self.clusters:
            raise SettingsError(
                f"the file of {self.site} does not say how to reach the Kafka of {site}: add it to `clusters`"
            )
        return self.model_copy(update={"site": site})

    @classmethod
    def read(cls, path: str | os.PathLike[str]) -> SiteSettings:
        """The site that a YAML file describes; raises `SettingsError`."""
        value = read_mapping(path)
        try:
            return cls(**value)
        except SettingsError as error:
            raise SettingsError(f"{path}: {error.message}") from None
