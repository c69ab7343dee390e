/**
 * Operations that list and evict the NFSv4 clients of file systems. Each file system is exported by
 * a *group* of NFS servers. Only the group's active server knows the clients, so the operations
 * send their requests to it.
 */
import { formatQuantity, truncate } from "../../cluster/base/format.ts";
import { errorWithHint, isOperationError, usageError } from "../../cluster/base/operation-error.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import { randomUuid } from "../../cluster/runtime/machine.ts";
import type { FileSystemRecord } from "../../fs/catalog/record.ts";
import {
  type AdminRequest,
  type ListedClient,
  MAX_LISTED_PATH_SIZE,
  sendAdminRequest,
} from "../../fs/daemon/admin-requests.ts";
import { TO_END } from "../../fs/state/types.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import {
  type NfsClientEntry,
  type NfsClientList,
  nfsClientEntry,
  nfsClientList,
} from "../view/file-system-schemas.ts";
import { json } from "../view/json-schema.ts";
import { openFileSystems } from "./file-systems.ts";

const RESPONSE_TIMEOUT_MS = 15_000;

export const listNfsClients = defineOperation({
  name: "fs.client.list",
  summary: "List NFSv4 clients and their locks",
  allow: ["apiAdmin"],
  input: { fileSystem: json.optional(json.string({ minLength: 1, maxLength: 128 })) },
  output: nfsClientList,
  async run(context, { fileSystem: name }) {
    const { fileSystems } = await openFileSystems(context);
    const record = name === undefined ? undefined : await fileSystems.require(name);
    // File names are user data, which the role read-only does not see (invariant A4).
    const withPaths = context.caller.role !== "apiReadOnly";
    const request = { type: "list", fileSystem: record?.id, withPaths } as const;
    return await askServers(context, record ? [record] : await fileSystems.list(), request);
  },
  audit: "read-only",
});

export const evictNfsClient = defineOperation({
  name: "fs.client.evict",
  summary: "Evict an NFSv4 client, which releases its locks and open files",
  allow: ["apiAdmin"],
  input: { id: json.string({ maxLength: 128 }) },
  output: nfsClientEntry,
  async run(context, { id }) {
    if (!/^[0-9a-f]{16}$/.test(id))
      throw usageError(`invalid client ID ${JSON.stringify(id)}: use an ID from kelp fs clients`);
    context.caller.confirm?.(
      `evicting client ${id} releases its locks, and can lose the writes that it has cached`,
    );
    const records = await (await openFileSystems(context)).fileSystems.list();
    // The ID does not tell which group has the client, so ask all of them.
    const { clients, problems } = await askServers(context, records, { type: "evict", id });
    if (clients[0] !== undefined) return clients[0];
    const hint = "Run kelp fs clients to see the current clients.";
    if (problems.length === 0)
      throw errorWithHint("NOT_FOUND", `NFS client ${id} does not exist`, hint);
    await context.audit(`tried to evict NFS client ${id}, with an unknown outcome`);
    throw errorWithHint("TIMEOUT", `cannot confirm the eviction: ${problems[0]}`, hint);
  },
  audit: ({ id }, { address, lockCount }) =>
    `evicted NFS client ${id} at ${address} with ${formatQuantity(lockCount, "lock")}`,
});

/**
 * Sends the request to the groups that export `records`, and merges the responses. A group that
 * fails or does not respond adds an entry to `problems`, and does not fail the call.
 */
async function askServers(
  { session: { client, machine, timeoutMs = RESPONSE_TIMEOUT_MS } }: OperationContext,
  records: readonly FileSystemRecord[],
  request: AdminRequest,
): Promise<NfsClientList> {
  const names = new Map(records.map(({ id, name }) => [id, name]));
  const servers = [...(await readRegistrations(client, "nfs"))];
  const askGroup = async (group: string): Promise<NfsClientList> => {
    const failed = (problem: string) => ({
      clients: [],
      total: 0,
      problems: [toPrintable(problem)],
    });
    const active = servers.filter(([, each]) => each.group?.isActive && each.group.name === group);
    if (active.length === 0) return failed(`no NFS server of group ${group} is active`);
    try {
      const options = { servers: active.map(([name]) => name), id: randomUuid(machine), timeoutMs };
      const { clients, total } = await sendAdminRequest(client, request, options);
      return {
        clients: clients.map((each) => describeClient(each, group, names)),
        total,
        problems: [],
      };
    } catch (error) {
      if (!isOperationError(error)) throw error;
      return failed(`NFS server of group ${group}: ${error.message}`);
    }
  };
  const groups = new Set(records.map(({ settings }) => settings.group));
  const results = await Promise.all(Array.from(groups, askGroup));
  return {
    clients: results.flatMap(({ clients }) => clients),
    total: results.reduce((sum, { total }) => sum + total, 0),
    problems: results.flatMap(({ problems }) => problems),
  };
}

function describeClient(
  { id, name, host, fileSystems, locks, ...rest }: ListedClient,
  group: string,
  names: ReadonlyMap<string, string>,
): NfsClientEntry {
  return {
    id: toPrintable(id),
    name: toPrintable(name),
    address: toPrintable(host),
    group,
    ...rest,
    fileSystems: fileSystems.flatMap((each) => names.get(each) ?? []),
    locks: locks.map(({ fileSystem, ino, path, isWrite, offset, length }) => ({
      fileSystem: toPrintable(names.get(fileSystem) ?? fileSystem),
      inode: ino,
      path: path && toPrintable(path),
      type: isWrite ? "write" : "read",
      start: `${offset}`,
      end: length === TO_END ? undefined : `${offset + length - 1n}`,
    })),
  };
}

/**
 * Truncates text that a client has chosen, such as its name or a path, and replaces control and
 * format characters. Those could reorder the surrounding text on the operator's screen.
 */
function toPrintable(text: string): string {
  return truncate(text, MAX_LISTED_PATH_SIZE).replaceAll(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, "?");
}
