/**
 * Detects that the cluster has returned to an earlier state, such as a VM image (invariant P10).
 *
 * A backup skips data whose objects in the cluster have the same names as before. After a rollback,
 * those names can be used again for other data. Backups therefore compare names only within one
 * "timeline": a span without rollbacks, which has a random ID.
 *
 * Each backup stores a new random "marker", first in an object on the OSDs and then on the remote.
 * If that object does not have the remote's marker, it has missed a backup, and a new timeline
 * starts.
 *
 * A delayed upload can replace the remote's marker with an older one. Each marker therefore also
 * has a sequence number, which the remote stores as the name of an empty object. The highest number
 * never decreases, and the object on the OSDs must have that one too.
 */
import type { Catalog } from "../../block/volume/catalog.ts";
import { checkResult } from "../../block/volume/environment.ts";
import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { RECORDS_END } from "../../client/record-catalog.ts";
import { assert } from "../../cluster/base/assert.ts";
import { concatBytes, EMPTY_BYTES, equalBytes, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { omapEntriesOf } from "../../gateway/store/operation.ts";
import type { Repository } from "./repository.ts";
import { numberOf, Series, STATE } from "./series.ts";

/** The omap key of the markers. It sorts after the records, so a catalog object can hold it. */
const KEY = concatBytes(RECORDS_END, utf8("backup timeline"));
const SEQUENCE_KEY = concatBytes(KEY, utf8(" sequence"));
/** Old sequence numbers are deleted in batches of this size. */
const CLEANUP_PERIOD = 32;
/** A marker consists of two IDs: that of the timeline, and that of one backup attempt. */
const ID_SIZE = 8;

/**
 * Stores a new marker in `object` and on the remote, and returns the timeline's ID. Call this after
 * taking a snapshot, and before indexing its objects. Each `object` needs its own `name`.
 */
export async function advanceTimeline(
  object: Pick<Catalog, "operate">,
  repository: Repository,
  name = "timeline",
): Promise<string> {
  const path = repository.directory + name;
  // Keep the sequence numbers below the state's series. A top-level directory would count as a
  // series without a subject, and be deleted.
  const directory = `${Series.named(repository, STATE).directory}${name}/`;
  const remote = await repository.read(path);
  const listed = await repository.store.list(directory);
  const numbers = listed.map((each) => numberOf(each.name)).filter((number) => number > 0);
  const stored = await object.operate([{ type: "getOmapValues", keys: [KEY, SEQUENCE_KEY] }]);
  // A failed read counts as no marker. That starts a new timeline, which is always safe.
  const found = stored.type === "done" ? omapEntriesOf(stored.results.at(-1)) : [];
  const readValue = (key: Uint8Array) =>
    Buffer.from(found.find((each) => equalBytes(each.key, key))?.value ?? EMPTY_BYTES);
  const known = numberOf(readValue(SEQUENCE_KEY).toString()) || 0;
  const highest = numbers.reduce((max, each) => Math.max(max, each), known);
  // The stored value has up to two markers, and either may match.
  const knowsMarker = remote !== undefined && readValue(KEY).includes(Buffer.from(remote));
  // `previous` is undefined if a new timeline starts.
  const previous = knowsMarker && highest === known ? remote : undefined;
  const sequence = highest + 1;
  const id = previous?.subarray(0, ID_SIZE) ?? repository.random.randomBytes(ID_SIZE);
  const marker = concatBytes(id, repository.random.randomBytes(ID_SIZE));
  // The object also keeps the previous marker, in case the upload fails.
  const entries = [
    { key: KEY, value: concatBytes(marker, previous ?? EMPTY_BYTES) },
    { key: SEQUENCE_KEY, value: utf8(`${sequence}`) },
  ];
  checkResult(await object.operate([{ type: "setOmapValues", entries }, ALLOW_WHEN_FULL]));
  await repository.write(directory + sequence, EMPTY_BYTES);
  await repository.write(path, marker);
  if (sequence % CLEANUP_PERIOD === 0) {
    assert(!numbers.includes(sequence), "the highest sequence number must not be deleted");
    await repository.store.remove(numbers.map((each) => directory + each));
  }
  return toHex(id);
}
