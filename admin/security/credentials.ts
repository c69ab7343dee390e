/**
 * Operations on credentials and join tokens. A *credential* is a file with the certificate and the
 * secrets that give a daemon or an operator one role. A *join token* lets a host join the cluster.
 *
 * The admin API can run none of these operations, because a credential or a token can yield the
 * cluster key.
 */
import { keyIdOf } from "../../cluster/auth/certificate.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { errorWithHint, refusalError, usageError } from "../../cluster/base/operation-error.ts";
import { describePrincipal, ROLES } from "../../cluster/base/principal.ts";
import type { CoordinatorAccess } from "../../cluster/coordination/client-messenger.ts";
import { readCluster } from "../../cluster/coordination/cluster-node.ts";
import {
  type CredentialRecord,
  CredentialStore,
  DEFAULT_LIFETIME_MS,
  hasTrustedRights,
  MAX_ADMINS,
  MAX_HOSTS,
  MAX_LIFETIME_MS,
  MAX_POOLS,
  type PreparedCredential,
  readCredential,
  SHARED_ROLES,
} from "../../cluster/coordination/credential-store.ts";
import { findOrRestoreHost } from "../../cluster/coordination/host-osds.ts";
import {
  DEFAULT_TOKEN_ROLES,
  HOST_ROLES,
  type HostRole,
  MONITOR_COUNT,
  readJoinedHosts,
} from "../../cluster/coordination/host-store.ts";
import {
  formatToken,
  listTokens,
  MAX_TOKEN_SERVERS,
  parseToken,
  revokeToken,
  SECRET_SIZE,
  storeToken,
  tokenIdOf,
} from "../../cluster/coordination/join-tokens.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import { checkRack } from "../../cluster/map/osd-hosts.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import type { Session } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { json, optionalFlag, text } from "../view/json-schema.ts";

/** Daemons check for renewal every two seconds, so a shorter certificate could expire first. */
export const MIN_LIFETIME_MS = 10_000;
export const MAX_TOKEN_LIFETIME_MS = 365 * 86_400_000;
export const CREDENTIAL_NAME = /^[a-z0-9][a-z0-9._-]{0,47}$/;

/** A credential with one of these roles can obtain the cluster key. */
const ADMIN_ROLES = ["admin", "monitor"];
const name = json.matching(CREDENTIAL_NAME);
const hosts = json.optional(json.array(text, { maxItems: MAX_HOSTS }));
const pools = json.array(text, { maxItems: MAX_POOLS });
const lifetimeMs = json.integer({ minimum: MIN_LIFETIME_MS, maximum: MAX_LIFETIME_MS });
const terms = { hosts, lifetimeMs: json.optional(lifetimeMs) };
/** How long the replaced key stays valid after a rotation. */
const graceMs = json.integer({ minimum: 0, maximum: MAX_LIFETIME_MS });

/** Saves a new key durably before the cluster records it, so that a crash cannot lose the key. */
export type SaveKey = (
  text: string,
  keyId: string,
) => Promise<{
  /** What to do with the saved key if it is unknown whether the cluster recorded it. */
  readonly hint: string;
  /** Called once the cluster has recorded the key. */
  commit?(): Promise<void>;
  /** Called if the cluster has certainly not recorded the key. */
  discard(): Promise<unknown>;
}>;

export type CredentialEntry = ReturnType<typeof toEntry>;

export const listCredentials = defineOperation({
  name: "credential.list",
  summary: "List credentials",
  allow: ROLES,
  input: {},
  output: "internal",
  async run(context) {
    const map = await context.map();
    const records = await new CredentialStore(context.session).list();
    return [...records].map(([name, record]) => toEntry(name, record, map));
  },
  audit: "read-only",
});

export const createCredential = defineOperation({
  name: "credential.create",
  summary: "Issue a credential",
  allow: [],
  input: { name, role: json.enum(ROLES), pools, ...terms },
  output: "internal",
  async run(context, input, save: SaveKey) {
    const { name, role, hosts = [], lifetimeMs = DEFAULT_LIFETIME_MS } = input;
    if (role !== "client" && input.pools.length > 0) throw usageError("--pool needs --role client");
    const store = new CredentialStore(context.session);
    const map = await context.map();
    const pools = [...new Set(input.pools)].map((pool) => findPool(map, pool));
    if ((await readCredential(context.session.client, name)) !== undefined)
      throw refusalError(
        `credential "${name}" already exists`,
        "Replace it with kelp auth rotate.",
      );
    if (role === "admin") await requireRoomForAdmin(store);
    const prepared = await store.prepare(name, { role, pools, hosts, lifetimeMs });
    const record = await saveAndCommit(store, prepared, save);
    return toEntry(name, record, map);
  },
  announce: ({ role }) => ADMIN_ROLES.includes(role) && "access",
  audit: (input) => `created ${describePrincipal(input)}`,
});

export const shareCredential = defineOperation({
  name: "credential.share",
  summary: "Fetch a credential that replicas share, and issue it if it does not exist",
  allow: [],
  input: { name, role: json.enum(SHARED_ROLES), hosts },
  output: "internal",
  async run(context, { name, role, hosts }) {
    const map = await context.map();
    const shared = await new CredentialStore(context.session).getOrCreate(name, role, hosts);
    if (shared !== undefined) return { ...shared, entry: toEntry(name, shared.record, map) };
    const problem = `credential "${name}" exists and is not a shared ${role} credential`;
    throw refusalError(problem, "Choose another name, or revoke it.");
  },
  audit: (input, { isNew }) => (isNew ? `created ${describePrincipal(input)}` : undefined),
});

export const rotateCredential = defineOperation({
  name: "credential.rotate",
  summary: "Replace the key of a credential",
  allow: [],
  input: { name, graceMs, role: json.optional(json.enum(ROLES)), pools, ...terms },
  output: "internal",
  async run(context, { name, graceMs, role, pools, ...given }, save: SaveKey) {
    const store = new CredentialStore(context.session);
    const previous = await readCredential(context.session.client, name);
    if (previous === undefined) throw notFound(name, "List credentials with kelp auth ls.");
    const map = await context.map();
    const { record } = previous;
    // After a rotation of the cluster key, a thief of the old key may have altered the record.
    // Unless the new key has authenticated it, the operator must restate its terms (invariant S9).
    // `role` and `pools` only confirm the record, and never change it.
    const isTrusted = hasTrustedRights(context.session.keyring, name, record);
    if (role || pools.length > 0 || !isTrusted) {
      const confirmed = pools.map((pool) => findPool(map, pool));
      const hasUnconfirmedPool = record.pools.some((id) => !confirmed.includes(id));
      if (role !== record.role || hasUnconfirmedPool) {
        throw refusalError(
          `the recorded role and pools of "${name}" are not confirmed`,
          "An old cluster key may have altered them. Name the expected ones with --role and " +
            "--pool. If kelp auth ls shows others, revoke the credential and create it again.",
        );
      }
    }
    const { hosts = record.hosts, lifetimeMs = record.lifetimeMs } = given;
    const keepsRecordedHosts = !given.hosts && hosts.length > 0;
    const keepsRecordedLifetime = !given.lifetimeMs && lifetimeMs !== DEFAULT_LIFETIME_MS;
    if (!isTrusted && (keepsRecordedHosts || keepsRecordedLifetime)) {
      throw refusalError(
        `an old cluster key may have altered the host names or lifetime of "${name}"`,
        "Set them with --host and --lifetime, or revoke the credential and create it again.",
      );
    }
    const prepared = await store.prepare(name, { ...record, hosts, lifetimeMs }, previous);
    const rotated = await saveAndCommit(store, prepared, save, graceMs);
    const entry = toEntry(name, rotated, map);
    return { entry, hasWrappedKey: record.wrappedKey !== undefined };
  },
  announce: (_, { entry }) => ADMIN_ROLES.includes(entry.role) && "access",
  audit: (_, { entry }) => `rotated ${describePrincipal(entry)}`,
});

export const issueNbdCredential = defineOperation({
  name: "credential.issue-nbd",
  summary: "Issue or replace the TLS certificate of an NBD client",
  allow: [],
  input: { name, lifetimeMs: json.optional(lifetimeMs), rotate: optionalFlag, graceMs },
  output: "internal",
  // QEMU cannot renew its certificate, so the default lifetime is the longest one.
  async run({ session }, { name, lifetimeMs = MAX_LIFETIME_MS, rotate, graceMs }, save: SaveKey) {
    const spec = { role: "client", pools: [], hosts: [], lifetimeMs } as const;
    const store = new CredentialStore(session);
    const previous = await readNbdCredential(session, name, rotate);
    const prepared = await store.prepare(name, spec, previous);
    const { keyId, expiresAtMs } = await saveAndCommit(store, prepared, save, graceMs);
    return { name, keyId, expiresAtMs };
  },
  audit: ({ name, rotate }) =>
    `${rotate ? "rotated" : "created"} ${describePrincipal({ role: "client", name })}`,
});

export const revokeCredential = defineOperation({
  name: "credential.revoke",
  summary: "Revoke a credential and close its connections",
  allow: [],
  input: { name, force: optionalFlag },
  output: "internal",
  async run({ session }, { name, force }) {
    if (!force && (await readCredential(session.client, name)) === undefined)
      throw notFound(name, "If disaster recovery lost its record, use --force.");
    if (session.keyring.credential?.principal.name === name) {
      const hint = "Use another admin credential or the cluster key.";
      throw refusalError(`credential "${name}" cannot revoke itself`, hint);
    }
    await new CredentialStore(session).revoke(name);
    return { name };
  },
  audit: ({ name }) => `revoked credential "${name}"`,
});

export const createJoinToken = defineOperation({
  name: "token.create",
  summary: "Create a token with which hosts can join",
  allow: [],
  input: {
    roles: json.optional(json.array(json.enum(HOST_ROLES))),
    lifetimeMs: json.integer({ minimum: 1, maximum: MAX_TOKEN_LIFETIME_MS }),
    uses: json.optional(json.integer({ minimum: 1 })),
    host: json.optional(text),
    rack: json.optional(text),
  },
  output: "internal",
  run({ session }, { roles, lifetimeMs, host, rack, uses }) {
    // The monitor role yields the cluster key, so by default its token works only once.
    const defaultUses = roles?.includes("monitor") ? 1 : undefined;
    return createToken(session, roles, lifetimeMs, uses ?? defaultUses, host, rack);
  },
  audit: ({ host }, { id, roles }) =>
    `created join token ${id} for ${host ? `host ${host} with ` : ""}the roles ${roles.join(", ")}`,
});

/**
 * Returns the roles for the next host. They include "monitor" until MONITOR_COUNT hosts have it.
 */
export async function suggestHostRoles(client: Session["client"]): Promise<readonly HostRole[]> {
  const hosts = [...(await readJoinedHosts(client)).values()];
  const eligible = hosts.filter(({ roles, isLeaving }) => roles.includes("monitor") && !isLeaving);
  return eligible.length < MONITOR_COUNT
    ? ["monitor", ...DEFAULT_TOKEN_ROLES]
    : DEFAULT_TOKEN_ROLES;
}

export const removeJoinToken = defineOperation({
  name: "token.remove",
  summary: "Revoke a join token",
  allow: [],
  input: { idOrToken: text },
  output: "internal",
  async run({ session: { client } }, { idOrToken }) {
    const secret = parseToken(idOrToken)?.secret;
    const id = secret === undefined ? idOrToken : tokenIdOf(secret);
    if (!(await listTokens(client)).has(id))
      throw errorWithHint("NOT_FOUND", `token ${id} does not exist`, "See kelp host token ls.");
    await revokeToken(client, id);
    return { id };
  },
  audit: (_, { id }) => `revoked join token ${id}`,
});

/**
 * Stores a new join token and returns it. The token lists the addresses of hosts that hold the
 * cluster key, those with a running agent first. Without `uses`, any number of hosts may join.
 *
 * With `hostName`, the token lets that host rejoin once, with the roles in its record.
 */
export async function createToken(
  { client, keyring, machine }: CoordinatorAccess & { readonly machine: RandomSource },
  wanted: readonly HostRole[] | undefined,
  lifetimeMs: number,
  uses?: number,
  hostName?: string,
  rack?: string,
) {
  const running = await readRegistrations(client, "agent");
  const servers = [...(await readJoinedHosts(client))]
    .filter(([, host]) => host.roles.includes("monitor") && !host.isLeaving)
    .toSorted(([left], [right]) => Number(running.has(right)) - Number(running.has(left)))
    .slice(0, MAX_TOKEN_SERVERS)
    .map(([, { address }]) => address);
  if (servers.length === 0) {
    const hint = "Hosts can only join a cluster that kelp bootstrap created.";
    throw errorWithHint("REJECTED", "this cluster has no host that accepts joins", hint);
  }
  const host = hostName === undefined ? undefined : await requireHost(client, hostName, wanted);
  // A thief of the old key could have added roles to the host's record (invariant S9).
  if (host && keyring.isRotating && wanted === undefined) {
    const hint = `If its roles are ${host.roles.join()}, pass them with --roles.`;
    throw refusalError(`the record of ${host.name} is not trusted during a key rotation`, hint);
  }
  const roles = host?.roles ?? wanted ?? DEFAULT_TOKEN_ROLES;
  const usesLeft = host === undefined ? uses : 1;
  if (host === undefined) {
    const problem = checkRack(await readLatestMap(client), rack, roles.includes("osd"));
    if (problem) throw refusalError(problem, "List the racks with kelp osd tree.");
  }
  const secret = machine.randomBytes(SECRET_SIZE);
  const expiresAtMs = Math.floor(client.clock.wallMs() + lifetimeMs);
  const grant = { roles, expiresAtMs, usesLeft, hostId: host?.id, rack };
  await storeToken({ client, keyring }, secret, grant);
  const authority = Buffer.from(keyIdOf((await keyring.authority()).certificate.publicKey), "hex");
  const token = formatToken({ authority, secret, roles, servers, host });
  return { id: tokenIdOf(secret), token, roles, expiresAtMs, usesLeft };
}

/**
 * Returns the host's record, which it creates again if a disaster recovery has lost it. Throws if
 * the host is unknown, or if `roles` differ from the recorded ones.
 */
async function requireHost(client: Session["client"], name: string, roles?: readonly HostRole[]) {
  const host = await findOrRestoreHost(client, name, roles ?? DEFAULT_TOKEN_ROLES);
  if (!host) throw refusalError(`host ${name} does not exist`, "List the hosts with kelp host ls.");
  if (roles && roles.join() !== host.roles.join()) {
    throw usageError(`${name} rejoins with its roles ${host.roles.join()}`);
  }
  return { ...host, name, cluster: assertDefined(await readCluster(client), "the cluster").id };
}

/** Saves the key, and then records the credential in the cluster. */
async function saveAndCommit(
  store: CredentialStore,
  prepared: PreparedCredential,
  save: SaveKey,
  graceMs?: number,
): Promise<CredentialRecord> {
  const saved = await save(prepared.text, prepared.record.keyId);
  // Do not discard the key after an error: a failed or interrupted commit may still take effect.
  const isCommitted = await store.commit(prepared, graceMs).catch((error: Error) => {
    throw errorWithHint("FAILED", error.message, saved.hint, error);
  });
  if (!isCommitted) {
    await saved.discard();
    throw refusalError(`another command changed credential "${prepared.name}"`, "Try again.");
  }
  await saved.commit?.();
  return prepared.record;
}

/**
 * Returns the credential to replace, or undefined if the name is free. Throws if `rotate` does not
 * fit that, or if the name belongs to a credential that is not for NBD.
 */
async function readNbdCredential({ client }: Session, name: string, rotate = false) {
  const previous = await readCredential(client, name);
  if (previous === undefined) {
    if (rotate) throw refusalError(`credential "${name}" does not exist`, "Omit --rotate.");
    return undefined;
  }
  if (previous.record.role !== "client" || previous.record.pools.length > 0)
    throw refusalError(`credential "${name}" exists and is not for NBD`, "Choose another name.");
  if (!rotate)
    throw refusalError(`credential "${name}" already exists`, "Replace its key with --rotate.");
  return previous;
}

async function requireRoomForAdmin(store: CredentialStore): Promise<void> {
  const admins = [...(await store.list()).values()].filter(({ role }) => role === "admin");
  if (admins.length < MAX_ADMINS) return;
  throw refusalError(
    `the limit of ${MAX_ADMINS} admin credentials is reached`,
    "Revoke one first.",
  );
}

function toEntry(name: string, record: CredentialRecord, map: OsdMap) {
  const { role, hosts, keyId, createdMs, expiresAtMs } = record;
  const names = new Map([...map.poolSettings].map(([id, pool]) => [id as number, pool.name]));
  const pools = record.pools.map((id) => names.get(id) ?? `${id} (deleted)`);
  return { name, role, pools, hosts, keyId, createdMs, expiresAtMs };
}

function findPool(map: OsdMap, name: string): number {
  for (const [id, pool] of map.poolSettings) if (pool.name === name) return id;
  throw refusalError(`pool "${name}" does not exist`, "List pools with kelp pool ls.");
}

function notFound(name: string, hint: string): Error {
  return refusalError(`credential "${name}" does not exist`, hint);
}
