/**
 * large-tree.js DIRECTORY COUNT
 *
 * Backs up a computed source three times with the default schedule, to a directory with 30 ms of latency:
 * in full, unchanged, and after 100 scattered changes. Prints one line of JSON for each.
 */
import { hash } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { type ObjectStore, Repository } from "../../admin/repository/repository.ts";
import { Series } from "../../admin/repository/series.ts";
import type { KeyRange } from "../../admin/repository/tree.ts";
import { BackupWriter } from "../../admin/repository/writer.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { REAL_IO } from "../../test/admin/backup/real-io.ts";

const LATENCY_MS = 30;
const SHARD_ITEMS = 5_000;
const PAGE_ITEMS = 1_000;
const CHANGES = 100;
/** What a real bucket of small objects supplies in a slice of 15 minutes. */
const SLICE_ITEMS = 2_000_000;
const PREFIX = "photos/item-";

export interface RunReport {
  readonly seconds: number;
  readonly listed: number;
  readonly read: number;
  readonly requests: number;
  /** The longest time from the last item of one slice to the first of the next. */
  readonly resumeSeconds: number;
}

const [directory = "", count = 0] = [process.argv[2], Number(process.argv[3])];
const work = { listed: 0, read: 0, requests: 0, resumeSeconds: 0 };
const changed = new Set<number>();
const changedShards = new Set<number>();
const keyOf = (number: number) => PREFIX + `${number}`.padStart(9, "0");
const numberOf = (key: string) => Number(key.slice(PREFIX.length));

async function request<T>(run: () => T): Promise<T> {
  work.requests += 1;
  await delay(LATENCY_MS);
  return run();
}

const etags = new Map<string, string>();
const store: ObjectStore = {
  put: (name, data) =>
    request(() => {
      mkdirSync(dirname(join(directory, name)), { recursive: true });
      writeFileSync(join(directory, name), data);
      return etags.set(name, hash("md5", data)).get(name) as string;
    }),
  get: (name) => request(() => (etags.has(name) ? readFileSync(join(directory, name)) : undefined)),
  list: (path) =>
    request(() => {
      mkdirSync(join(directory, path), { recursive: true });
      return readdirSync(join(directory, path), { withFileTypes: true }).map((entry) => ({
        name: entry.isDirectory() ? `${entry.name}/` : entry.name,
        etag: etags.get(path + entry.name) ?? "",
      }));
    }),
  remove: (names) =>
    request(() => {
      for (const name of names) if (etags.delete(name)) rmSync(join(directory, name));
    }),
};

let pausedAtMs: number | undefined;

function* listItems(from: string) {
  if (pausedAtMs !== undefined)
    work.resumeSeconds = Math.max(work.resumeSeconds, (performance.now() - pausedAtMs) / 1_000);
  pausedAtMs = undefined;
  for (let first = numberOf(from); first < count; first += PAGE_ITEMS) {
    const length = Math.min(PAGE_ITEMS, count - first);
    work.listed += length;
    yield Array.from({ length }, (_, at) => {
      const value = Buffer.from(`${first + at} ${changed.has(first + at)}`);
      const read = async () => {
        work.read += 1;
        return value;
      };
      return { key: keyOf(first + at), value, read };
    });
  }
}

async function readVersion({ from = "", until = keyOf(count) }: KeyRange): Promise<string> {
  const versions: boolean[] = [];
  for (
    let shard = Math.floor(numberOf(from) / SHARD_ITEMS);
    shard * SHARD_ITEMS < numberOf(until);
    shard++
  )
    versions.push(changedShards.has(shard));
  return versions.join();
}

const series = Series.named(new Repository(store, new Uint8Array(32), REAL_IO), "s3://bench");
let id = 0;

async function backUp(day: number): Promise<RunReport> {
  Object.assign(work, { listed: 0, read: 0, requests: 0, resumeSeconds: 0 });
  const startMs = performance.now();
  const writer = new BackupWriter(series, {
    id: ++id,
    base: (await series.readNewest()).newest,
    retention: { intervalMs: DAY_MS, keepMs: 30 * DAY_MS },
    checkLock: async () => {},
  });
  const details = { name: "s3://bench", createdMs: day * DAY_MS, scope: "", header: EMPTY_BYTES };
  for (; ; writer.continueAs(++id)) {
    // A small tree must resume too.
    const endCount = work.listed + Math.min(SLICE_ITEMS, count / 2);
    const isOver = () => {
      if (work.listed > endCount) pausedAtMs = performance.now();
      return pausedAtMs !== undefined;
    };
    const manifest = await writer.writeTree({ ...details, listItems, readVersion }, { isOver });
    await writer.prune(manifest);
    if (manifest.backup.kind === "complete")
      return { seconds: (performance.now() - startMs) / 1_000, ...work };
  }
}

console.log(JSON.stringify(await backUp(1)));
console.log(JSON.stringify(await backUp(2)));
for (let change = 0; change < CHANGES; change++) {
  const number = Math.floor(((change + 0.5) * count) / CHANGES);
  changed.add(number);
  changedShards.add(Math.floor(number / SHARD_ITEMS));
}
console.log(JSON.stringify(await backUp(3)));
