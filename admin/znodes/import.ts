/**
 * Writes a verified export to a server, in four passes over the file:
 *
 * 1. Check that the import can succeed, without changing anything.
 * 2. Create the znodes, and delete obsolete ones. A restrictive ACL gets a temporary entry for the
 *    importing session.
 * 3. Advance the sequence counters.
 * 4. Remove the temporary ACL entries.
 *
 * Each pass writes only what differs on the server, so a batch or a whole import can be repeated.
 *
 * Until pass 4, anyone who has the file's password has full access to the znodes with a temporary
 * entry. That is how a repeated import regains access after an interruption.
 */

import { assert } from "../../cluster/base/assert.ts";
import { equalBytes, utf8Size } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { sanitize } from "../../cluster/base/format.ts";
import { errorWithHint, type OperationError } from "../../cluster/base/operation-error.ts";
import { type RandomSource, randomUuid } from "../../cluster/runtime/machine.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { Chroot } from "../../cluster/zookeeper/client/connect-string.ts";
import {
  type Acl,
  aclList,
  CREATOR_ALL_ACL,
  formatAcl,
  OPEN_ACL,
  PERMS,
} from "../../cluster/zookeeper/protocol/acl.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import type { MultiOp } from "../../cluster/zookeeper/protocol/multi-records.ts";
import { childPath, parentOf, ROOT_PATH } from "../../cluster/zookeeper/protocol/path.ts";
import {
  ANY_VERSION,
  CREATE_FLAGS,
  sequenceCounter,
} from "../../cluster/zookeeper/protocol/records.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { znodeExists } from "../../cluster/zookeeper/recipe/znode-exists.ts";
import { isMasked } from "./export.ts";
import type { ExportedZnode, ExportFile } from "./export-file.ts";
import {
  isInSubtree,
  MAX_BATCH_ZNODES,
  retry,
  SYSTEM_PATH,
  settleAll,
  type TransferOptions,
} from "./transfer.ts";

/** Advance sequence counters past the imported children, to their old values, or not at all. */
export const COUNTER_MODES = ["children", "exact", "none"] as const;

export interface ImportOptions extends TransferOptions {
  readonly file: ExportFile;
  /** The path that the export's root gets. */
  readonly root: string;
  readonly overwrite: boolean;
  /** Znodes to delete from the server, children before their parents. */
  readonly obsolete?: readonly string[];
  readonly counters: (typeof COUNTER_MODES)[number];
  /** The server's jute.maxbuffer. */
  readonly maxRequestSize: number;
}

export interface ImportCounts {
  created: number;
  updated: number;
  unchanged: number;
}

interface ExistingZnode {
  readonly data: Uint8Array | undefined;
  readonly acl: readonly Acl[];
  readonly isEphemeral: boolean;
}

/** Bytes of a create request besides its path, data and ACL. */
const CREATE_OVERHEAD = 24;
/** Upper bound on the bytes of a create and a delete in a multi, besides their paths. */
const PAIR_OVERHEAD = 80;
/** Size at which a multi that advances counters is sent. */
const MAX_MULTI_BYTES = 128 << 10;
/** Maximum ACLs remembered as valid. */
const MAX_CHECKED_ACLS = 1_000;

/** Runs all passes. The client keeps the import's digest identity afterwards. */
export async function importTree(options: ImportOptions): Promise<ImportCounts> {
  const { client, file, root } = options;
  await client.addAuth("digest", `kelp-import:${file.password}`);
  await retry(client, () => client.sync());
  const { hasRestrictedAcl, counterSum } = await checkTarget(options);
  try {
    if (root !== ROOT_PATH) await retry(client, () => ensurePath(client, parentOf(root)));
    const counts = { created: 0, updated: 0, unchanged: 0 };
    for await (const batch of readBatches(options, "importing")) {
      for (const outcome of await writeBatch(options, batch)) counts[outcome] += 1;
    }
    await deleteObsolete(options);
    if (counterSum > 0) await advanceCounters(options, counterSum);
    if (hasRestrictedAcl) await restoreAcls(options);
    return counts;
  } catch (error) {
    if (!isZooKeeperError(error) && !isClusterError(error)) throw error;
    const repeat = options.overwrite ? "repeat the command" : "repeat it with --overwrite";
    const hint = `The import is incomplete. Fix the cause, then ${repeat}.`;
    throw errorWithHint("FAILED", error.message, hint, error);
  }
}

/** Yields the znodes with their new paths. Reports progress if the pass has a name. */
async function* readBatches(
  { file, root, onProgress }: ImportOptions,
  step?: string,
): AsyncGenerator<ExportedZnode[]> {
  // The two chroots only translate paths: one strips the old root, and the other adds the new one.
  const from = new Chroot(file.root);
  const to = new Chroot(root);
  let done = 0;
  for await (const batch of file.batches()) {
    yield batch.map((znode) => ({ ...znode, path: to.toServer(from.toClient(znode.path)) }));
    done += batch.length;
    if (step !== undefined) onProgress(step, done, file.znodeCount);
  }
}

// Pass 1: checks.

/**
 * Throws if the import cannot succeed. The result says whether passes 3 and 4 are needed:
 * `counterSum` is the sum of the sequence counters to reach.
 */
async function checkTarget(
  options: ImportOptions,
): Promise<{ hasRestrictedAcl: boolean; counterSum: number }> {
  const { client } = options;
  const checkedAcls = new Set<string>();
  let hasRestrictedAcl = false;
  let counterSum = 0;
  for await (const batch of readBatches(options, "checking")) {
    const newAcls: ExportedZnode[] = [];
    if (checkedAcls.size >= MAX_CHECKED_ACLS) checkedAcls.clear();
    for (const znode of batch) {
      checkPathAndSize(options, znode);
      if (!isOpen(znode.acl)) hasRestrictedAcl = true;
      counterSum += requiredCounter(options, znode);
      const key = aclKey(znode.acl);
      if (!checkedAcls.has(key)) newAcls.push(znode);
      checkedAcls.add(key);
    }
    await retry(client, () =>
      settleAll([
        ...batch.map((znode) => checkConflict(options, znode)),
        ...newAcls.map((znode) => checkAcl(options, znode)),
      ]),
    );
  }
  return { hasRestrictedAcl, counterSum };
}

function checkPathAndSize(options: ImportOptions, { path, data, acl }: ExportedZnode): void {
  const { isSystemPath, maxRequestSize } = options;
  if (isSystemPath(path)) {
    throw refusal(path, `${SYSTEM_PATH} belongs to the server`, "Choose another path with --to.");
  }
  const aclBytes = encode(aclList, temporaryAcl(acl)).byteLength;
  const size = CREATE_OVERHEAD + utf8Size(path) + (data?.byteLength ?? 0) + aclBytes;
  if (size <= maxRequestSize) return;
  throw refusal(
    path,
    `its request of ${size} bytes exceeds the limit of ${maxRequestSize}`,
    "Raise jute.maxbuffer on the server, and pass its value with --max-request-size.",
  );
}

/** Throws if a znode on the server is in the way of the imported one. */
async function checkConflict(options: ImportOptions, znode: ExportedZnode): Promise<void> {
  const { client, root, overwrite } = options;
  const { path } = znode;
  if (overwrite) {
    const existing = await readReplaceable(client, path);
    if (existing?.acl.some(isMasked)) {
      throw refusal(path, "it exists and its ACL denies ADMIN", "Pass credentials with --auth.");
    }
    return;
  }
  if (path === ROOT_PATH) {
    // "/" always exists, so it conflicts only if the import would replace its data or its ACL.
    const existing = await readReplaceable(client, path);
    if (existing === undefined) return;
    const isBlank = !existing.data?.byteLength && isOpen(existing.acl);
    if (isBlank || compare(znode, existing) === "unchanged") return;
    throw existsRefusal(path);
  }
  // If the topmost znodes do not exist, their descendants do not either.
  const isTopmost = root === ROOT_PATH ? parentOf(path) === ROOT_PATH : path === root;
  if (!isTopmost) return;
  if (await znodeExists(client, path)) throw existsRefusal(path);
}

/** Like `readExisting`, but refuses the import if the znode is unreadable or ephemeral. */
async function readReplaceable(client: ZooKeeperClient, path: string) {
  const existing = await readExisting(client, path).catch((error: unknown) => {
    if (!isZooKeeperError(error, "NOAUTH")) throw error;
    throw refusal(path, "it exists and its ACL denies READ", "Pass credentials with --auth.");
  });
  if (existing?.isEphemeral) {
    throw refusal(path, "it exists as an ephemeral znode", "Stop the client that owns it.");
  }
  return existing;
}

function existsRefusal(path: string): OperationError {
  return refusal(path, "it already exists", "Pass --overwrite, or choose another path with --to.");
}

/**
 * Throws if the server rejects the ACL. It sets the ACL on a random path that does not exist, which
 * changes nothing: servers validate the ACL before they look for the znode.
 */
async function checkAcl(
  { client, random }: ImportOptions,
  { path, acl }: ExportedZnode,
): Promise<void> {
  await ignoreError("NONODE", client.setAcl(`/${randomUuid(random)}`, acl)).catch(
    (error: unknown) => {
      if (!isZooKeeperError(error, "INVALIDACL")) throw error;
      throw refusal(
        path,
        `the server rejects its ACL, ${sanitize(acl.map(formatAcl).join(","))}`,
        "Enable the ACL's scheme on the server, or change the ACL and export again.",
      );
    },
  );
}

function refusal(path: string, reason: string, advice: string): OperationError {
  const hint = `Nothing was changed. ${advice}`;
  return errorWithHint("REJECTED", `cannot import ${path}: ${reason}`, hint);
}

// Pass 2: znodes.

async function writeBatch(
  { client, overwrite }: ImportOptions,
  batch: readonly ExportedZnode[],
): Promise<(keyof ImportCounts)[]> {
  let outcomes: (keyof ImportCounts)[] | undefined;
  return await retry(client, async (isRetry) => {
    const pairs = await settleAll(
      batch.map(async (znode) => {
        const mayExist = overwrite || isRetry || znode.path === ROOT_PATH;
        return { znode, existing: mayExist ? await readExisting(client, znode.path) : undefined };
      }),
    );
    // A retry sees this import's own writes, so only the first comparison counts.
    outcomes ??= pairs.map(({ znode, existing }) => compare(znode, existing));
    // Wait for the new ACLs, because ZooKeeper may check a pipelined request against the old ones.
    await settleAll(
      pairs
        .filter(({ znode, existing }) => existing && !isSameAcl(existing.acl, znode.acl))
        .map(({ znode }) => client.setAcl(znode.path, temporaryAcl(znode.acl))),
    );
    // A session's requests execute in order, so parents are created before their children.
    await settleAll(pairs.map(({ znode, existing }) => writeZnode(client, znode, existing)));
    return outcomes;
  });
}

async function writeZnode(
  client: ZooKeeperClient,
  { path, data, acl }: ExportedZnode,
  existing: ExistingZnode | undefined,
): Promise<void> {
  if (existing === undefined) await client.create(path, data ?? null, { acl: temporaryAcl(acl) });
  else if (!isSameData(existing.data, data)) await client.setData(path, data ?? null);
}

async function deleteObsolete(options: ImportOptions): Promise<void> {
  const { client, root, obsolete = [], onProgress } = options;
  for (const path of obsolete) assert(isInSubtree(path, root), `${path} is outside of ${root}`);
  for (let done = 0; done < obsolete.length; done += MAX_BATCH_ZNODES) {
    const batch = obsolete.slice(done, done + MAX_BATCH_ZNODES);
    await retry(client, () =>
      settleAll(batch.map((path) => ignoreError("NONODE", client.delete(path)))),
    );
    onProgress("deleting", done + batch.length, obsolete.length);
  }
}

async function readExisting(
  client: ZooKeeperClient,
  path: string,
): Promise<ExistingZnode | undefined> {
  const reads = Promise.all([client.getNullableData(path), client.getAcl(path)]);
  const found = await ignoreError("NONODE", reads);
  if (found === undefined) return undefined;
  const [{ data, stat }, { acl }] = found;
  return { data: data ?? undefined, acl, isEphemeral: stat.ephemeralOwner !== 0n };
}

function compare(znode: ExportedZnode, existing: ExistingZnode | undefined): keyof ImportCounts {
  if (existing === undefined) return "created";
  const isSame = isSameData(existing.data, znode.data) && isSameAcl(existing.acl, znode.acl);
  return isSame ? "unchanged" : "updated";
}

function isSameData(left: Uint8Array | undefined, right: Uint8Array | undefined): boolean {
  return left === undefined || right === undefined ? left === right : equalBytes(left, right);
}

// Pass 3: sequence counters. A counter is the number of children ever created, and no request sets
// it. The import therefore creates and deletes a child, within a multi so that no client sees it.

/** Returns the value that the znode's sequence counter must reach. 0 requires no work. */
function requiredCounter({ counters }: ImportOptions, znode: ExportedZnode): number {
  return { children: znode.minCounter, exact: znode.counter, none: 0 }[counters];
}

async function advanceCounters(options: ImportOptions, total: number): Promise<void> {
  const { client, onProgress } = options;
  let done = 0;
  for await (const batch of readBatches(options)) {
    const parents = batch.filter((znode) => requiredCounter(options, znode) > 0);
    done += parents.reduce((sum, znode) => sum + requiredCounter(options, znode), 0);
    await retry(client, async () => {
      const gaps = await settleAll(parents.map((znode) => measureGap(options, znode)));
      let remaining = gaps.reduce((sum, { size }) => sum + size, 0);
      for (const ops of buildCounterMultis(gaps, options.random)) {
        await client.multi(ops);
        // Each step of a counter takes two operations, a create and a delete.
        remaining -= ops.length / 2;
        onProgress("advancing sequence counters", done - remaining, total);
      }
    });
  }
}

interface CounterGap {
  readonly path: string;
  readonly size: number;
}

async function measureGap(options: ImportOptions, znode: ExportedZnode): Promise<CounterGap> {
  const { path } = znode;
  const { stat } = await options.client.getAcl(path);
  return { path, size: Math.max(0, requiredCounter(options, znode) - sequenceCounter(stat)) };
}

function* buildCounterMultis(
  gaps: readonly CounterGap[],
  random: RandomSource,
): Generator<MultiOp[]> {
  const name = `kelp-import-${randomUuid(random).slice(0, 8)}`;
  let ops: MultiOp[] = [];
  let bytes = 0;
  for (const gap of gaps) {
    const path = childPath(gap.path, name);
    for (let count = 0; count < gap.size; count++) {
      ops.push(
        { type: "create", path, data: undefined, acl: OPEN_ACL, flags: CREATE_FLAGS.PERSISTENT },
        { type: "delete", path, version: ANY_VERSION },
      );
      bytes += PAIR_OVERHEAD + 2 * utf8Size(path);
      if (bytes < MAX_MULTI_BYTES) continue;
      yield ops;
      ops = [];
      bytes = 0;
    }
  }
  if (ops.length > 0) yield ops;
}

// Pass 4: ACLs.

async function restoreAcls(options: ImportOptions): Promise<void> {
  for await (const batch of readBatches(options, "setting ACLs")) {
    const restricted = batch.filter(({ acl }) => !isOpen(acl));
    await settleAll(restricted.map((znode) => restoreAcl(options.client, znode)));
  }
}

async function restoreAcl(client: ZooKeeperClient, { path, acl }: ExportedZnode): Promise<void> {
  const current = await retry(client, () => client.getAcl(path));
  if (isSameAcl(current.acl, acl)) return;
  await retry(client, (isRetry) => {
    const request = client.setAcl(path, acl);
    // NOAUTH on a retry means that an earlier attempt removed this session's entry.
    return isRetry ? ignoreError("NOAUTH", request) : request;
  });
}

/** Adds full access for the importing session's identities, but for no other client. */
function temporaryAcl(acl: readonly Acl[]): readonly Acl[] {
  return isOpen(acl) ? acl : [...acl, ...CREATOR_ALL_ACL];
}

/** Whether everyone has all permissions. Any other ACL counts as restricted. */
function isOpen(acl: readonly Acl[]): boolean {
  return acl.some(({ perms, id }) => id.scheme === "world" && perms === PERMS.ALL);
}

function isSameAcl(left: readonly Acl[], right: readonly Acl[]): boolean {
  return aclKey(left) === aclKey(right);
}

/** Ignores order and duplicates, which do not affect access. */
function aclKey(acl: readonly Acl[]): string {
  return JSON.stringify([...new Set(acl.map(formatAcl))].sort());
}
