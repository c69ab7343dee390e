"""Uploads a data file, and commits it by creating a log entry, as table formats do.

The bug: a 412 is taken to mean that another writer won, so the data file is deleted. The 412 may
instead answer the SDK's retry of a commit that succeeded.
"""

import sys
import uuid

import boto3
from botocore.exceptions import ClientError

BUCKET = "data"
COMMIT = "log/1"
ATTEMPTS = 3
IS_CORRECTED = "--corrected" in sys.argv

s3 = boto3.client("s3")


def create_commit(data_key):
    """Returns False if the log entry already exists."""
    for _ in range(ATTEMPTS):
        try:
            s3.put_object(Bucket=BUCKET, Key=COMMIT, Body=data_key, IfNoneMatch="*")
            return True
        except ClientError as error:
            code = error.response["Error"]["Code"]
            if code == "PreconditionFailed":
                return False
            if code != "ConditionalRequestConflict":
                raise
    sys.exit("too many conflicts")


def is_own_commit(data_key):
    return s3.get_object(Bucket=BUCKET, Key=COMMIT)["Body"].read().decode() == data_key


def main():
    data_key = f"rows/{uuid.uuid4()}"
    s3.put_object(Bucket=BUCKET, Key=data_key, Body="rows")
    if create_commit(data_key):
        return
    if IS_CORRECTED and is_own_commit(data_key):
        return
    s3.delete_object(Bucket=BUCKET, Key=data_key)
    sys.exit("another writer committed first")


main()
