"""The parts of the soak. Run as a script, it prints their targets, which `make soak` and the weekly workflow run.

It needs only the standard library, so that the parts can be listed before anything is installed.
"""

_ON_SPARK = "tests/simulation/test_spark.py::"

PARTS = {
    "core": ["", "tests/relational/joins/"],
    "properties": ["tests/property/"],
    "joins": ["tests/property/test_join"],
    "join-buckets": ["tests/property/test_join_bucket"],
    "join-busy-keys": ["tests/property/test_join_busy_chains.py", "tests/property/test_join_hot_keys.py"],
    "sql": ["tests/relational/"],
    "spark": ["tests/spark/", "tests/releases/test_manual_commands.py::test_command_on_spark"],
    "spark-manual": ["tests/releases/test_manual.py::test_examples_on_spark"],
    "spark-example": ["tests/spark/test_stream_example.py"],
    "spark-kills": ["tests/spark/streams/test_exactly_once.py"],
    # A lost shuffle file makes Spark drop its local executor, which ends the shared JVM ten minutes later.
    "spark-lost-stage": ["tests/spark/publishing/test_repeated_stage.py"],
    "spark-newest": ["tests/spark/test_versions.py"],
    "wheel": ["tests/spark/test_submit.py", "tests/extras/"],
    "service": ["tests/service/", "tests/console/"],
    "service-kills": [
        "tests/service/operations/test_crashes.py",
        "tests/service/standby/",
        "tests/service/deadlines/test_kills",
    ],
    "service-memory": ["tests/service/operations/test_soak.py"],
    "brokers": ["tests/service/messaging/"],
    "broker-kills": ["tests/service/messaging/test_kills.py"],
    "routing": ["tests/routing/", "tests/routing/kafka/test_shard_index.py"],
    "sites": ["tests/routing/kafka/"],
    "sites-spark": ["tests/routing/spark/", "tests/routing/kafka/test_hub.py"],
    "sites-releases": ["tests/routing/kafka/test_beside_release", "tests/routing/test_restructuring_beside_release"],
    "ledger": ["tests/routing/test_ledger.py"],
    "prefilter": ["tests/routing/spark/test_prefilter"],
    "growing": ["tests/routing/spark/test_growing"],
    "growing-kills": ["tests/routing/spark/test_growing.py::test_kills"],
    "simulation": ["tests/simulation/"],
    "simulation-service": ["tests/simulation/test_service.py"],
    "simulation-driver": [f"{_ON_SPARK}test_on_the_driver"],
    "simulation-executors": [f"{_ON_SPARK}test_on_the_executors"],
    "simulation-prefilter": [f"{_ON_SPARK}test_through_the_prefilter"],
    "simulation-grown": [f"{_ON_SPARK}test_for_the_service"],
    "simulation-site": [f"{_ON_SPARK}test_on_a_site"],
    "simulation-kafka": [f"{_ON_SPARK}test_the_service_reads_kafka"],
    "simulation-matching-jobs": [
        f"{_ON_SPARK}test_a_job_matches_kafka_records",
        f"{_ON_SPARK}test_a_job_matches_named_columns",
    ],
    "simulation-publishing-jobs": [
        f"{_ON_SPARK}test_a_job_publishes_kafka_records",
        f"{_ON_SPARK}test_a_job_publishes_named_columns",
    ],
}
"""Prefixes of test ids. The longest matching prefix decides, so `core` has the tests that no other part names."""

OWN_RECIPES = ("volume", "parser", "rust")
"""The parts that run no tests marked `soak`. The `Makefile` has a recipe for each."""

if __name__ == "__main__":
    print(*(f"soak-{part}" for part in (*PARTS, *OWN_RECIPES)), sep="\n")
