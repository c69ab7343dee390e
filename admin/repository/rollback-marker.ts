/**
 * Detects that the cluster has returned to an earlier state, such as a VM image (invariant P10).
 *
 * The names of data objects identify their contents only within one timeline. Each backup stores a
 * random marker in an object on the OSDs and then on the remote. An object that does not know the
 * remote's marker has missed a backup, and starts a new timeline.
 *
 * A delayed upload can replace the remote's marker with an older one. Each marker therefore also has
 * a sequence number, which the remote stores as the name of an empty object. The highest never decreases.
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

const KEY = concatBytes(RECORDS_END, utf8("backup timeline"));
const SEQUENCE_KEY = concatBytes(KEY, utf8(" sequence"));
/** Old sequence numbers are deleted in batches of this size. */
const CLEANUP_PERIOD = 32;
/** A marker consists of two IDs: that of the timeline, and that of one backup attempt. */
const ID_SIZE = 8;

/** Returns the timeline's ID. Call this after taking a snapshot, and before indexing its objects. */
export async function advanceTimeline(
  object: Pick<Catalog, "operate">,
  repository: Repository,
  name = "timeline",
): Promise<string> {
  const path = repository.directory + name;
  // A top-level directory would count as a series, and be retired.
  const directory = `${Series.named(repository, STATE).directory}${name}/`;
  const remote = await repository.read(path);
  const listed = await repository.store.list(directory);
  const numbers = listed.map((each) => numberOf(each.name)).filter((number) => number > 0);
  const stored = await object.operate([{ type: "getOmapValues", keys: [KEY, SEQUENCE_KEY] }]);
  const found = stored.type === "done" ? omapEntriesOf(stored.results.at(-1)) : [];
  const readValue = (key: Uint8Array) =>
    Buffer.from(found.find((each) => equalBytes(each.key, key))?.value ?? EMPTY_BYTES);
  const known = numberOf(readValue(SEQUENCE_KEY).toString()) || 0;
  const highest = numbers.reduce((max, each) => Math.max(max, each), known);
  const knowsMarker = remote !== undefined && readValue(KEY).includes(Buffer.from(remote));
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
