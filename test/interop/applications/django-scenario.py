"""Saves two files under one name, deletes the second, and prints a signed URL of the first."""
import os
import sys

from django.conf import settings
from django.core.files.base import ContentFile

bucket, name = sys.argv[1:]
settings.configure(
    AWS_STORAGE_BUCKET_NAME=bucket,
    AWS_S3_ENDPOINT_URL=os.environ["AWS_ENDPOINT_URL"],
    AWS_S3_FILE_OVERWRITE=False,
)

from storages.backends.s3boto3 import S3Boto3Storage

storage = S3Boto3Storage()
first = storage.save(name, ContentFile(b"first"))
second = storage.save(name, ContentFile(b"second"))
_, files = storage.listdir(os.path.dirname(name))
assert sorted(files) == sorted(map(os.path.basename, [first, second])), files

storage.delete(second)
assert not storage.exists(second)
print(storage.url(first, {"ResponseContentDisposition": 'attachment; filename="a b.txt"'}))
