"""Writes a table to a bucket as one file and as partitions, and reads both back."""
import sys

import polars
from polars.testing import assert_frame_equal

root = f"s3://{sys.argv[1]}"
frame = polars.DataFrame({"label": ["a b", "c+d", "é=%"] * 100_000}).with_row_index()
frame.lazy().sink_parquet(f"{root}/single.parquet")
frame.write_parquet(f"{root}/hive/", partition_by="label")

for path in "single.parquet", "hive/**/*.parquet":
    assert_frame_equal(polars.scan_parquet(f"{root}/{path}").sort("index").collect(), frame)
