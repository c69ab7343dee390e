/**
 * Preloaded into the damaged OSD, whose store is too small to need maintenance. SIGWINCH runs the
 * deferred deletes and writes the memtables to tables. SIGUSR2 also compacts every database.
 * Partitions are tiny, so that most extents are in sealed ones.
 */
import { setFlagsFromString } from "node:v8";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { END_KEY, LevelStore } from "../../../cluster/kv/level-store.ts";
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
