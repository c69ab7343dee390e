/**
 * The bucket notifications that await delivery. Each event is an omap entry of its key, and is
 * written in the transaction of the mutation that it describes (invariant G17).
 */

import type { indexClass, KeyMutation } from "../../../client/class/bucket-index/index-class.ts";
import { objectKeyOf, sequenceSuffix } from "../../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  MAX_PAGE_ITEMS,
  type NewEvent,
  storedEvent,
} from "../../../client/class/bucket-index/index-values.ts";
import { prefixEnd, utf8 } from "../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import type { MethodsOf } from "../object-class.ts";
import { type KeyOmap, openEvenIfClosing, openShard, readPage } from "./shard.ts";

/** Records the event of a mutation, if it has one. `version` is the version that was affected. */
export function recordEvent(
  omap: KeyOmap,
  mutation: KeyMutation & { readonly event?: NewEvent | undefined },
  version: IndexedVersion,
): void {
  const { event, versioning } = mutation;
  if (event === undefined) return;
  const { shard } = omap;
  const { size, etag } = version.summary;
  // Receivers remember sequence numbers that a restored shard has forgotten (invariant P10).
  const sequence = shard.nextSequence(true);
  const value = encode(storedEvent, {
    event,
    sequence,
    timeMs: shard.timestampOf(mutation),
    size,
    etag,
    version: versioning === "off" ? undefined : version,
    versionId: version.id,
  });
  shard.setOmapValue(
    omap.omapKey("n", webhookSuffix(event.webhook.id), sequenceSuffix(sequence)),
    value,
    0,
  );
}

export const eventMethods = {
  async listEvents(context, { bucket, ...range }) {
    const { entries, cursor } = await readPage(openShard(context, bucket), "n", range);
    const events = entries.map(({ key, value }) => {
      const { event, timeMs } = decode(storedEvent, value);
      return { key: objectKeyOf(key), webhook: event.webhook, timeMs };
    });
    return { events, cursor };
  },

  async readEvents(context, { webhook, limit, ...target }) {
    const from = openEvenIfClosing(context, target).omapKey("n", webhookSuffix(webhook));
    const range = { from, until: prefixEnd(from), limit: Math.min(limit, MAX_PAGE_ITEMS) };
    const { entries, isComplete } = await context.getRange(range);
    return { events: entries.map(({ value }) => decode(storedEvent, value)), isComplete };
  },

  async removeEvents(context, { webhook, sequences, ...target }) {
    const omap = openEvenIfClosing(context, target);
    const keys = [...new Set(sequences)].map((sequence) =>
      omap.omapKey("n", webhookSuffix(webhook), sequenceSuffix(sequence)),
    );
    const found = await context.getOmapValues(keys);
    for (const [index, key] of keys.entries()) {
      const value = found[index];
      // Another gateway may have delivered and removed the event too.
      if (value !== undefined) omap.shard.removeOmapKey(key, value.byteLength);
    }
    omap.shard.save();
    return {};
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/** The terminator keeps one ID from being a prefix of another. */
function webhookSuffix(id: string): Uint8Array {
  return utf8(`${id}\0`);
}
