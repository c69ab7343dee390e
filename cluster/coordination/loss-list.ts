/**
 * The losses that are neither restored nor accepted, which raise DATA_LOST (invariant L30). A check
 * cannot find them again, so unlike a damage list, this znode is closed to the services' daemons.
 */
import { assertDefined } from "../base/assert.ts";
import { encode, list, optional, record, str, type TypeOf, tryDecode, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { readNode, updateNode } from "../zookeeper/recipe/update-node.ts";
import { LOSSES_PATH } from "./paths.ts";

/** Further losses are merged into wider records. */
export const MAX_LOSSES = 200;
const MAX_ENDED = 4_096;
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
const lossList = versioned(
  1,
  record({
    losses: list(lossRecord, { max: MAX_LOSSES }),
    /** The `recordedMs` of former records, which tells an ended loss from a forgotten one. */
    ended: list(u53, { max: MAX_ENDED }),
  }),
);

function decodeList(data: Uint8Array | undefined): TypeOf<typeof lossList> {
  if (data === undefined) return { losses: [], ended: [] };
  const message = "the list of losses is damaged, so any data may be incomplete";
  const losses = [{ target: WHOLE_CLUSTER, message, recordedMs: 0 }];
  return tryDecode(lossList, data) ?? { losses, ended: [] };
}

export async function readLossList(client: ZooKeeperClient) {
  return decodeList((await readNode(client, LOSSES_PATH))?.data);
}

/** Returns the most recently recorded loss last. */
export async function readLosses(client: ZooKeeperClient): Promise<readonly Loss[]> {
  return (await readLossList(client)).losses;
}

/** Returns the monitors' time. The date of a loss selects backups, and a CLI's clock is unchecked. */
export async function dateLoss(client: ZooKeeperClient): Promise<number> {
  await update(client, (losses) => losses);
  return assertDefined(await readNode(client, LOSSES_PATH), "the list of losses").stat.mtime;
}

export function addLoss(client: ZooKeeperClient, loss: Loss): Promise<void> {
  return update(client, (losses) =>
    mergeOverflow([...losses.filter((each) => !isSamePart(each, loss)), loss]),
  );
}

/** Keeps a loss that has been recorded again since the caller read it. */
export function removeLosses(client: ZooKeeperClient, ended: readonly Loss[]): Promise<void> {
  const isOpen = (loss: Loss) =>
    !ended.some((each) => isSamePart(each, loss) && each.recordedMs === loss.recordedMs);
  return update(client, (losses) => losses.filter(isOpen));
}

function update(client: ZooKeeperClient, change: (losses: readonly Loss[]) => readonly Loss[]) {
  return updateNode(client, LOSSES_PATH, (data) => {
    const old = decodeList(data);
    const losses = change(old.losses);
    const ended = old.losses.flatMap((each) => (losses.includes(each) ? [] : each.recordedMs));
    return encode(lossList, { losses, ended: [...old.ended, ...ended].slice(-MAX_ENDED) });
  });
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
