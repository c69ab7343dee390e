/**
 * Splits an index shard online. This replaces RGW's dynamic resharding.
 *
 * The gateway drives the split through the bucket index class: begin, copy the upper part of the
 * key range to a new shard, copy the omap entries that changed meanwhile, freeze (block writes to
 * the moving range), copy the remaining changes, close the source and open the target. Closing the
 * source is the commit point, so exactly one shard owns each key at any time (invariant G3). If the
 * gateway crashes, any other gateway can recover the split.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { NO_COUNTS } from "../../client/class/bucket-index/index-values.ts";
import type { ClassMethod } from "../../client/class/class-method.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import { callIndex, isIndexError, type OsdClient } from "./operation.ts";
import type { ShardRange } from "./range-cache.ts";
import { shardNamePrefix } from "./shard-directory.ts";

/**
 * Freeze once at most this many changed entries remain to be copied. If the copy cannot keep up
 * with writes, the threshold rises to MAX_FREEZE_BACKLOG.
 */
const FREEZE_BACKLOG = 64;
const MAX_FREEZE_BACKLOG = 1_000;
/**
 * When recovery opens a split target, it skips this many version sequence numbers, which is more
 * than the source shard can have assigned during the split, apart from following the clock.
 */
const SEQUENCE_GAP = 100_000_000;

export interface SplitContext {
  readonly client: OsdClient;
  readonly pool: PoolId;
  readonly bucket: string;
}

type CallShard = <Input, Output>(
  object: string,
  method: ClassMethod<Input, Output>,
  input: Omit<Input, "bucket">,
) => Promise<Output>;

function createShardCaller({ client, pool, bucket }: SplitContext): CallShard {
  return (object, method, input) =>
    callIndex(client, { pool, object }, method, { ...input, bucket } as never);
}

/**
 * Splits the shard `object`, and returns the new shard. `triggerKey` is the key whose write made the
 * shard too large.
 */
export async function splitShard(
  context: SplitContext & { readonly newId: () => string },
  object: string,
  triggerKey: string,
): Promise<ShardRange | undefined> {
  const { bucket, newId } = context;
  const callShard = createShardCaller(context);
  const token = newId();
  const target = shardNamePrefix(bucket) + token;
  const split = { object, target, token };
  let lastChange = 0;
  let created: ShardRange;
  try {
    const { at, isFrozen } = await callShard(object, indexClass.beginSplit, {
      token,
      target,
      triggerKey,
    });
    created = { object: target, from: at };
    const { header } = await callShard(object, indexClass.header, {});
    const filling = {
      state: "filling",
      token,
      from: at,
      counts: NO_COUNTS,
      backlog: undefined,
      retained: undefined,
      split: undefined,
    } as const;
    await callShard(target, indexClass.create, { header: { ...header, ...filling } });
    await copyMovingEntries(callShard, split);
    if (!isFrozen) {
      lastChange = await copyChanges(callShard, split, { from: 0, backlog: FREEZE_BACKLOG });
      await callShard(object, indexClass.freeze, { token });
    }
  } catch (error) {
    // The shard is too small or is already being split, so there is nothing to abort.
    if (isIndexError(error, "TOO_SMALL", "BUSY")) return undefined;
    await abortSplit(context, split);
    throw error;
  }
  await commitSplit(context, split, lastChange);
  return created;
}

interface Split {
  readonly object: string;
  readonly target: string;
  readonly token: string;
}

async function copyMovingEntries(
  callShard: CallShard,
  { object, target, token }: Split,
): Promise<void> {
  let after: Uint8Array | undefined;
  do {
    const page: TypeOf<typeof indexClass.readMoving.output> = await callShard(
      object,
      indexClass.readMoving,
      { token, after },
    );
    if (page.entries.length > 0)
      await callShard(target, indexClass.fill, { token, entries: page.entries });
    after = page.after;
  } while (after !== undefined);
}

/** Copies changed omap entries until at most `backlog` remain. Returns the last change copied. */
async function copyChanges(
  callShard: CallShard,
  { object, target, token }: Split,
  { from, backlog }: { readonly from: number; readonly backlog: number },
): Promise<number> {
  for (let after = from, previousBacklog = Number.POSITIVE_INFINITY; ;) {
    const page: TypeOf<typeof indexClass.readChanged.output> = await callShard(
      object,
      indexClass.readChanged,
      { token, after },
    );
    if (page.entries.length > 0)
      await callShard(target, indexClass.fill, { token, entries: page.entries });
    after = page.lastChange;
    if (page.remaining <= backlog) return after;
    // Without this check, a steady stream of writes could keep the split running forever.
    const isConverging = page.remaining < previousBacklog;
    if (backlog > 0 && !isConverging && page.remaining <= MAX_FREEZE_BACKLOG) return after;
    previousBacklog = page.remaining;
  }
}

/** Copies the last changes from the frozen source and transfers the range to the target. */
async function commitSplit(context: SplitContext, split: Split, lastChange: number): Promise<void> {
  const callShard = createShardCaller(context);
  const { object, target, token } = split;
  try {
    await copyChanges(callShard, split, { from: lastChange, backlog: 0 });
    const { header } = await callShard(target, indexClass.header, {});
    const input = {
      token,
      moved: header.counts,
      movedBacklog: header.backlog,
      movedRetained: header.retained,
    };
    const { sequence } = await callShard(object, indexClass.closeSplit, input);
    await callShard(target, indexClass.openFilled, { token, sequence });
  } catch (error) {
    await abortSplit(context, split);
    throw error;
  }
  await trimShard(context, object);
}

/** Deletes the entries that splits have moved to other shards. */
export async function trimShard(context: SplitContext, object: string): Promise<void> {
  const callShard = createShardCaller(context);
  for (let isDone = false; !isDone;) ({ isDone } = await callShard(object, indexClass.trim, {}));
}

/**
 * Aborts a split. Has no effect if the split has committed; the next request for the moved range
 * then opens the target. The target is removed only if this call aborted the split: if the source
 * has been split again since, it no longer records whether this split committed.
 */
async function abortSplit(context: SplitContext, { object, target, token }: Split): Promise<void> {
  const { client, pool } = context;
  const callShard = createShardCaller(context);
  const { isAborted } = await callShard(object, indexClass.abortSplit, { token });
  if (!isAborted) return;
  // The target is in service if the loss of an OSD has reverted the source (invariant G18).
  const found = await callShard(target, indexClass.header, {}).catch((error: unknown) => {
    if (!isIndexError(error, "GONE")) throw error;
  });
  if (found?.header.state === "filling")
    await client.operate({ pool, object: target }, [{ type: "remove" }]);
}

/**
 * Aborts a frozen split, or opens a committed target. If the gateway that started the split is only
 * slow, its later calls fail.
 */
export async function recoverSplit(context: SplitContext, object: string): Promise<void> {
  const callShard = createShardCaller(context);
  const { header } = await callShard(object, indexClass.header, {});
  const { split, state, token } = header;
  if (split?.isFrozen)
    await abortSplit(context, { object, target: split.target, token: split.token });
  // Requests reach a target shard only after its split has committed, so it is complete.
  if (state === "filling") {
    const sequence = header.sequence + SEQUENCE_GAP;
    await callShard(object, indexClass.openFilled, { token, sequence });
  }
}
