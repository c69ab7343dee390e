/**
 * Requests from admin operations to an NFS server. They pass through the znode tree, so the server
 * needs no further port, and the tree's ACLs authorize them.
 *
 * The caller creates the ephemeral znode /kelp/nfs-request/<server>.<id>, and the server replaces
 * its data with the response. Only the cluster key and admin credentials can create such a znode.
 */
import { sleep } from "../../cluster/base/clock.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import type { Log } from "../../cluster/base/log.ts";
import {
  isOperationError,
  OperationError,
  refusalError,
} from "../../cluster/base/operation-error.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { NFS_REQUESTS_PATH } from "../../cluster/coordination/paths.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import {
  bool,
  encode,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u53,
  u64,
  union,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { deleteIfExists } from "../../cluster/zookeeper/recipe/protected-node.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { MemberList } from "../../cluster/zookeeper/recipe/service-registry.ts";
import { cloneOrigin } from "../catalog/record.ts";
import { CLIENT_STATUSES, MAX_LISTED_FILE_SYSTEMS } from "../state/types.ts";
import { byteString } from "../store/schema.ts";

/** These limits keep a response well below the 1 MiB of a znode. */
export const MAX_LISTED_CLIENTS = 500;
export const MAX_LISTED_LOCKS = 500;
export const MAX_LISTED_ITEMS = 20;
export const MAX_LISTED_PATH_SIZE = 256;

/** A snapshot request outlasts a failover, but not the admin API's timeout. */
const SNAPSHOT_TIMEOUT_MS = 30_000;
const ATTEMPT_TIMEOUT_MS = 5_000;
const RETRY_MS = 500;

const listedLock = record({
  fileSystem: str,
  ino: u53,
  path: optional(str),
  isWrite: bool,
  offset: u64,
  length: u64,
});

const listedClient = record({
  id: str,
  name: str,
  host: str,
  status: oneOf(...CLIENT_STATUSES),
  idleMs: u53,
  fileSystems: list(str, { max: MAX_LISTED_FILE_SYSTEMS }),
  openCount: u53,
  lockCount: u53,
  locks: list(listedLock, { max: MAX_LISTED_LOCKS }),
});
export type ListedClient = TypeOf<typeof listedClient>;

export const restoreRequest = record({
  id: str,
  fileSystem: str,
  origin: cloneOrigin,
  path: byteString,
  toPath: optional(byteString),
  deletesNewer: bool,
  isDryRun: bool,
});
export type RestoreRequest = TypeOf<typeof restoreRequest>;

const outcome = oneOf("restored", "deleted", "failed");
const restoredItem = record({ path: str, outcome, bytes: u53, problem: optional(str) });
export const restoreProgress = record({
  isDone: bool,
  counts: record({ restored: u53, unchanged: u53, deleted: u53, failed: u53, bytes: u53 }),
  items: list(restoredItem, { max: 3 * MAX_LISTED_ITEMS }),
});
export type RestoreProgress = TypeOf<typeof restoreProgress>;

/** File systems are identified by ID. */
const adminRequest = versioned(
  1,
  union({
    list: { id: 1, body: record({ fileSystem: optional(str), withPaths: bool }) },
    evict: { id: 2, body: record({ id: str }) },
    ensureSnapshot: { id: 5, body: record({ fileSystem: str, name: str }) },
    deleteSnapshot: { id: 6, body: record({ fileSystem: str, id: u53 }) },
    restoreSnapshot: { id: 8, body: restoreRequest },
    /** A restore that also checks that unchanged data exists. */
    restoreCheckedSnapshot: { id: 10, body: restoreRequest },
  }),
);
export type AdminRequest = TypeOf<typeof adminRequest>;
/** These requests are idempotent. */
export type SnapshotRequest = Extract<AdminRequest, { type: `${string}Snapshot` }>;

export const REFUSAL_CODES = ["REJECTED", "FULL", "IO", "NOT_FOUND", "BUSY"] as const;

/** The variant IDs differ from those of requests, because both use the same znode. */
const adminResponse = versioned(
  1,
  union({
    done: {
      id: 3,
      body: record({ clients: list(listedClient, { max: MAX_LISTED_CLIENTS }), total: u53 }),
    },
    failed: { id: 4, body: record({ message: str }) },
    /** A retry of this snapshot request would not help. */
    refused: { id: 7, body: record({ code: oneOf(...REFUSAL_CODES), message: str }) },
    restoring: { id: 9, body: restoreProgress },
  }),
);

export type AdminResponse = TypeOf<typeof adminResponse>;

/** The clients that were listed or evicted. `total` includes those beyond the limit. */
export interface AdminResult {
  readonly clients: readonly ListedClient[];
  readonly total: number;
  readonly progress?: RestoreProgress;
}

interface RequestOptions {
  /** The active servers of a group. A crashed one stays registered until its session expires. */
  readonly servers: readonly string[];
  /** Unique to this request. */
  readonly id: string;
  readonly timeoutMs: number;
}

/** Returns the first result. Throws TIMEOUT or FAILED, after which an eviction may still happen. */
export async function sendAdminRequest(
  client: ZooKeeperClient,
  request: AdminRequest,
  { servers, id, timeoutMs }: RequestOptions,
): Promise<AdminResult> {
  const data = encode(adminRequest, request);
  const deadline = new Latch();
  const timer = client.clock.after(timeoutMs, deadline.release);
  const results = servers.map(async (server) => {
    const path = childPath(NFS_REQUESTS_PATH, `${server}.${id}`);
    const response = await exchange(client, path, data, deadline);
    if (response !== undefined) return decodeResult(response);
    throw new OperationError("TIMEOUT", `no response within ${formatDuration(timeoutMs)}`);
  });
  try {
    return await Promise.any(results);
  } catch (error) {
    throw (error as AggregateError).errors[0];
  } finally {
    timer.cancel();
    deadline.release();
    await Promise.allSettled(results);
  }
}

/** Retries across a failover. Throws a refusal, and returns the problem if the outcome is unknown. */
export async function sendSnapshotRequest(
  request: SnapshotRequest,
  { client, group, newId }: { client: ZooKeeperClient; group: string; newId: () => string },
): Promise<RestoreProgress | string | undefined> {
  const { clock } = client;
  const deadlineMs = clock.nowMs() + SNAPSHOT_TIMEOUT_MS;
  let problem: string | undefined;
  for (; clock.nowMs() < deadlineMs; await sleep(clock, RETRY_MS)) {
    const all = [...(await readRegistrations(client, "nfs"))];
    const members = all.filter(([, each]) => each.group?.name === group);
    if (members.length === 0 && problem === undefined) break;
    const servers = members.flatMap(([name, each]) => (each.group?.isActive ? name : []));
    if (servers.length === 0) continue;
    // A successor must not start a restore that its predecessor reports as done.
    if (servers.length > 1 && "origin" in request) continue;
    try {
      const options = { servers, id: newId(), timeoutMs: ATTEMPT_TIMEOUT_MS };
      return (await sendAdminRequest(client, request, options)).progress;
    } catch (error) {
      if (isOperationError(error) && !["TIMEOUT", "FAILED"].includes(error.code)) throw error;
      problem = messageOf(error);
    }
  }
  if (problem !== undefined) return problem;
  throw refusalError(`no NFS server of group ${group} is active`, "See kelp health.");
}

/** Returns the response, or undefined at the deadline. */
async function exchange(client: ZooKeeperClient, path: string, data: Uint8Array, deadline: Latch) {
  try {
    await withRetries(client, async () => {
      await ensurePath(client, NFS_REQUESTS_PATH);
      await ignoreError("NODEEXISTS", client.create(path, data, { mode: "EPHEMERAL" }));
    });
    while (!deadline.isReleased) {
      const changed = new Latch();
      const node = await withRetries(client, () =>
        client.getData(path, { watch: changed.release }),
      );
      if (node.stat.version > 0) return node.data;
      await Promise.race([changed.released, deadline.released]);
    }
    return undefined;
  } finally {
    await deleteIfExists(client, path);
  }
}

function decodeResult(data: Uint8Array): AdminResult {
  const response = tryDecode(adminResponse, data);
  if (response?.type === "done") return response;
  if (response?.type === "restoring") return { clients: [], total: 0, progress: response };
  if (response?.type === "refused") throw new OperationError(response.code, response.message);
  throw new OperationError("FAILED", response?.message ?? "cannot decode the response");
}

export interface ResponderOptions {
  readonly client: ZooKeeperClient;
  readonly server: string;
  readonly log: Log;
  readonly handle: (request: AdminRequest) => Promise<AdminResult | AdminResponse>;
  readonly fail: (error: unknown) => void;
}

/** Executes each request for this server once. A slow request does not delay the others. */
export function serveAdminRequests(options: ResponderOptions): Pick<MemberList, "stop"> {
  const { client, server, log, handle, fail } = options;
  const respond = async (name: string, request: AdminRequest) => {
    const data = await handle(request)
      .then((result) => encode(adminResponse, { type: "done", ...result }))
      .catch((error: unknown) =>
        encode(adminResponse, { type: "failed", message: messageOf(error) }),
      );
    const path = childPath(NFS_REQUESTS_PATH, name);
    await withRetries(client, () => ignoreError("NONODE", client.setData(path, data)));
  };
  let seen = new Set<string>();
  return new MemberList({
    client,
    path: NFS_REQUESTS_PATH,
    onChange(members) {
      for (const [name, data] of members) {
        if (seen.has(name) || !name.startsWith(`${server}.`)) continue;
        const request = tryDecode(adminRequest, data);
        if (request === undefined) continue;
        respond(name, request).catch((error: unknown) =>
          log.warn("cannot respond to an admin request", { error }),
        );
      }
      seen = new Set(members.keys());
    },
    onFailure: fail,
  });
}
