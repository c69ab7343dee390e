/**
 * Preloaded into the damaged OSD, whose store is too small to need maintenance. SIGWINCH runs the
 * deferred deletes and writes the memtables to tables. SIGUSR2 also compacts every database.
 * Partitions are tiny, so that most extents are in sealed ones. Scans and changes of missing sets
 * are traced, because their order explains a wrong listing (invariant O17).
 */
import { setFlagsFromString } from "node:v8";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { END_KEY, LevelStore } from "../../../cluster/kv/level-store.ts";
import { formatVersion } from "../../../cluster/message/object-version.ts";
import { MissingSet } from "../../../osd/pg/state/missing-set.ts";
import { DiskSpace } from "../../../osd/store/disk-space.ts";
import { KvObjectStore } from "../../../osd/store/kv-object-store.ts";

/** Returns a set that collects the instances on which a method is called. */
function collectInstances<T extends object>(prototype: T, method: keyof T): ReadonlySet<T> {
  const instances = new Set<T>();
  const original = prototype[method] as (...parameters: unknown[]) => unknown;
  Reflect.set(prototype, method, function (this: T, ...parameters: unknown[]) {
    instances.add(this);
    return original.apply(this, parameters);
  });
  return instances;
}

// The process lives for seconds, which is too short to repay the optimizing compiler.
setFlagsFromString("--no-opt");

DiskSpace.prototype.choosePartitionBytes = async () => 512 << 10;

function trace(event: string): void {
  process.stdout.write(`${new Date().toISOString()} trace: ${event}\n`);
}

const { set, addEntry, delete: remove } = MissingSet.prototype;
MissingSet.prototype.set = function (missing) {
  trace(`${missing.object} is missing, needs ${formatVersion(missing.need)}`);
  set.call(this, missing);
};
MissingSet.prototype.addEntry = function (entry) {
  trace(`${entry.object} missed the write ${formatVersion(entry.version)}`);
  addEntry.call(this, entry);
};
MissingSet.prototype.delete = function (object) {
  if (this.has(object)) trace(`${object} is no longer missing`);
  return remove.call(this, object);
};

const { list } = KvObjectStore.prototype;
let scanCount = 0;
KvObjectStore.prototype.list = async function (range) {
  const scan = `scan ${++scanCount}`;
  trace(`${scan} starts, with limit ${range.limit}`);
  const found = await list.call(this, range);
  const heads = found.map(({ key, version }) => `${key.name} ${formatVersion(version)}`);
  trace(`${scan} found ${heads.join(", ")}`);
  return found;
};

const stores = collectInstances(KvObjectStore.prototype, "commit");
const databases = collectInstances(LevelStore.prototype, "batch");

async function maintain(shouldCompact: boolean): Promise<void> {
  // The OSD notices a failure by itself, as it would after a background compaction.
  await Promise.allSettled([...stores].map((store) => store.sweep()));
  await Promise.allSettled(
    [...databases].map((each) =>
      shouldCompact ? each.compact(EMPTY_BYTES, END_KEY, []) : each.flush(),
    ),
  );
  process.stdout.write("maintenance done\n");
}

process.on("SIGWINCH", () => void maintain(false));
process.on("SIGUSR2", () => void maintain(true));
