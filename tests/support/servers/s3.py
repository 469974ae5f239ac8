"""An S3 server on loopback (moto), and the settings with which Spark's `s3a://` reaches only that."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import boto3
import pyspark
from moto.server import ThreadedMotoServer

from tests.support.maven import jars

BUCKET, REGION, KEY = "lake", "us-east-1", "dummy"


@contextmanager
def running() -> Iterator[tuple[Any, dict[str, str]]]:
    """An empty bucket of boto3, and Spark's settings. The keys are static, so no credential chain runs."""
    (hadoop,) = Path(pyspark.__file__).parent.glob("jars/hadoop-client-api-*.jar")
    version = hadoop.stem.rpartition("-")[2]
    connector = jars(f"hadoop-aws-{version}", ("org.apache.hadoop", "hadoop-aws", version))
    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    try:
        endpoint = f"http://127.0.0.1:{server.get_host_and_port()[1]}"
        s3a = {
            "endpoint": endpoint,
            "endpoint.region": REGION,
            "path.style.access": "true",
            "connection.ssl.enabled": "false",
            "aws.credentials.provider": "org.apache.hadoop.fs.s3a.SimpleAWSCredentialsProvider",
            "access.key": KEY,
            "secret.key": KEY,
        }
        settings = {f"spark.hadoop.fs.s3a.{name}": value for name, value in s3a.items()}
        settings |= {f"spark.{side}.extraClassPath": f"{connector}/*" for side in ("driver", "executor")}
        s3 = boto3.Session(KEY, KEY, region_name=REGION).resource("s3", endpoint_url=endpoint)
        with closing(s3.meta.client):
            yield s3.create_bucket(Bucket=BUCKET), settings
    finally:
        server.stop()
