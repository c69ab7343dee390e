/**
 * Decides between the commit and the collection of a stripe that has a reserved ID instead of an
 * intent (invariant G26). gateway/store/reservations.ts describes reservations.
 */

import {
  type indexClass,
  RESERVATION_EXPIRY_MS,
} from "../../../client/class/bucket-index/index-class.ts";
import { afterEntry } from "../../../client/class/bucket-index/index-keys.ts";
import {
  detailsCodec,
  MAX_PAGE_ITEMS,
  type ObjectData,
  originalStripesId,
} from "../../../client/class/bucket-index/index-values.ts";
import { prefixEnd } from "../../../cluster/base/bytes.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MethodsOf } from "../object-class.ts";
import { deferSegments, type KeyVersions } from "./key-versions.ts";
import { failWith, openEvenIfClosing, type Shard } from "./shard.ts";

/** Fails with CONFLICT if the stripe must not be committed. The gateway then writes a new one. */
export async function checkReservation(
  { context, header }: Shard,
  versions: KeyVersions,
  { data, reservedAtMs }: { readonly data: ObjectData; readonly reservedAtMs: number },
): Promise<void> {
  const isFenced = reservedAtMs <= (header.fencedThroughMs ?? -1);
  // A shard that has been reverted or rebuilt may have lost its fence.
  const isExpired = context.time.earliestMs - reservedAtMs >= RESERVATION_EXPIRY_MS;
  if (isFenced || isExpired) failWith(context, "CONFLICT", "the reservation has expired");
  // A version that replaced itself would queue its own stripe for deletion.
  const stored = versions.current?.isStriped && (await versions.details(versions.current));
  if (stored && firstStripeId(stored.data) === firstStripeId(data)) {
    failWith(context, "CONFLICT", "the stripe is already committed");
  }
}

export const reservationMethods = {
  async abandonReserved(context, { reservedAtMs, candidates, from, ...target }) {
    const omap = openEvenIfClosing(context, target);
    const { shard } = omap;
    const raisesFence = reservedAtMs > (shard.header.fencedThroughMs ?? -1);
    if (raisesFence) {
      shard.header.fencedThroughMs = reservedAtMs;
      // The target shard of a split copied the old header, so abort the split.
      shard.endSplit();
    }
    const prefix = omap.omapKey("d");
    const range = { from: from ?? prefix, until: prefixEnd(prefix), limit: MAX_PAGE_ITEMS };
    const { entries, isComplete } = await context.getRange(range);
    const referenced = new Set(
      entries.map(({ value }) => firstStripeId(decode(detailsCodec, value).data)),
    );
    const remaining = candidates.filter(({ stripes }) => !referenced.has(stripes));
    const last = entries.at(-1);
    const cursor = isComplete || last === undefined ? undefined : afterEntry(last.key);
    if (cursor === undefined) deferSegments(omap, remaining);
    if (raisesFence || remaining.length > 0) shard.save();
    return { candidates: cursor === undefined ? [] : remaining, from: cursor };
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/**
 * A reserved stripe is always the only stripe of its version. It still counts as referenced after a
 * transition, which has already queued its deletion.
 */
export function firstStripeId(data: ObjectData): string | undefined {
  const first = data.type === "striped" ? data.segments[0] : undefined;
  return first && originalStripesId(first.stripes);
}
