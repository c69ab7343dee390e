/**
 * The bucket notifications that await delivery. Each event is a row (omap entry) of its key, and is
 * written in the transaction of the mutation that it describes (invariant G17).
 */

import type { indexClass, KeyMutation } from "../../../client/class/bucket-index/index-class.ts";
import {
  keyOfRow,
  positionOfKey,
  sequenceSuffix,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  MAX_PAGE_ITEMS,
  type NewEvent,
  storedEvent,
} from "../../../client/class/bucket-index/index-rows.ts";
import { prefixEnd, utf8 } from "../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { MethodContext, MethodsOf } from "../object-class.ts";
import { failWith, KeyRows, type KeyTarget, openShard, readPage } from "./shard.ts";

const eventRow = versioned(1, storedEvent);

/** Records the event of a mutation, if it has one. `version` is the version that was affected. */
export function recordEvent(
  rows: KeyRows,
  mutation: KeyMutation & { readonly event?: NewEvent | undefined },
  version: IndexedVersion,
): void {
  const { event, versioning } = mutation;
  if (event === undefined) return;
  const { shard } = rows;
  const { size, etag } = version.summary;
  const sequence = shard.nextSequence();
  const value = encode(eventRow, {
    event,
    sequence,
    timeMs: shard.timestampOf(mutation),
    size,
    etag,
    version: versioning === "off" ? undefined : version,
  });
  shard.setRow(
    rows.rowKey("n", webhookSuffix(event.webhook.id), sequenceSuffix(sequence)),
    value,
    0,
  );
}

export const eventMethods = {
  async listEvents(context, { bucket, ...range }) {
    const { rows, cursor } = await readPage(openShard(context, bucket), "n", range);
    const events = rows.map(({ key, value }) => {
      const { event, timeMs } = decode(eventRow, value);
      return { key: keyOfRow(key), webhook: event.webhook, timeMs };
    });
    return { events, cursor };
  },

  async readEvents(context, { webhook, limit, ...target }) {
    const from = openForEvents(context, target).rowKey("n", webhookSuffix(webhook));
    const range = { from, until: prefixEnd(from), limit: Math.min(limit, MAX_PAGE_ITEMS) };
    const { rows, isComplete } = await context.getRange(range);
    return { events: rows.map(({ value }) => decode(eventRow, value)), isComplete };
  },

  async removeEvents(context, { webhook, sequences, ...target }) {
    const rows = openForEvents(context, target);
    const keys = [...new Set(sequences)].map((sequence) =>
      rows.rowKey("n", webhookSuffix(webhook), sequenceSuffix(sequence)),
    );
    const found = await context.getRows(keys);
    for (const [index, key] of keys.entries()) {
      const value = found[index];
      // Another gateway may have delivered and removed the event too.
      if (value !== undefined) rows.shard.removeRow(key, value.byteLength);
    }
    rows.shard.save();
    return {};
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/** Unlike `openForKey`, accepts a closed shard: a deleted bucket's events are still delivered. */
function openForEvents(context: MethodContext, { bucket, key }: KeyTarget): KeyRows {
  const shard = openShard(context, bucket);
  const position = positionOfKey(key);
  if (shard.header.state === "filling") failWith(context, "BUSY");
  if (!shard.owns(position)) failWith(context, "ELSEWHERE");
  return new KeyRows(shard, position);
}

/** The terminator keeps one ID from being a prefix of another. */
function webhookSuffix(id: string): Uint8Array {
  return utf8(`${id}\0`);
}
