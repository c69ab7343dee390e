/** Delta Lake and Polars, which store tables as Parquet files. */
import { join } from "node:path";
import { describe, expect, test, vi } from "vitest";
import { condaToolPath, interopTool } from "../../harness/interop.ts";
import { ApplicationCluster, BUCKET } from "./application-cluster.ts";
import { ERASURE, OsdKiller } from "./osd-killer.ts";

vi.setConfig({ testTimeout: 600_000 });

const PYTHON = condaToolPath("python3.12");
const DELTA_TABLE = [PYTHON, join(import.meta.dirname, "delta-table.py"), `s3://${BUCKET}/delta`];
const DATA_FILE_PREFIX = "delta/part-";
const BATCHES = Array.from({ length: 25 }, (_, batch) => batch);

const withPythonPackage = (name: string) =>
  interopTool({
    command: join(PYTHON, "../../lib/python3.12/site-packages", name),
    condaPackage: name,
  });

withPythonPackage("polars")("Polars", () => {
  const site = ApplicationCluster.use();

  test("writes and scans Parquet partitions whose keys contain percent signs", async () => {
    await site.run([PYTHON, join(import.meta.dirname, "polars-scenario.py"), BUCKET]);

    const partitions = (await site.listKeys("hive/")).map((key) => key.split("/")[1]);
    expect(partitions).toEqual(["label=%C3%A9%3D%25", "label=a%20b", "label=c+d"]);
  });
});

withPythonPackage("deltalake")("Delta Lake", () => {
  describe("on a replicated pool", () => {
    const site = ApplicationCluster.use();

    test("commits each concurrent append exactly once", async () => {
      await site.run([...DELTA_TABLE, "append", "0"]);
      await appendConcurrently(site, site.access.endpoint);
      await compact(site);
    });
  });

  describe("on an erasure-coded pool", () => {
    const site = ApplicationCluster.use(ERASURE);

    test("commits each concurrent append exactly once while an OSD is killed", async () => {
      const killer = await OsdKiller.start(
        site.cluster,
        Number(new URL(site.access.endpoint).port),
      );
      await site.run([...DELTA_TABLE, "append", "0"]);
      const [key = ""] = await site.listKeys(DATA_FILE_PREFIX);
      await killer.killDuring(() => appendConcurrently(site, `http://127.0.0.1:${killer.port}`), {
        key,
        afterBytes: 3 * 2 ** 20,
      });
      await killer.expectDegraded(await compact(site));
    });
  });
});

/** The writers race to create the next log entry, and only If-None-Match keeps them apart. */
async function appendConcurrently(site: ApplicationCluster, endpoint: string): Promise<void> {
  const added = BATCHES.slice(1).map(String);
  const output = await site.run([...DELTA_TABLE, "append", ...added], {
    AWS_ENDPOINT_URL: endpoint,
  });
  expect(JSON.parse(output)).toEqual({ version: added.length, batches: BATCHES });
  expect(await site.listKeys(DATA_FILE_PREFIX)).toHaveLength(BATCHES.length);
}

/** Compacts and vacuums the table, and returns the key of its only remaining data file. */
async function compact(site: ApplicationCluster): Promise<string> {
  expect(JSON.parse(await site.run([...DELTA_TABLE, "compact"])).batches).toEqual(BATCHES);
  const [key = "", ...others] = await site.listKeys(DATA_FILE_PREFIX);
  expect(others).toEqual([]);
  return key;
}
