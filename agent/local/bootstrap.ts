/** Initializes a cluster: its identity, its settings, a default S3 user and daemon credentials. */

import { existsSync } from "node:fs";
import { readdir, rm } from "node:fs/promises";
import { isIP } from "node:net";
import { hostname } from "node:os";
import { renewalTimeOf } from "../../cluster/auth/certificate.ts";
import { readKeyring } from "../../cluster/auth/key-file.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { listCentralConfig, setCentralConfig } from "../../cluster/coordination/central-config.ts";
import type { ControllerAccess } from "../../cluster/coordination/client-messenger.ts";
import { initCluster } from "../../cluster/coordination/cluster-node.ts";
import { CredentialStore, readCredential } from "../../cluster/coordination/credential-store.ts";
import { issueDaemonCredential } from "../../cluster/coordination/host-osds.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { controllerConfig } from "../../controller/daemon/controller-config.ts";
import { gatewayConfig } from "../../gateway/daemon/gateway-config.ts";
import {
  createKeyPair,
  DEFAULT_USER,
  findUnscopedKey,
  newUser,
  type User,
  type UserKey,
} from "../../gateway/users/user.ts";
import type { KeyHolder } from "../../gateway/users/user-directory.ts";
import { UserSeal } from "../../gateway/users/user-seal.ts";
import { UserStore } from "../../gateway/users/user-store.ts";
import { osdConfig } from "../../osd/config/osd-config.ts";
import { DAEMON_KINDS, type Daemon, definitionOf, ipOf } from "../layout/daemons.ts";
import { saveCredential } from "../layout/data-directory.ts";
import { credentialPath, idOf, kindOf, type Layout, tlsDirectory } from "../layout/layout.ts";

/** The definitions of the settings that `InitialSetting` can name. */
const TABLES = { controller: controllerConfig, gateway: gatewayConfig, osd: osdConfig };

export interface InitialSetting {
  readonly who: keyof typeof TABLES | "global";
  readonly name: string;
  readonly text: string;
}

/** Settings for interactive use: recovery starts after 20 seconds instead of 10 minutes. */
const LOCAL_SETTINGS: readonly InitialSetting[] = [
  { who: "controller", name: "down-out-interval", text: "20s" },
];

export interface BootstrapOptions {
  /** Cluster ID, used only if the cluster is new. */
  readonly id: string;
  readonly keyring: Keyring;
  readonly random: RandomSource;
  /** Applies the defaults for interactive use. */
  readonly isLocal?: boolean;
  /** The profile of the S3 data pool, such as "4+2". By default, the pool is replicated. */
  readonly erasure?: string | undefined;
  /** Applied in addition to the local defaults. */
  readonly settings?: readonly InitialSetting[];
  /** Replaces the default user's key. */
  readonly key?: UserKey | undefined;
}

/** Initializes the cluster, and resolves with the default user's access key. Idempotent. */
export async function bootstrapCluster(
  client: ZooKeeperClient,
  { id, keyring, random, isLocal, erasure, settings = [], key }: BootstrapOptions,
): Promise<KeyHolder> {
  // Store the settings first, or a waiting gateway could create its pools with the wrong profile.
  const defaults = isLocal ? [...LOCAL_SETTINGS] : [];
  if (erasure)
    for (const name of ["gateway-data-erasure", "fs-data-erasure"])
      defaults.push({ who: "controller", name, text: erasure });
  const prepare = () => storeMissingSettings(client, [...defaults, ...settings]);
  const wallMs = () => Math.floor(client.clock.wallMs());
  const { randomBytes } = random;
  const { type } = await initCluster(client, { id, wallMs: wallMs(), prepare });
  const users = new UserStore({ client, seal: new UserSeal(keyring), randomBytes });
  const user = await findDefaultUser(users);
  // A cluster that kelp cluster init created has neither the user nor the settings.
  if (type === "exists" && user === undefined) await prepare();
  const createKey = () => createKeyPair({ createdMs: wallMs(), randomBytes });
  return await ensureKey(users, user, key, createKey);
}

async function storeMissingSettings(
  client: ZooKeeperClient,
  settings: readonly InitialSetting[],
): Promise<void> {
  const stored = await listCentralConfig(client);
  for (const setting of settings) {
    const isStored = stored.some(({ who, name }) => who === setting.who && name === setting.name);
    if (!isStored) await setCentralConfig(client, TABLES, setting);
  }
}

export async function findDefaultUser(users: UserStore): Promise<User | undefined> {
  try {
    return await users.get(DEFAULT_USER);
  } catch (error) {
    if (isOperationError(error, "NOT_FOUND")) return undefined;
    throw error;
  }
}

/**
 * Returns the default user's key, and creates the user or the key if it is missing. A `preset`
 * replaces the key that has its access key, or else the first key that has the user's own rights.
 */
async function ensureKey(
  users: UserStore,
  found: User | undefined,
  preset: UserKey | undefined,
  createKey: () => UserKey,
): Promise<KeyHolder> {
  const sameAccessKey = found?.keys.find(({ accessKey }) => accessKey === preset?.accessKey);
  const existing = sameAccessKey ?? findUnscopedKey(found);
  // Without a preset, both sides are undefined, so any existing key is current.
  const isCurrent = preset?.secretKey.reveal() === sameAccessKey?.secretKey.reveal();
  if (found && existing && isCurrent) return { ...existing, user: found };
  // A key that only gets a new secret keeps its policy.
  const key = { ...sameAccessKey, ...(preset ?? createKey()) };
  if (found === undefined) {
    const user = await users.create(
      // The admin role applies to sign-in links. The S3 key does not get it (invariant A3).
      newUser({ name: DEFAULT_USER, role: "admin", keys: [key], createdMs: key.createdMs }),
      // If the default user was removed, the new one inherits its buckets.
      { reuseId: true },
    );
    return { ...key, user };
  }
  const isKept = ({ accessKey }: UserKey) => accessKey !== existing?.accessKey;
  const user = await users.update(DEFAULT_USER, (old) => ({
    ...old,
    keys: [key, ...old.keys.filter(isKept)],
  }));
  return { ...key, user };
}

/**
 * Issues the credentials that the daemons of `kelp up` lack, and revokes those of daemons that are
 * gone. `running` daemons are left alone, because they would not load a new key.
 */
export async function reconcileCredentials(
  access: ControllerAccess,
  directory: string,
  layout: Layout,
  running: readonly Daemon[] = [],
): Promise<void> {
  const needed = layout.tls ? layout.daemons.map(({ name }) => name) : [];
  const files = existsSync(tlsDirectory(directory)) ? await readdir(tlsDirectory(directory)) : [];
  for (const file of files) {
    const name = /^([a-z]+\.\d+)\.pem$/.exec(file)?.[1];
    if (name === undefined || !(kindOf(name) in DAEMON_KINDS) || needed.includes(name)) continue;
    // The file is deleted last, so that the next call finishes an interrupted revocation.
    await new CredentialStore(access).revoke(name);
    await rm(credentialPath(directory, name));
  }
  for (const name of needed) {
    const { role } = definitionOf(name);
    if (role === undefined || running.some((daemon) => daemon.name === name)) continue;
    const hosts = [ipOf(layout, name), "localhost"];
    // A gateway on a wildcard address is registered under the short host name.
    if (layout.listen) hosts.push(...hostname().split(".", 1));
    // Only a gateway's certificate is replaced because it lacks one of these names.
    const required = role === "gateway" ? hosts : [];
    const wallMs = access.client.clock.wallMs();
    const keyId = await readCurrentKeyId(credentialPath(directory, name), required, wallMs);
    if (keyId) {
      const stored = await readCredential(access.client, name);
      if (stored?.record.keyId === keyId) continue;
    }
    const credential = await issueDaemonCredential(access, role, idOf(name), hosts);
    await saveCredential(directory, name, credential);
  }
}

/**
 * Returns the key ID of the credential in the file. Returns undefined if the file is missing,
 * damaged, due for renewal or not valid for `hosts`.
 */
async function readCurrentKeyId(
  path: string,
  hosts: readonly string[],
  wallMs: number,
): Promise<string | undefined> {
  try {
    const { credential } = await readKeyring(path);
    if (credential === undefined) return undefined;
    const { certificate } = credential;
    const isCurrent = wallMs < renewalTimeOf(certificate);
    const isNamed = (host: string) =>
      isIP(host) ? certificate.checkIP(host) : certificate.checkHost(host);
    return isCurrent && hosts.every(isNamed) ? credential.principal.keyId : undefined;
  } catch (error) {
    if (isClusterError(error, "CONFIG_INVALID")) return undefined;
    throw error;
  }
}
