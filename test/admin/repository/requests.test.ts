/** Counts the requests on which "Requests to the remote" in docs/reference/benchmarks.md is based. */
import { expect, test } from "vitest";
import { LockingStore } from "../../../admin/repository/locks.ts";
import { prepareLocks } from "../../../admin/repository/probe.ts";
import { PAGE_CHUNKS, PAGE_SIZE } from "../../../admin/repository/series.ts";
import { BackupWriter } from "../../../admin/repository/writer.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { LockedRemote, seriesIn } from "../backup/locked-remote.ts";
import { REAL_IO } from "../backup/real-io.ts";

const RETENTION = { intervalMs: DAY_MS, keepMs: 30 * DAY_MS };
/** By this day, both backups and locks expire at their steady rate. */
const FIRST_COUNTED_DAY = 71;

/** The chunk at position N changes on day N. */
function createSource(day: number) {
  const chunks = Array.from({ length: PAGE_CHUNKS }, (_, position) => {
    const origin = `${position} ${position <= day}`;
    return { position, origin, read: async () => utf8(origin) };
  });
  const details = { name: "disk", createdMs: day * DAY_MS, kind: "complete" } as const;
  return { ...details, size: PAGE_SIZE, listChunks: async () => chunks };
}

test("a month of the default schedule, for a page of which one chunk changes daily", async () => {
  const remote = new LockedRemote();
  await prepareLocks(remote.open(), REAL_IO, () => {});
  const counts: Record<string, number> = {};
  for (let day = 1; day < FIRST_COUNTED_DAY + 30; day++) {
    const locks = new LockingStore(remote.open(), RETENTION.keepMs);
    const series = seriesIn(locks);
    const count = (phase: string) => {
      for (const line of remote.requests.splice(0).map(decodeURIComponent)) {
        const isForPage = line.includes(series.pathOf(0)) || line.startsWith("POST");
        const kind = `${phase} ${line.includes("prefix=") ? "LIST" : line.split(" ")[0]}`;
        if (isForPage && day >= FIRST_COUNTED_DAY) counts[kind] = (counts[kind] ?? 0) + 1;
      }
    };
    const writer = new BackupWriter(series, {
      id: day,
      base: (await series.readNewest()).newest,
      retention: RETENTION,
      scrubCycle: 90,
      checkLock: async () => {},
    });
    const manifest = await writer.write(createSource(day));
    count("backup");
    await locks.lockBackup(series, manifest);
    count("locks");
    await writer.prune(manifest);
    count("pruning");
    remote.clock.advance(DAY_MS);
  }
  expect(counts).toMatchInlineSnapshot(`
    {
      "backup GET": 370,
      "backup LIST": 60,
      "backup PUT": 60,
      "locks GET": 60,
      "locks LIST": 120,
      "locks POST": 30,
      "locks PUT": 1047,
      "pruning GET": 30,
      "pruning LIST": 120,
      "pruning POST": 60,
    }
  `);
});
