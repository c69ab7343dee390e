/**
 * Rebuilds the znode tree of a cluster that has lost all its monitors (invariant L10).
 *
 * The snapshot is restored into a temporary in-memory monitor, and updated from the OSDs through an
 * ordinary client. The result is a new snapshot. Nothing on disk changes, so the caller can still
 * refuse on the basis of the report.
 */
import { Keyring } from "../../cluster/auth/keyring.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { configError } from "../../cluster/base/error.ts";
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import type { ControllerAccess } from "../../cluster/coordination/client-messenger.ts";
import { initCluster } from "../../cluster/coordination/cluster-node.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { PATHS, SERVER_PATHS, SIGN_INS_PATH } from "../../cluster/coordination/paths.ts";
import { appendRecovery } from "../../cluster/coordination/recoveries.ts";
import { MemoryStore } from "../../cluster/kv/memory-store.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import {
  CLAIMS_PATH,
  decodeJournal,
  encodeJournal,
  readUserNames,
} from "../../gateway/users/user-journal.ts";
import { CheckpointReader } from "../../monitor/backup/checkpoint-reader.ts";
import { restoreTree, writeRestoredTree } from "../../monitor/backup/restore.ts";
import { encodeSnapshot, type TreeSnapshot } from "../../monitor/backup/snapshot-file.ts";
import { parseZooCfg } from "../../monitor/config/zoo-cfg.ts";
import { runMonitor } from "../../monitor/daemon/monitor-process.ts";
import { lastZxid } from "../../monitor/tree/state.ts";
import { createTree } from "../../monitor/tree/tree.ts";
import type { OsdExtract } from "./osd-extract.ts";
import { continueMap, type MergedMap, mergeOsdMaps } from "./recover-map.ts";

/** Added to the users' revision, so that a gateway that is still running reloads all users. */
const USER_REVISION_MARGIN = 1_000_000;
/** Long, because loading a large tree blocks the event loop, so the client cannot send pings. */
const SESSION_TIMEOUT_MS = 600_000;

/** A last change to the recovered tree, with the cluster key. No controller is running. */
export type TreeEdit = (access: ControllerAccess) => Promise<void>;

export interface RecoveryInput {
  readonly keyring: Keyring;
  readonly extracts: readonly OsdExtract[];
  /** Without a snapshot, only the map is recovered. */
  readonly snapshot: TreeSnapshot | undefined;
  /** The path in the daemons' connect string, or empty. */
  readonly chroot: string;
  readonly edit?: TreeEdit | undefined;
}

export interface RecoveryReport extends Pick<MergedMap, "stranded"> {
  readonly cluster: string;
  readonly osds: readonly OsdId[];
  /** OSDs that may hold data but were not read. */
  readonly missing: readonly OsdId[];
  /** The newest epoch that was found, and the epoch at which the cluster resumes. */
  readonly foundEpoch: Epoch;
  readonly epoch: Epoch;
  readonly zxid: number;
  readonly snapshot: { readonly createdMs: number; readonly zxid: number } | undefined;
  readonly userCount: number;
  readonly droppedSessions: number;
  readonly droppedEphemerals: number;
}

export interface RecoveredCluster {
  readonly report: RecoveryReport;
  /** Yields the snapshot file of the recovered tree. */
  file(): AsyncGenerator<Uint8Array>;
}

/** Builds the recovered tree in memory. It modifies the tree of `input.snapshot`. */
export async function recoverCluster(input: RecoveryInput): Promise<RecoveredCluster> {
  const { keyring, extracts, snapshot, chroot } = input;
  const { clock } = REAL_MACHINE;
  const cluster = checkSameCluster(extracts);
  if (snapshot !== undefined && snapshot.tree.znodes.find(chroot + PATHS.cluster) === undefined) {
    throw configError(`the snapshot has no cluster at ${chroot}${PATHS.root}; check --chroot`);
  }
  const createdMs = Math.floor(clock.wallMs());
  // Read the snapshot's zxid now, because `restoreTree` modifies its tree.
  const source = snapshot && { createdMs: snapshot.createdMs, zxid: lastZxid(snapshot.tree) };
  const tree = snapshot?.tree ?? createTree();
  // `isRecovered: false` raises the zxid even if the snapshot came from an earlier recovery.
  const restored = restoreTree({ tree, createdMs, isRecovered: false }, highestZxid(extracts));
  const { zxid, droppedSessions, droppedEphemerals } = restored;
  const store = new MemoryStore();
  await writeRestoredTree(store, restored);
  const { lastWritten, ...outcome } = await withMonitor(store, input, async (session) => {
    const { client } = session;
    const access = { client, acl: client.aclFor(PATHS.map), machine: REAL_MACHINE };
    const found = await initCluster(client, { id: cluster, wallMs: createdMs });
    if (found.cluster.id !== cluster) {
      const message = `the snapshot belongs to cluster ${found.cluster.id}, the OSDs to ${cluster}`;
      throw configError(message);
    }
    const { map, stranded } = await mergeOsdMaps(access, extracts);
    const epoch = await continueMap(access);
    await appendRecovery(client, { zxid, mapEpoch: map.epoch });
    await invalidateCredentialCaches(client);
    // Create the servers' znodes. A server whose credential was issued after the snapshot can still
    // connect, but may not create them.
    for (const path of Object.values(SERVER_PATHS).flat()) await ensurePath(client, path);
    const userCount = (await readUserNames({ client })).length;
    const missing = findMissingOsds(map, extracts);
    await input.edit?.(session);
    const lastWritten = client.lastZxid;
    // Wait until `store` has a checkpoint with all writes, because closing the monitor does not
    // write one. The reader yields its first entry only then.
    for await (const _ of new CheckpointReader(store, clock, lastWritten)) break;
    return { lastWritten, foundEpoch: map.epoch, epoch, stranded, missing, userCount };
  });
  const osds = extracts.map(({ osd }) => osd).sort((left, right) => left - right);
  const dropped = { droppedSessions, droppedEphemerals };
  // `withMonitor` has closed `store`. A new MemoryStore reopens its content.
  const checkpoint = new CheckpointReader(new MemoryStore(store), clock, lastWritten);
  const info = { createdMs: source?.createdMs ?? createdMs, isRecovered: true };
  return {
    report: { cluster, osds, zxid, snapshot: source, ...outcome, ...dropped },
    file: () => encodeSnapshot(checkpoint, info, { keyring, random: REAL_MACHINE }),
  };
}

/** Returns the cluster's ID. Throws CONFIG_INVALID for a duplicate OSD or mixed clusters. */
export function checkSameCluster(extracts: readonly OsdExtract[]): string {
  const { cluster, osd: first } = assertDefined(extracts[0], "at least one OSD");
  const uuids = new Set<string>();
  for (const { osd, uuid, cluster: other } of extracts) {
    if (other !== cluster) {
      throw configError(`osd.${first} belongs to cluster ${cluster}, but osd.${osd} to ${other}`);
    }
    if (uuids.has(uuid)) throw configError(`osd.${osd} was given twice`);
    uuids.add(uuid);
  }
  return cluster;
}

/** The highest zxid that the OSDs know of, from earlier recoveries and from skipped snapshots. */
function highestZxid(extracts: readonly OsdExtract[]): number {
  let highest = 0;
  for (const { recoveryZxid, parts } of extracts) {
    highest = Math.max(highest, recoveryZxid);
    for (const { label } of parts) highest = Math.max(highest, label.manifest?.zxid ?? 0);
  }
  return highest;
}

/**
 * Returns the OSDs without an extract that may hold data: those that have booted at some time
 * (`born`), and were neither destroyed nor declared lost since they were last up.
 */
function findMissingOsds({ osds }: OsdMap, extracts: readonly OsdExtract[]): OsdId[] {
  const present = new Set(extracts.map(({ uuid }) => uuid));
  const missing = [...osds].filter(([, { uuid, born, destroyed, up, upFrom, lostAt }]) => {
    const isLost = !up && lostAt > upFrom;
    return born > 0 && !destroyed && !isLost && !present.has(uuid);
  });
  return missing.map(([osd]) => osd).sort((left, right) => left - right);
}

/** Ends dashboard sessions, which may have been signed out, and makes gateways reload all users. */
async function invalidateCredentialCaches(client: ZooKeeperClient): Promise<void> {
  const signIns = await ignoreError("NONODE", client.getChildren(SIGN_INS_PATH));
  for (const name of signIns?.children ?? []) await client.delete(childPath(SIGN_INS_PATH, name));
  const revision = decodeJournal((await client.getData(PATHS.user)).data).revision;
  const journal = { revision: revision + USER_REVISION_MARGIN, recentChanges: [] };
  await client.setData(PATHS.user, encodeJournal(journal));
  // The user store creates this znode only at revision 0, which the margin has just skipped.
  await ensurePath(client, CLAIMS_PATH);
}

/** Runs a standalone monitor on `store`, on a free loopback port, and closes both afterwards. */
async function withMonitor<T>(
  store: KvStore,
  { keyring: given, chroot }: RecoveryInput,
  body: (session: ControllerAccess) => Promise<T>,
): Promise<T> {
  // The parser needs a directory and a port, but the monitor uses `store` and the port in `member`.
  const text = `dataDir=/\nclientPort=2181\nmaxSessionTimeout=${SESSION_TIMEOUT_MS}\n`;
  const cfg = { ...parseZooCfg({ path: "zoo.cfg", text }), maxTreeBytes: Number.MAX_SAFE_INTEGER };
  // Use only the cluster keys. The caller's credential may be expired, or revoked in this tree.
  const keyring = Keyring.parse("the cluster key", given.exportClusterKeys());
  const shutdown = new Shutdown(SILENT_LOG);
  // A fatal error of the monitor rejects `failed`, which ends the wait for `body`.
  let fail: (error: unknown) => void = () => {};
  const failed = new Promise<never>((_, reject) => {
    fail = reject;
  });
  const run = async (): Promise<T> => {
    const { clientAddress } = await runMonitor({
      machine: REAL_MACHINE,
      config: { cfg, member: { id: 1, client: { host: "127.0.0.1", port: 0 } } },
      store,
      keyring,
      version: "",
      log: SILENT_LOG,
      shutdown,
      fail,
    });
    const session = { keyring, ...REAL_MACHINE, sessionTimeoutMs: SESSION_TIMEOUT_MS };
    if (chroot !== "") {
      const root = openCoordinator({ ...session, coordinator: clientAddress });
      await ensurePath(root, chroot).finally(() => root.close());
    }
    const client = openCoordinator({ ...session, coordinator: clientAddress + chroot });
    return await body({ machine: REAL_MACHINE, client, keyring }).finally(() => client.close());
  };
  return await Promise.race([run(), failed]).finally(() => shutdown.close());
}
