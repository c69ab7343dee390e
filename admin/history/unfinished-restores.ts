/**
 * Remembers the restores that were refused or have not finished, and still need their source in the
 * history (invariant H16). They are listed in one znode.
 *
 * While a restore is listed, no incident suggests purging its source, and a file system keeps the
 * snapshot that it uses.
 */
import { toWellFormed } from "../../cluster/base/bytes.ts";
import { MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import { formatTime } from "../../cluster/base/format.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { UNFINISHED_RESTORES_PATH } from "../../cluster/coordination/paths.ts";
import {
  encode,
  f64,
  list,
  record,
  str,
  type TypeOf,
  tryDecode,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import {
  type NodeContents,
  readNode,
  updateNode,
} from "../../cluster/zookeeper/recipe/update-node.ts";
import { type PathRestore, requirePathSpace, toFolder } from "../cluster/restore-space.ts";
import type { OperationContext } from "../core/context.ts";
import { formatTarget } from "../view/history.ts";

/** A restore counts as abandoned this long after its last attempt, which leaves time to buy disks. */
const ABANDON_MS = 14 * DAY_MS;
export const MAX_UNFINISHED_RESTORES = 256;
const MAX_PATH_LENGTH = 256;

/**
 * `subject` is for example `s3://photos`, and `usedMs` is the time of the state being restored. The
 * entry lapses at `untilMs`.
 */
const entry = record({ subject: str, path: str, usedMs: f64, untilMs: f64 });
type Entry = TypeOf<typeof entry>;
const unfinishedRestores = versioned(1, list(entry, { max: MAX_UNFINISHED_RESTORES }));

/**
 * The subject of the entry that stands in for a damaged record. That record may have listed any
 * state up to `usedMs`, its last write. All of those count as needed until its entries would have
 * lapsed. Later states do not, which bounds the history.
 */
const UNKNOWN_SUBJECT = "fs:";
const isUnknown = ({ subject }: Entry) => subject === UNKNOWN_SUBJECT;

/** Returns undefined if damage to the record may have hidden a restore. */
export async function listUnfinishedRestores(client: ZooKeeperClient) {
  const entries = decodeEntries(client, await readNode(client, UNFINISHED_RESTORES_PATH));
  return entries.some(isUnknown) ? undefined : entries;
}

/** Returns a test for whether an unfinished restore may need the state that `subject` had at a time. */
export async function readNeededStates(
  client: ZooKeeperClient,
  subject: string,
): Promise<(atMs: number) => boolean> {
  const entries = decodeEntries(client, await readNode(client, UNFINISHED_RESTORES_PATH));
  const own = entries.filter((each) => each.subject === subject);
  const unknownUntilMs = entries.find(isUnknown)?.usedMs ?? -Infinity;
  return (atMs) => atMs <= unknownUntilMs || own.some(({ usedMs }) => usedMs === atMs);
}

/**
 * Records a restore, and throws if it does not fit. A dry run is recorded only if it is refused,
 * because the dashboard then never starts the real restore.
 *
 * Set `expiresMs` if the source expires at that time regardless of the record, as in a bucket. It
 * only affects the error message.
 */
export async function beginRestore(
  context: OperationContext,
  restore: PathRestore,
  { usedMs, expiresMs }: { usedMs: number; expiresMs?: number },
): Promise<void> {
  const { client } = context.session;
  const { name, path, isDryRun } = restore.input;
  const subject = formatTarget({ kind: restore.kind, name });
  const add = () => recordRestore(client, subject, path, usedMs);
  if (!isDryRun) await add();
  await requirePathSpace(context, restore).catch(async (error: unknown) => {
    if (!isOperationError(error, "FULL")) throw error;
    if (isDryRun) await add();
    const keptUntilMs = expiresMs ?? client.clock.wallMs() + ABANDON_MS;
    error.message += `\n  Do not purge the history of ${subject}, which has the data.\n  It can expire after ${formatTime(keptUntilMs)} UTC.`;
    throw error;
  });
}

/** Adds or renews an entry. With a `usedMs` of Infinity, a restore to any time ends it. */
export function recordRestore(
  client: ZooKeeperClient,
  subject: string,
  path: string,
  usedMs: number,
) {
  const untilMs = client.clock.wallMs() + ABANDON_MS;
  const added = { subject, path: toStoredPath(path), usedMs, untilMs };
  const isOther = (each: Entry) =>
    each.subject !== subject || each.path !== added.path || each.usedMs !== usedMs;
  return update(client, (entries) => [...entries.filter(isOther), added]);
}

/**
 * Forgets the restores at or below `path`, unless they need a state from before `usedMs`. By
 * default it forgets all of them.
 */
export function endRestores(client: ZooKeeperClient, subject: string, path: string, usedMs = 0) {
  const isCovered = (each: Entry) =>
    each.subject === subject && each.path.startsWith(toStoredPath(path)) && each.usedMs >= usedMs;
  return update(client, (all) =>
    all.some(isCovered) ? all.filter((each) => !isCovered(each)) : undefined,
  );
}

/** Appends a slash, so that `a` does not cover `ab`, and truncates a long path. */
const toStoredPath = (path: string) => toWellFormed(toFolder(path).slice(0, MAX_PATH_LENGTH));

/** Omits lapsed entries. */
function decodeEntries({ clock }: ZooKeeperClient, node: NodeContents | undefined): Entry[] {
  if (node === undefined) return [];
  const writtenMs = node.stat.mtime + MAX_CLOCK_SKEW_MS;
  const entries = tryDecode(unfinishedRestores, node.data) ?? [
    { subject: UNKNOWN_SUBJECT, path: "", usedMs: writtenMs, untilMs: writtenMs + ABANDON_MS },
  ];
  return entries.filter(({ untilMs }) => untilMs > clock.wallMs());
}

/** Changes the list. `change` returns undefined to write nothing. */
function update(client: ZooKeeperClient, change: (entries: Entry[]) => Entry[] | undefined) {
  return updateNode(client, UNFINISHED_RESTORES_PATH, (_, node) => {
    const entries = change(decodeEntries(client, node));
    if (entries === undefined) return undefined;
    const ranked = entries.toSorted((left, right) => rankEntry(left) - rankEntry(right));
    return encode(unfinishedRestores, ranked.slice(-MAX_UNFINISHED_RESTORES));
  });
}

/**
 * A full list evicts the lowest rank first. Any user can add entries for buckets, and must not
 * displace those that protect a snapshot.
 */
function rankEntry(entry: Entry): number {
  if (isUnknown(entry)) return 2;
  return entry.subject.startsWith("fs:") ? 1 : 0;
}
