/**
 * Preloaded into an OSD, so that the size of its files does not depend on timing. It then reclaims
 * space only on a signal: SIGWINCH applies the journal, and SIGUSR2 also cleans the partitions.
 */
import { KvObjectStore } from "../../../osd/store/kv-object-store.ts";

const { reclaim } = KvObjectStore.prototype;
KvObjectStore.prototype.reclaim = function (options) {
  const urgent = { ...options, isUrgent: () => true, throttle: async () => {} };
  const report = () => process.stdout.write("maintenance done\n");
  process.on("SIGWINCH", () => void this.sweep().then(report));
  process.on("SIGUSR2", () => void reclaim.call(this, urgent).then(report));
  report();
  // The OSD starts no further round until this one ends.
  return new Promise(() => {});
};
