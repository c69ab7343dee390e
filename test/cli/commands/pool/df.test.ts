import { expect, test } from "vitest";
import { spaceLines } from "../../../../cli/commands/pool/df.ts";

const MIB = 2 ** 20;
const REPORT = {
  totalBytes: 102_400 * MIB,
  usedBytes: 25_600 * MIB,
  storedBytes: 200 * MIB,
  rawUsedBytes: 1_800 * MIB,
  pendingGcBytes: 300 * MIB,
  pendingCompactionBytes: 236 * MIB,
  pools: [],
};

test("shows stored, raw and pending space within 80 columns", () => {
  expect(spaceLines(REPORT, { widthMax: 80 }).join("")).toMatchInlineSnapshot(`
    "capacity              100 GiB  25.0% used by all files, 75 GiB available
    stored                200 MiB  live data, before replication
    raw used              1.8 GiB  all replicas, journals and deleted data
    pending reclamation
      garbage collection  300 MiB  deleted S3 data, before replication
      compaction          236 MiB  deleted data on the OSDs, estimated
    "
  `);
});

test("does not show an unreadable index as having no garbage", () => {
  const text = spaceLines({ ...REPORT, pendingGcBytes: undefined }).join("");
  expect(text).toMatch(/garbage collection +unknown/);
});
