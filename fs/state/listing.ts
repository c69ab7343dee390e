/** Summarizes clients and their locks for administrators. */
import type { Client } from "./client.ts";
import { toKey } from "./collections.ts";
import type { Open, OpenFiles } from "./open-files.ts";
import { toByteRange } from "./range-set.ts";
import {
  type ClientFilter,
  type ClientListing,
  type ClientSummary,
  type LockSummary,
  MAX_LISTED_FILE_SYSTEMS,
} from "./types.ts";

const MAX_NAME_LENGTH = 128;

export function listClients(
  all: readonly Client[],
  files: OpenFiles,
  { fileSystem, maxClients, maxLocks }: ClientFilter,
): ClientListing {
  const matching = all
    .filter(({ usages }) => fileSystem === undefined || usages.has(fileSystem))
    .map((client) => ({ client, summary: summarize(client, fileSystem) }))
    .sort((left, right) => right.summary.lockCount - left.summary.lockCount);
  const listed = matching.slice(0, maxClients);
  const clients: ClientSummary[] = [];
  let remaining = maxLocks;
  // Clients with few locks go first, and leave the rest of their share to the others.
  for (const { client, summary } of listed.reverse()) {
    const share = Math.floor(remaining / (listed.length - clients.length));
    const locks = listLocks(
      files.listOpens(client),
      fileSystem,
      Math.min(share, summary.lockCount),
    );
    remaining -= locks.length;
    clients.push({ locks, ...summary });
  }
  return { clients: clients.reverse(), total: matching.length };
}

function summarize(client: Client, fileSystem: string | undefined): Omit<ClientSummary, "locks"> {
  const usages = [...client.usages].filter(([id]) => fileSystem === undefined || id === fileSystem);
  const { ownerId, host } = client.identity;
  return {
    id: client.key,
    name: toKey(ownerId.subarray(0, MAX_NAME_LENGTH)).replace(/[^ -~]/g, "?"),
    host,
    status: statusOf(client),
    idleMs: Math.round(client.idleMs),
    fileSystems: usages.slice(0, MAX_LISTED_FILE_SYSTEMS).map(([id]) => id),
    openCount: usages.reduce((sum, [, { opens }]) => sum + opens, 0),
    lockCount: usages.reduce((sum, [, { ranges }]) => sum + ranges, 0),
  };
}

function statusOf(client: Client): ClientSummary["status"] {
  if (client.ended.aborted) return "expiring";
  if (client.hasLapsed) return "unresponsive";
  return client.graceMs > 0 ? "reclaiming" : "active";
}

function listLocks(opens: Iterable<Open>, fileSystem: string | undefined, max: number) {
  const found: LockSummary[] = [];
  for (const { file, locks } of opens) {
    if (found.length >= max) break;
    if (fileSystem !== undefined && file.fileSystem !== fileSystem) continue;
    for (const { read, write } of locks?.values() ?? [])
      for (const set of [write, read])
        for (const range of set.ranges.slice(0, max - found.length))
          found.push({ isWrite: set === write, ...file, ...toByteRange(range) });
  }
  return found;
}
