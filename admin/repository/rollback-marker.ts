/**
 * Detects that the cluster has returned to an earlier state, such as a VM image (invariant A10).
 *
 * The names of data objects identify their contents only within one timeline. Each backup stores a
 * random marker in an object on the OSDs and then on the remote. An object that does not know the
 * remote's marker has missed a backup, and starts a new timeline.
 */
import { randomBytes } from "node:crypto";
import type { Catalog } from "../../block/volume/catalog.ts";
import { checkResult } from "../../block/volume/environment.ts";
import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { RECORDS_END } from "../../client/record-catalog.ts";
import { concatBytes, EMPTY_BYTES, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { omapEntriesOf } from "../../gateway/store/operation.ts";
import type { Repository } from "./repository.ts";

const KEY = concatBytes(RECORDS_END, utf8("backup timeline"));
/** A marker consists of two IDs: that of the timeline, and that of one backup attempt. */
const ID_SIZE = 8;

/** Returns the timeline's ID. Call this after taking a snapshot, and before indexing its objects. */
export async function advanceTimeline(
  object: Pick<Catalog, "operate">,
  repository: Repository,
  name = "timeline",
): Promise<string> {
  const path = repository.directory + name;
  const remote = await repository.read(path);
  let previous: Uint8Array | undefined;
  const stored = await object.operate([{ type: "getOmapValues", keys: [KEY] }]);
  for (const { value } of stored.type === "done" ? omapEntriesOf(stored.results.at(-1)) : [])
    if (remote !== undefined && Buffer.from(value).includes(Buffer.from(remote))) previous = remote;
  const id = previous?.subarray(0, ID_SIZE) ?? randomBytes(ID_SIZE);
  const marker = concatBytes(id, randomBytes(ID_SIZE));
  // The object also keeps the previous marker, in case the upload fails.
  const entries = [{ key: KEY, value: concatBytes(marker, previous ?? EMPTY_BYTES) }];
  checkResult(await object.operate([{ type: "setOmapValues", entries }, ALLOW_WHEN_FULL]));
  await repository.write(path, marker);
  return toHex(id);
}
