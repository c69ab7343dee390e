/**
 * Rotation of the cluster key (invariants S9 and S10). It has three stages. Each gives the hosts
 * new key files, and restarts their daemons. A daemon uses its current key, and accepts both.
 *
 *   stage    current key   also accepted    once every daemon has restarted
 *   accept   old           new (`next`)
 *   switch   new           old (`previous`) add the new accounts to ACLs, reseal secrets, back up
 *   retire   new                            remove the old accounts and credentials, back up
 *
 * The *accounts* are the coordinator logins that are derived from a key. To *reseal* a stored
 * secret is to encrypt it again with the new key.
 *
 * Processes at adjacent stages work together. The stage is that of the operator's key file, and is
 * not read from the cluster, which a thief of the old key can write. Each stage may be repeated.
 */
import { findPool } from "../../client/service-pools.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { EMPTY_BYTES, equalBytes, utf8 } from "../../cluster/base/bytes.ts";
import { formatQuantity } from "../../cluster/base/format.ts";
import {
  errorWithHint,
  isOperationError,
  refusalError,
} from "../../cluster/base/operation-error.ts";
import { listCentralConfig } from "../../cluster/coordination/central-config.ts";
import { loadRevocations } from "../../cluster/coordination/credential-renewal.ts";
import { CredentialStore } from "../../cluster/coordination/credential-store.ts";
import { encryptsDisks } from "../../cluster/coordination/disk-encryption.ts";
import { readJoinedHosts } from "../../cluster/coordination/host-store.ts";
import { loginOf, resetAcls } from "../../cluster/coordination/identity.ts";
import {
  generationIdOf,
  lockRotation,
  readRotation,
} from "../../cluster/coordination/key-rotation.ts";
import { KEY_ROTATION_PATH, PATHS } from "../../cluster/coordination/paths.ts";
import { GATEWAY_APPLICATION, GATEWAY_POOL_NAMES } from "../../cluster/map/pool-info.ts";
import type { KeyNeeds } from "../../cluster/message/agent.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { controllerConfig } from "../../controller/daemon/controller-config.ts";
import { parseKeyEntry } from "../../gateway/store/key-store.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import {
  KEY_STORE_OBJECT,
  ROOT_TITLES,
  RootObject,
  WEBHOOKS_OBJECT,
} from "../../gateway/store/roots.ts";
import {
  DEFAULT_TIMEOUT_MS,
  requireRestartable,
  restartOptions,
  restartSelected,
} from "../cluster/restart.ts";
import { type OperationContext, openOsds, type Session } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { decodeBackup, loadBackup } from "../recovery/catalog-backup.ts";
import { findSnapshotPool, SnapshotPool } from "../recovery/snapshot-pool.ts";
import { openIndex } from "../s3/gateway.ts";
import { count, json, type Shape, text } from "../view/json-schema.ts";
import { resolveSettings } from "../view/settings.ts";
import { openVolumes } from "../volumes/volumes.ts";
import {
  issueHostFiles,
  listMonitorsWithKey,
  listOutdatedDaemons,
  queryHosts,
  requireConfirmedHosts,
  requireEntitledHosts,
  updateHostKeys,
} from "./key-distribution.ts";
import { resealSecrets } from "./secret-registry.ts";

/** The registration of a daemon that did not stop cleanly lasts until its session expires. */
const REGISTRATION_WAIT_MS = 60_000;

/** `confirm` lists the fingerprints of trusted hosts. `skip` names hosts or daemons to omit. */
const input = { ...restartOptions, confirm: json.array(text), skip: json.array(text) };
type RotationInput = Shape<typeof input>;

export interface RotationFiles {
  /** Reads the fingerprint of this machine's agent, which needs no confirmation. */
  readLocalFingerprint(): Promise<string>;
  /** The new and the old key, for the stage "retire". Undefined if their file was lost. */
  readonly bothKeys?: Keyring | undefined;
}

/** A keyring with a single key counts as "retire", even if no rotation is in progress. */
export function stageOf({ next, previous }: Keyring) {
  if (next !== undefined) return "accept";
  return previous === undefined ? "retire" : "switch";
}

export const rotateClusterKey = defineOperation({
  name: "cluster-key.rotate",
  summary: "Complete one stage of a rotation of the cluster key",
  allow: [],
  input,
  output: "internal",
  async run(context, input, files: RotationFiles) {
    const { session, caller } = context;
    const { client, keyring } = session;
    const stage = stageOf(keyring);
    // Log in as the superuser: a thief of the old key may have set ACLs that exclude the owner.
    await client.addAuth("digest", loginOf(keyring, "super"));
    if (stage === "accept") await lockRotation(client, keyring);
    if (stage === "retire") await requireLatestKey(session);
    await distributeKeys(context, input, files);
    if (stage === "accept") return { stage, oldCredentials: [], hasSnapshot: false };
    if (stage === "switch") await recordRotation(session);
    await requirePoolRecord(context);
    // The stage "retire" repeats the steps below, and needs the old key for them. Until the last
    // restart, a command with that key could still create znodes and secrets.
    const { bothKeys } = files;
    if (bothKeys !== undefined) {
      await client.addAuth("digest", loginOf(bothKeys.oldest, "owner"));
      await withRetries(client, () => loadRevocations({ client, keyring: bothKeys }));
    }
    caller.progress?.printLine("updating the ACLs");
    // Ephemeral znodes include the daemons' registrations, whose ACLs show their stage.
    await resetAcls(client, { skipsEphemerals: stage === "switch" });
    caller.progress?.printLine("encrypting the stored secrets");
    await resealSecrets({ ...session, keyring: bothKeys ?? keyring });
    const store = new CredentialStore(session);
    const credentials = await store.list();
    const oldCredentials = [...credentials]
      .filter(([, { generation }]) => generation !== generationIdOf(keyring))
      .map(([name]) => name);
    if (stage === "retire") {
      for (const name of oldCredentials) await store.revoke(name);
      await withRetries(client, () => ignoreError("NONODE", client.delete(KEY_ROTATION_PATH)));
    }
    caller.progress?.printLine("waiting for the automatic backups");
    const hasSnapshot = await waitForBackups(context, input);
    const iscsiGrants = stage === "retire" ? await listIscsiGrants(context) : [];
    const hasEncryptedDisks = await encryptsDisks(client);
    return { stage, oldCredentials, hasSnapshot, iscsiGrants, hasEncryptedDisks };
  },
  audit: (_, { stage }) => `completed the stage "${stage}" of a cluster key rotation`,
});

export const rekeyHost = defineOperation({
  name: "cluster-key.rekey-host",
  summary: "Issue new key files for a host that has missed a rotation",
  allow: [],
  input: { host: text, id: count },
  output: "internal",
  async run(context, { host, id }, needs: KeyNeeds) {
    const { session } = context;
    const record = (await readJoinedHosts(session.client)).get(host);
    if (record?.id !== id) {
      throw refusalError(`host ${host} was removed from the cluster`, "Add it with kelp join.");
    }
    // Check `needs` against the host's record. They come from the host's layout file, into which
    // its daemons can write anything (invariant S33).
    const advice = `If you trust it, rejoin it with kelp host replace ${host}.`;
    if (needs.address !== record.address)
      throw refusalError(`${host} has the address ${record.address}, not ${needs.address}`, advice);
    await requireEntitledHosts(context, new Map([[host, needs]]), () => advice);
    if (session.keyring.credential && (await readRotation(session.client)) !== undefined) {
      const hint = "Pass the file of kelp auth rotate-cluster-key with --key-file.";
      throw refusalError("an admin credential cannot do this during a rotation", hint);
    }
    return await issueHostFiles(session, needs);
  },
  audit: ({ host }) => `issued new key files for host ${host}`,
});

/**
 * Lists the grants whose CHAP secrets the old key could read. The operator must replace them,
 * because doing so here would cut off their clients.
 */
async function listIscsiGrants(context: OperationContext) {
  const grants: { volume: string; initiator: string }[] = [];
  const { catalog } = (await openVolumes(context)).volumes;
  for await (const { name, initiators = [] } of catalog.listVisible())
    for (const [initiator] of initiators) grants.push({ volume: name, initiator });
  return grants;
}

async function recordRotation({ client, keyring }: Session): Promise<void> {
  await withRetries(client, async () => {
    await ignoreError("NODEEXISTS", client.create(KEY_ROTATION_PATH));
    await client.setData(KEY_ROTATION_PATH, utf8(generationIdOf(keyring.newest)));
  });
}

/**
 * Throws if the cluster is rotating to another key. A backup of the old key file has a single key,
 * so it looks like the stage "retire", and using it would retire the new key.
 */
async function requireLatestKey({ client, keyring }: Session): Promise<void> {
  const rotatingTo = await readRotation(client);
  if (rotatingTo === undefined || rotatingTo === generationIdOf(keyring)) return;
  throw refusalError("a rotation to another key is unfinished", "Name the file of that rotation.");
}

/**
 * Throws if the gateways' index pool exists but is not recorded in the coordinator. Its master keys
 * and webhooks would then appear not to exist, and would not be resealed (invariant S10).
 */
export async function requirePoolRecord(context: OperationContext): Promise<void> {
  const map = await context.map();
  const recorded = await readRecordedPools(context.session.client);
  if (recorded !== undefined && map.poolSettings.has(recorded.index)) return;
  const poolName = GATEWAY_POOL_NAMES.index;
  if (findPool({ application: GATEWAY_APPLICATION, poolName }, map) === undefined) return;
  const hint = "Start or restart a gateway, and then repeat this command.";
  throw errorWithHint("FAILED", `pool ${poolName} is not recorded as the index pool`, hint);
}

/**
 * Gives the hosts the key files of this stage, and restarts their daemons. Throws unless every
 * running daemon that is not skipped has then reached the stage.
 */
async function distributeKeys(
  context: OperationContext,
  input: RotationInput,
  files: RotationFiles,
) {
  const { session, caller } = context;
  const { keyring } = session;
  const hosts = await queryHosts(context, input.skip);
  if (hosts.length > 0) await requireRestartable(context, input);
  // Only the stage "accept" sends secrets, so only it needs to check who receives them.
  if (keyring.next !== undefined) {
    const requests = new Map(hosts.map(({ agent, request }) => [agent.uuid, request]));
    await requireEntitledHosts(context, requests, (host) => `Stop it, and add --skip ${host}.`);
    requireConfirmedHosts(context, hosts, [...input.confirm, await files.readLocalFingerprint()]);
    await recordRotation(session);
    await context.audit("started distributing a new cluster key");
  }
  const outdated = new Set<string>();
  for (const host of hosts) {
    caller.progress?.printLine(`updating the key files at ${host.request.address}`);
    const daemons = await updateHostKeys(context, host);
    for (const name of daemons) outdated.add(name);
  }
  const agents = hosts.map(({ agent }) => agent);
  if (outdated.size > 0) await restartSelected(context, input, agents, outdated);
  const whyNot = async () => {
    // Throws unless a controller responds. Without one, an empty list of outdated daemons could
    // mean that no daemon is running.
    await context.request({ type: "queryStatus" }, "status");
    const all = [
      ...(await listOutdatedMonitors(session, files)),
      ...(await listOutdatedDaemons(session)),
    ];
    const names = all.filter((name) => !input.skip.includes(name));
    if (names.length === 0) return undefined;
    return `${formatQuantity(names.length, "daemon")} must restart with new key files: ${names.join(", ")}`;
  };
  const hint =
    "Give them this rotation's key file, or credentials issued with it. Restart them one at a " +
    "time, and then repeat this command.";
  if (outdated.size > 0)
    return await context.waitUntil(whyNot, { timeoutMs: REGISTRATION_WAIT_MS, hint });
  const problem = await whyNot();
  if (problem !== undefined) throw errorWithHint("REJECTED", problem, hint);
}

/**
 * Returns the monitors that still accept the old key in the stage "retire", or do not yet accept
 * the new key in the stage "accept". Returns none in the stage "switch", which changes no accepted
 * key, and none if the old key is lost.
 */
async function listOutdatedMonitors(session: Session, { bothKeys }: RotationFiles) {
  const { keyring } = session;
  if (bothKeys?.previous) return await listMonitorsWithKey(session, bothKeys.previous);
  if (keyring.next === undefined) return [];
  const updated = await listMonitorsWithKey(session, keyring.next);
  return (await listMonitorsWithKey(session, keyring)).filter((name) => !updated.includes(name));
}

/** Waits until disaster recovery needs only the new key. Returns false if snapshots are off. */
async function waitForBackups(
  context: OperationContext,
  { timeoutMs = DEFAULT_TIMEOUT_MS }: RotationInput,
) {
  const { client } = context.session;
  const hint = "Check kelp health --detail, and then repeat this command.";
  const options = { timeoutMs, hint };
  await context.waitUntil(() => findStaleBackup(context), options);
  const settings = resolveSettings(controllerConfig, await listCentralConfig(client), "controller");
  const pool = settings.find(({ name }) => name === "snapshot-pool")?.value;
  if (!pool) return false;
  // Any write to the configuration makes a snapshot due. This write erases nothing, because the
  // settings are in the znode's children.
  const { mzxid } = await withRetries(client, () => client.setData(PATHS.config, EMPTY_BYTES));
  const snapshots = new SnapshotPool(
    await openOsds(context),
    findSnapshotPool(await context.map(), pool),
  );
  await context.waitUntil(async () => {
    const isFresh = (await snapshots.list()).some(({ zxid }) => zxid >= mzxid);
    return isFresh ? undefined : "no new snapshot has been stored";
  }, options);
  return true;
}

/**
 * Returns why the coordinator's backup of the master keys or the webhooks differs from the
 * original, or undefined if both match or the cluster has no gateway pools.
 */
async function findStaleBackup(context: OperationContext): Promise<string | undefined> {
  const opened = await openIndex(context).catch((error: unknown) => {
    if (!isOperationError(error, "NO_GATEWAY")) throw error;
  });
  if (opened === undefined) return undefined;
  const { index } = opened;
  for (const object of [KEY_STORE_OBJECT, WEBHOOKS_OBJECT] as const) {
    const backup = await loadBackup(context.session.client, { pool: index.pool, object });
    if (backup.isDamaged) return `the backup of ${ROOT_TITLES[object]} is incomplete`;
    const copies = (decodeBackup(backup)?.entries ?? []).values();
    for await (const entry of new RootObject(index, object).listOmapEntries()) {
      // Entries and copies are compared in order. A damaged master key is not backed up.
      if (object === KEY_STORE_OBJECT && parseKeyEntry(entry) === undefined) continue;
      const copy = copies.next().value;
      if (!equalBytes(entry.value, copy?.value ?? EMPTY_BYTES))
        return `the backup of ${ROOT_TITLES[object]} is not up to date`;
    }
    // A repair would restore the remaining copies, which the old key has encrypted.
    if (!copies.next().done) return `${ROOT_TITLES[object]} lacks entries that its backup has`;
  }
  return undefined;
}
