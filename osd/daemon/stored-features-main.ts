/**
 * The child process of stored-features.ts. Prints the epoch and the features of the map in the
 * metadata database that its argument names. The database is a disposable copy.
 */
import { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { openLevelStore } from "../../cluster/kv/level-store.ts";
import { keepEffectiveUser } from "../../cluster/kv/path-owner.ts";
import { callerRange, stripCallerPrefix } from "../store/meta-keys.ts";
import { loadMap } from "./map-store.ts";

keepEffectiveUser();
const database = await openLevelStore({ directory: process.argv[2] ?? "" });
// Only the records' checksums are verified. The OSD checks for lost batches when it starts.
const meta = new ChecksummedStore(database, { name: "the metadata", remedy: "" }, 0);
const { map } = await loadMap({
  async *scanRecords(range) {
    for await (const [key, value] of meta.iterateLenient(callerRange(range)))
      yield [stripCallerPrefix(key), value];
  },
});
await database.close();
process.stdout.write(
  JSON.stringify({ epoch: map?.epoch ?? 0, features: [...(map?.features ?? [])] }),
);
