/**
 * Omap objects whose parent records that they exist, such as catalogs. Operations on them start with
 * guards, so that a read cannot mistake a lost object for an empty one, and a write cannot recreate it.
 */
import { MAX_OMAP_ENTRIES, type ObjectStep, type OmapEntry } from "../cluster/message/osd-op.ts";
import { ALLOW_WHEN_FULL } from "./class/space.ts";
import type { OperationResult } from "./pg-queue.ts";

/** The xattr of an object whose restore is incomplete. */
export const RESTORING = { name: "restoring", value: Uint8Array.of(1) };
const RESTORE_BATCH_BYTES = 256 << 10;

export const REQUIRE_OBJECT: readonly ObjectStep[] = [
  { type: "assertExists" },
  { type: "compareAttribute", name: RESTORING.name, value: undefined },
];

/** Whether an operation that starts with REQUIRE_OBJECT failed because of those guards. */
export function isMissing(result: OperationResult): boolean {
  if (result.type === "done") return false;
  const { code, step } = result.failure;
  return code === "NOT_FOUND" || (code === "MISMATCH" && step < REQUIRE_OBJECT.length);
}

/**
 * Recreates a missing object. It counts as missing until it has all its entries, so an interrupted
 * restore can be repeated. Returns the last result, which is a failure if the object is intact.
 */
export async function restoreObject(
  operate: (steps: readonly ObjectStep[]) => Promise<OperationResult>,
  entries: readonly OmapEntry[],
): Promise<OperationResult> {
  const attributes = new Map([[RESTORING.name, RESTORING.value]]);
  let result = await operate([
    { type: "assertAbsent" },
    { type: "setAttributes", attributes },
    ALLOW_WHEN_FULL,
  ]);
  if (result.type === "failed" && result.failure.code !== "EXISTS") return result;
  const finish: ObjectStep = { type: "removeAttributes", names: [RESTORING.name] };
  for (const step of [...batchEntries(entries), finish]) {
    result = await operate([{ type: "compareAttribute", ...RESTORING }, step, ALLOW_WHEN_FULL]);
    if (result.type === "failed") break;
  }
  return result;
}

function* batchEntries(all: readonly OmapEntry[]): Generator<ObjectStep> {
  let entries: OmapEntry[] = [];
  let size = 0;
  for (const entry of all) {
    entries.push(entry);
    size += entry.key.byteLength + entry.value.byteLength;
    if (size < RESTORE_BATCH_BYTES && entries.length < MAX_OMAP_ENTRIES) continue;
    yield { type: "setOmapValues", entries };
    [entries, size] = [[], 0];
  }
  yield { type: "setOmapValues", entries };
}
