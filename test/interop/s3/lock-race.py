"""Runs the race of test/gateway/lock-race.ts with boto3, and prints the wins as JSON."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

race = json.loads(sys.argv[1])
session = boto3.Session(race["accessKey"], race["secretKey"], region_name=race["region"])


def add_condition(params, **_):
    """Debian 12's boto3 predates the IfNoneMatch parameter."""
    params["headers"]["If-None-Match"] = "*"


def connect():
    # The other modes have a retry quota, which a client that keeps losing exhausts.
    config = Config(retries={"mode": "legacy", "total_max_attempts": race["maxAttempts"]})
    s3 = session.client("s3", endpoint_url=race["endpoint"], config=config)
    s3.meta.events.register("before-call.s3.PutObject", add_condition)
    return s3


def acquire(s3, key):
    try:
        response = s3.put_object(Bucket=race["bucket"], Key=key, Body=race["body"].encode())
    except ClientError as error:
        if error.response["Error"]["Code"] == "PreconditionFailed":
            return None
        raise
    attempts = response["ResponseMetadata"]["RetryAttempts"] + 1
    return {"key": key, "versionId": response["VersionId"], "attempts": attempts}


writers = [connect() for _ in range(race["writers"])]
wins = []
# The backoff between attempts would take most of the time.
with patch("time.sleep"), ThreadPoolExecutor(len(writers)) as pool:
    for key in race["keys"]:
        wins += filter(None, pool.map(acquire, writers, [key] * len(writers)))
print(json.dumps(wins))
