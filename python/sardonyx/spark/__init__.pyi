# The public names. `__init__.py` reads this file, and imports each name on first use.

from .column.fields import FieldReader as FieldReader
from .column.fields import field_reader as field_reader
from .column.functions import Matcher as Matcher
from .column.functions import dead_letter_rows as dead_letter_rows
from .column.functions import match_counts as match_counts
from .column.functions import matcher as matcher
from .column.functions import notification_rows as notification_rows
from .column.population import Population as Population
from .column.population import prepare as prepare
from .drafts.columns import infer_fields as infer_fields
from .joins.batch import join as join
from .pipeline.runner import run_pipeline as run_pipeline
from .publishing.each_batch import publish_each_batch as publish_each_batch
from .reading import read as read
from .session import local_session as local_session
from .settings import PipelineSettings as PipelineSettings
from .settings import SinkSettings as SinkSettings
from .settings import SourceSettings as SourceSettings
from .sinks.kafka import KafkaWriter as KafkaWriter
from .sinks.results import read_results as read_results
from .sources.records import record_rows as record_rows
from .sources.skipped.own_readers import skipped_files as skipped_files
from .streams.each_batch import match_each_batch as match_each_batch
from .streams.reports import BatchReport as BatchReport
