/** A PG is compared a stretch at a time, because clients' writes to it wait for that: so it is short. */
import { successorOf } from "../../../cluster/base/bytes.ts";
import type { ObjectRange, ObjectStore, Position } from "../../store/object-store.ts";

const OBJECTS = 32;
/** If the data of its objects is read. */
export const STRETCH_BYTES = 4 << 20;

/** Behind the next few objects that are here; undefined if no more than those are left of the range. */
export async function stretchEnd(
  store: Pick<ObjectStore, "list">,
  range: Omit<ObjectRange, "limit">,
  bytesMax: number,
): Promise<Position | undefined> {
  const next = await store.list({ ...range, limit: OBJECTS });
  let bytes = 0;
  for (const [index, { position, size }] of next.entries()) {
    bytes += size;
    if (index === OBJECTS - 1 || bytes >= bytesMax) return successorOf(position);
  }
  return undefined;
}
