"""Works on a Delta Lake table, and then prints its version and batches as JSON.

Usage: delta-table.py URI append BATCH... | compact
"""
import json
import os
import random
import sys
from concurrent.futures import ThreadPoolExecutor

import polars
from deltalake import CommitProperties, DeltaTable, write_deltalake

WRITERS = 6
# 256 KiB of incompressible values.
BATCH_ROWS = 32_768

uri, action, *batches = sys.argv[1:]


def generate_values(batch):
    generator = random.Random(batch)
    return [generator.getrandbits(63) for _ in range(BATCH_ROWS)]


def append(batch):
    frame = polars.DataFrame({"batch": batch, "value": generate_values(batch)})
    # A writer can lose the race for the next version to every other commit.
    properties = CommitProperties(max_commit_retries=200)
    write_deltalake(uri, frame, mode="append", commit_properties=properties)


if action == "append":
    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(append, map(int, batches)))
else:
    table = DeltaTable(uri)
    table.optimize.compact()
    table.create_checkpoint()
    table.vacuum(0, dry_run=False, enforce_retention_duration=False)

table = DeltaTable(uri)
stored = dict(polars.read_parquet(table.file_uris()).group_by("batch").agg("value").iter_rows())
for batch, values in stored.items():
    assert sorted(values) == sorted(generate_values(batch)), f"batch {batch} differs"
print(json.dumps({"version": table.version(), "batches": sorted(stored)}), flush=True)
# Exit without waiting for the libraries' native threads.
os._exit(0)
