"""Stores, reads and deletes images with Glance's default store, as glance-api does.

Usage: glance-round-trip.py IMAGE_FILE --config-file FILE...
"""
import hashlib
import io
import sys
import uuid

import glance_store
from glance_store import multi_backend
from oslo_config import cfg

conf = cfg.CONF
conf.register_opt(cfg.DictOpt("enabled_backends"))
conf(sys.argv[2:])
multi_backend.register_store_opts(conf)
multi_backend.create_multi_stores(conf)
backend = conf.glance_store.default_backend

with open(sys.argv[1], "rb") as file:
    large = file.read()

# A declared size of 0 means that the size is unknown, as in a chunked upload to glance-api.
for image, declared_size in [(large[:1000], 1000), (large, len(large)), (large, 0)]:
    uri, size, _, digest, _ = multi_backend.add_with_multihash(
        conf, str(uuid.uuid4()), io.BytesIO(image), declared_size, backend, "sha256"
    )
    assert (size, digest) == (len(image), hashlib.sha256(image).hexdigest())
    assert multi_backend.get_size_from_uri_and_backend(uri, backend) == size
    chunks, _ = multi_backend.get(uri, backend)
    assert b"".join(chunks) == image
    multi_backend.delete(uri, backend)
    try:
        multi_backend.get(uri, backend)
    except glance_store.NotFound:
        print("stored, read and deleted", size)
