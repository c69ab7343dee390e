/**
 * The losses that are neither restored nor accepted, which raise DATA_LOST (invariant C30). A check
 * cannot find them again, so unlike a damage list, this znode is closed to the services' daemons.
 */
import { encode, list, optional, record, str, type TypeOf, tryDecode, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { readNode, updateNode } from "../zookeeper/recipe/update-node.ts";
import { LOSSES_PATH } from "./paths.ts";

/** Further losses are merged into wider records. */
export const MAX_LOSSES = 200;
const WHOLE_CLUSTER = "the cluster";

const lossRecord = record({
  /** Such as "s3://photos", "volume:db", "fs:home" or "key store". */
  target: str,
  /** Names no key or path, because the role read-only sees it. */
  message: str,
  /** The S3 keys that a refill covers. `until` is exclusive. */
  range: optional(record({ from: str, until: optional(str) })),
  /** The loss itself can be much older. */
  recordedMs: u53,
});
export type Loss = TypeOf<typeof lossRecord>;
const lossList = versioned(1, record({ losses: list(lossRecord, { max: MAX_LOSSES }) }));

function decodeLosses(data: Uint8Array | undefined): readonly Loss[] {
  if (data === undefined) return [];
  const message = "the list of losses is damaged, so any data may be incomplete";
  return tryDecode(lossList, data)?.losses ?? [{ target: WHOLE_CLUSTER, message, recordedMs: 0 }];
}

/** Returns the most recently recorded loss last. */
export async function readLosses(client: ZooKeeperClient): Promise<readonly Loss[]> {
  return decodeLosses((await readNode(client, LOSSES_PATH))?.data);
}

export function addLoss(client: ZooKeeperClient, loss: Loss): Promise<void> {
  return updateNode(client, LOSSES_PATH, (data) => {
    const others = decodeLosses(data).filter((each) => !isSamePart(each, loss));
    return encode(lossList, { losses: mergeOverflow([...others, loss]) });
  });
}

/** Keeps a loss that has been recorded again since the caller read it. */
export function removeLosses(client: ZooKeeperClient, ended: readonly Loss[]): Promise<void> {
  const isOpen = (loss: Loss) =>
    !ended.some((each) => isSamePart(each, loss) && each.recordedMs === loss.recordedMs);
  return updateNode(client, LOSSES_PATH, (data) =>
    encode(lossList, { losses: decodeLosses(data).filter(isOpen) }),
  );
}

export function concerns(loss: Loss, target: string): boolean {
  return loss.target === target || loss.target === WHOLE_CLUSTER;
}

function isSamePart({ target, range }: Loss, other: Loss): boolean {
  const isSameRange = range?.from === other.range?.from && range?.until === other.range?.until;
  return target === other.target && isSameRange;
}

/** Merges the ranges of one bucket into all its keys, or else two records into the whole cluster. */
function mergeOverflow(losses: readonly Loss[]): readonly Loss[] {
  if (losses.length <= MAX_LOSSES) return losses;
  const message = "there are too many losses to list";
  const recordedMs = Math.max(...losses.map((each) => each.recordedMs));
  for (const { target } of losses) {
    const others = losses.filter((each) => each.target !== target || each.range === undefined);
    if (others.length < MAX_LOSSES)
      return [...others, { target, message, range: { from: "" }, recordedMs }];
  }
  const kept = losses.filter(({ target }) => target !== WHOLE_CLUSTER).slice(0, MAX_LOSSES - 1);
  return [...kept, { target: WHOLE_CLUSTER, message, recordedMs }];
}
