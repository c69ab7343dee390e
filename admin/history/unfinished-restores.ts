/** Remembers which restores that need history were refused or have not finished (invariant H16). */
import { toWellFormed } from "../../cluster/base/bytes.ts";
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
import { readNode, updateNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import { type PathRestore, requirePathSpace, toFolder } from "../cluster/restore-space.ts";
import type { OperationContext } from "../core/context.ts";
import { formatTarget } from "../view/history.ts";

/** A restore counts as abandoned this long after its last attempt, which leaves time to buy disks. */
const ABANDON_MS = 14 * DAY_MS;
export const MAX_UNFINISHED_RESTORES = 256;
const MAX_PATH_LENGTH = 256;

/** `subject` is a target without its path, and `usedMs` the time of the state being restored. */
const entry = record({ subject: str, path: str, usedMs: f64, untilMs: f64 });
type Entry = TypeOf<typeof entry>;
const unfinishedRestores = versioned(1, list(entry, { max: MAX_UNFINISHED_RESTORES }));

/** Returns undefined if the record is damaged. */
export async function listUnfinishedRestores(client: ZooKeeperClient) {
  return decodeEntries(client, (await readNode(client, UNFINISHED_RESTORES_PATH))?.data);
}

/**
 * Records a restore, and checks that it fits. A dry run is recorded only if it is refused, because
 * the dashboard then goes no further. `expiresMs` is set if expiry does not wait for the restore.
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

/** Forgets the restores at or below `path`, unless they need a state from before `usedMs`. */
export function endRestores(client: ZooKeeperClient, subject: string, path: string, usedMs = 0) {
  const isCovered = (each: Entry) =>
    each.subject === subject && each.path.startsWith(toStoredPath(path)) && each.usedMs >= usedMs;
  return update(client, (all) =>
    all.some(isCovered) ? all.filter((each) => !isCovered(each)) : undefined,
  );
}

const toStoredPath = (path: string) => toWellFormed(toFolder(path).slice(0, MAX_PATH_LENGTH));

function decodeEntries({ clock }: ZooKeeperClient, data: Uint8Array | undefined) {
  const entries = data ? tryDecode(unfinishedRestores, data) : [];
  return entries?.filter(({ untilMs }) => untilMs > clock.wallMs());
}

/** Replaces a damaged record. `change` returns undefined to write nothing. */
function update(client: ZooKeeperClient, change: (entries: Entry[]) => Entry[] | undefined) {
  // Any user can add entries for buckets, so those are evicted first.
  const rank = ({ subject }: Entry) => Number(subject.startsWith("fs:"));
  return updateNode(client, UNFINISHED_RESTORES_PATH, (data) => {
    const entries = change(decodeEntries(client, data) ?? []);
    if (entries === undefined) return undefined;
    const ranked = entries.toSorted((left, right) => rank(left) - rank(right));
    return encode(unfinishedRestores, ranked.slice(-MAX_UNFINISHED_RESTORES));
  });
}
