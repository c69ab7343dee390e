/**
 * Operations on the file systems that Kelp exports over NFS.
 *
 * A *provisioner* is an API user, such as the CSI driver, that is restricted to its own file
 * systems. Each file system is exported by one *group* of NFS servers, of which one is active.
 */

import { tryReadEndpoint } from "../../cluster/coordination/endpoint.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import type { FileSystems } from "../../fs/catalog/file-systems.ts";
import type { FileSystemRecord } from "../../fs/catalog/record.ts";
import { type GroupRecord, ServerGroup } from "../../fs/catalog/server-group.ts";
import { FileSystemConnection } from "../../fs/connect/connect.ts";
import { type OperationContext, openService, perSession } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { guardPool, provisionerOf } from "../core/provisioners.ts";
import { type InitialHistory, readDefaultHistory } from "../s3/default-period.ts";
import { fileSystemChanges, fileSystemEntry, fileSystemList } from "../view/file-system-schemas.ts";
import { describeFileSystem } from "../view/file-systems.ts";
import { count, json, noExtraProperties, optionalText, text } from "../view/json-schema.ts";
import { admitConversion, readDefaultPool } from "./fs-pools.ts";

/** Each entry of a page costs one read of its usage. */
const PAGE_SIZE = 64;

const allow = ["apiAdmin", "apiProvisioner", "nfs"] as const;
const name = json.string({ minLength: 1, maxLength: 128 });
const partialName = json.optional(json.string({ maxLength: 128 }));
const root = json.object(json.partial({ uid: count, gid: count, mode: count }), {
  ...noExtraProperties,
  description: "The owner and mode of the root directory.",
});

const conversionPool = json.string({
  description: "Converts the data to an erasure-coded pool, or back to its replicated pool.",
});

const openConnection = perSession((session) => openService(session, FileSystemConnection));

/** Returns the file systems that the caller may use (invariant A8). */
export async function openFileSystems(context: OperationContext) {
  const { client, environment, fileSystems: all } = await openConnection(context);
  const owner = provisionerOf(context);
  return { client, environment, fileSystems: owner === undefined ? all : all.restrictTo(owner) };
}

export const listFileSystems = defineOperation({
  name: "fs.list",
  summary: "List file systems",
  allow,
  input: { prefix: partialName, after: partialName },
  output: fileSystemList,
  async run(context, { prefix = "", after = "" }) {
    const { fileSystems } = await openFileSystems(context);
    const describe = await createDescriber(context);
    const { records, next } = await fileSystems.catalog.listPage(prefix, after, PAGE_SIZE);
    const entries = await Promise.all(records.filter((each) => !each.removedAtMs).map(describe));
    // The names of removed file systems start with "~", and sort after all others.
    return { fileSystems: entries, next: next?.startsWith("~") ? undefined : next };
  },
  audit: "read-only",
});

export const getFileSystem = defineOperation({
  name: "fs.get",
  summary: "Get a file system",
  allow,
  input: { name },
  output: fileSystemEntry,
  run: (context, { name }) => describeResult(context, (fileSystems) => fileSystems.require(name)),
  audit: "read-only",
});

export const createFileSystem = defineOperation({
  name: "fs.create",
  summary: "Create a file system",
  allow,
  input: { name, ...fileSystemChanges, pool: optionalText, root: json.optional(root) },
  output: fileSystemEntry,
  async run(context, { name, pool: chosenPool, root = {}, ...settings }, initial?: InitialHistory) {
    await guardPool(context, FS_SERVICE, chosenPool);
    const pool = chosenPool ?? (await readDefaultPool(context));
    const historyMs = initial?.historyMs ?? (await readDefaultHistory(context));
    const options = { settings, root, pool, historyMs, author: context.caller.author };
    return await describeResult(context, (fileSystems) => fileSystems.create(name, options));
  },
  audit: ({ name }) => `created file system ${name}`,
});

export const updateFileSystem = defineOperation({
  name: "fs.update",
  summary: "Change a file system",
  allow,
  input: { name, ...fileSystemChanges, pool: json.optional(conversionPool) },
  output: fileSystemEntry,
  async run(context, { name, pool, ...changes }) {
    const access = await openFileSystems(context);
    const convert =
      pool === undefined ? undefined : await admitConversion(context, access, name, pool);
    return await describeResult(context, async (fileSystems) => {
      const record = await fileSystems.set(name, changes);
      return (await convert?.()) ?? record;
    });
  },
  // The list of clients can be long, so it comes last.
  audit: ({ name, clients, ...changes }) =>
    `changed file system ${name}: ${JSON.stringify({ ...changes, clients })}`,
});

export const grantFileSystem = defineOperation({
  name: "fs.grant",
  summary: "Give a host access to a file system",
  allow,
  input: { name, host: name, addresses: json.array(text) },
  output: "internal",
  async run(context, { name, host, addresses }) {
    const { fileSystems } = await openFileSystems(context);
    return await fileSystems.grant(name, host, addresses, context.caller.signal);
  },
  audit: ({ name, host, addresses }) =>
    `gave ${host} access to file system ${name} from ${addresses.join(", ")}`,
});

export const revokeFileSystem = defineOperation({
  name: "fs.revoke",
  summary: "Revoke a host's grant, and wait until the servers apply the change",
  allow,
  input: { name, host: name },
  output: "internal",
  async run(context, { name, host }) {
    const { fileSystems } = await openFileSystems(context);
    return { hadGrant: await fileSystems.revoke(name, host, context.caller.signal) };
  },
  audit: ({ name, host }) => `revoked the access of ${host} to file system ${name}`,
});

/**
 * Starts a removal. The caller passes the returned record to `finishRemoval`. Repeating the
 * operation resumes an interrupted removal.
 */
export const removeFileSystem = defineOperation({
  name: "fs.remove",
  summary: "Start removing a file system with all its files and snapshots",
  allow,
  input: { name },
  output: "internal",
  async run(context, { name }) {
    const { fileSystems } = await openFileSystems(context);
    await fileSystems.checkNotCopied(await fileSystems.require(name));
    const loss = `removing file system ${name} deletes all its files and snapshots, even if it is mounted`;
    const outage = `removing file system ${name} breaks its mounts, and its files expire with its history`;
    // The callback gets the new record: a file system that keeps its history is only renamed.
    // `confirm` throws to cancel the removal. The admin API has none, because its client asks.
    return await fileSystems.startRemoval(name, ({ isRemoving: isPermanent }) =>
      context.caller.confirm?.(isPermanent ? loss : outage),
    );
  },
  audit: ({ name }) => `removed file system ${name}`,
});

/** Runs `produce`, which may change the catalog, and returns the API's view of its record. */
export async function describeResult(
  context: OperationContext,
  produce: (fileSystems: FileSystems) => Promise<FileSystemRecord>,
) {
  const { fileSystems } = await openFileSystems(context);
  const describe = await createDescriber(context);
  return await describe(await produce(fileSystems));
}

/**
 * Returns a function that builds the API's view of a file system. The servers and each group are
 * read only once, however many file systems it describes.
 */
async function createDescriber(context: Pick<OperationContext, "session">) {
  const connection = await openConnection(context);
  const servers = await readRegistrations(context.session.client, "nfs");
  const endpoint = await tryReadEndpoint(context.session.client);
  const groups = new Map<string, Promise<GroupRecord | undefined>>();
  return async (record: FileSystemRecord) => {
    const { group } = record.settings;
    if (!groups.has(group))
      groups.set(group, new ServerGroup(connection.environment, group).read());
    const tenure = (await groups.get(group))?.tenure;
    return await describeFileSystem(connection, servers, record, { endpoint, tenure });
  };
}
