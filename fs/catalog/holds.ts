/**
 * Takes a file system from the group that holds it, for a removal, a repair or a move (invariant F2).
 *
 * The file system's record is the request, to which a live server responds by closing only that
 * file system. Evicting the server interrupts all of its file systems, so it is the last resort.
 */
import { sleep } from "../../cluster/base/clock.ts";
import type { Epoch } from "../../cluster/base/ids.ts";
import type { StoreClient } from "../store/objects.ts";
import type { FileSystemEnvironment } from "./environment.ts";
import {
  Catalog,
  type FileSystemRecord,
  isReleaseRequested,
  LEASE_WAIT_MS,
  laterEpoch,
} from "./record.ts";
import { readRecordCopy } from "./record-copy.ts";
import { type GroupRecord, ServerGroup } from "./server-group.ts";

/** Long enough for a server to give up on a stuck file system and to fence its own writes. */
const EVICTION_DELAY_MS = 15_000;
const POLL_MS = 250;

/** Resolves once the file system has no holder, has been deleted, or no longer has to be released. */
export async function endHold(
  environment: FileSystemEnvironment,
  { name, id }: FileSystemRecord,
  signal?: AbortSignal,
): Promise<void> {
  const { clock } = environment;
  const catalog = new Catalog(environment);
  let awaited: { readonly id: string; readonly sinceMs: number } | undefined;
  for (;;) {
    signal?.throwIfAborted();
    const record = await catalog.read(name);
    if (record?.id !== id || record.holder === undefined) return;
    // The group is read second, so any later tenure sees the request before it opens anything.
    const group = new ServerGroup(environment, record.holder.group);
    const seen = await group.read();
    if (seen?.lineage !== record.holder.lineage || (seen.isSuspect && !seen.tenure))
      await clearHolder(catalog, record, await fenceLastOpener(environment, record));
    else if (!isReleaseRequested(record)) return;
    else if (seen.tenure === undefined) await clearHolder(catalog, record, seen.fenceEpoch);
    else {
      if (awaited?.id !== seen.tenure.id) awaited = { id: seen.tenure.id, sinceMs: clock.nowMs() };
      if (clock.nowMs() - awaited.sinceMs < EVICTION_DELAY_MS) await sleep(clock, POLL_MS);
      else await evict(environment, group, seen, seen.tenure.server);
    }
  }
}

/** Does nothing if the record has changed since it was read. */
export async function clearHolder(catalog: Catalog, seen: FileSystemRecord, epoch: Epoch) {
  await catalog.transact(async (transaction) => {
    const record = await transaction.read(seen.name);
    if (record?.id !== seen.id || record.revision !== seen.revision) return;
    const fenceEpoch = laterEpoch(record.fenceEpoch, epoch);
    transaction.put({ ...record, holder: undefined, fenceEpoch });
  });
}

/** Ends a tenure as a successor would. The server's name stays, because no rival has replaced it. */
async function evict(
  { clock, label, newId }: FileSystemEnvironment,
  group: ServerGroup,
  seen: GroupRecord,
  server: string,
): Promise<void> {
  const id = newId();
  if (!(await group.takeOver(seen, { id, server, label, clients: [] }))) return;
  await sleep(clock, LEASE_WAIT_MS);
  await group.release(id);
}

/** Whether the catalog has reverted to a record from before a server opened the file system. */
export async function hasLostHolder(client: StoreClient, record: FileSystemRecord) {
  const copy = await readRecordCopy(client, record);
  return copy !== undefined && (!record.isInitialized || copy.revision > record.revision);
}

/** If the group's record was lost, only the journal names the client that may still be writing. */
export async function fenceLastOpener(
  { clock, client, blocklist }: FileSystemEnvironment,
  record: FileSystemRecord,
): Promise<Epoch> {
  const opener = (await readRecordCopy(client, record))?.owner;
  const epoch = opener ? await blocklist(opener.client) : record.fenceEpoch;
  await sleep(clock, LEASE_WAIT_MS);
  return epoch;
}
