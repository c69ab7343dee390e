/**
 * The credentials that have been issued. Each has a record in `/kelp/auth/<name>`, and the data of
 * `/kelp/auth` is the revocation list. One transaction changes both. Records hold no private keys.
 */
import { createHmac, createPublicKey, type X509Certificate } from "node:crypto";
import { expiryOf, keyIdOf } from "../auth/certificate.ts";
import { formatCredential } from "../auth/credential.ts";
import { deriveKeyPair } from "../auth/derived-keys.ts";
import { listRecipients, RECIPIENTS_ENTRY } from "../auth/disk-keys.ts";
import { formatKeyFile } from "../auth/key-format.ts";
import type { Keyring } from "../auth/keyring.ts";
import {
  decodeRevocations,
  encodeRevocations,
  MAX_REVOCATIONS,
  type Revocation,
} from "../auth/revocations.ts";
import {
  deriveRoleSecrets,
  deriveSharedKey,
  deriveWrappingKey,
  isRotatedKey,
  type WrappedKey,
  wrapKey,
} from "../auth/secrets.ts";
import { ClusterError } from "../base/error.ts";
import { describePrincipal, type Principal, ROLES, type Role } from "../base/principal.ts";
import { DAY_MS } from "../base/units.ts";
import {
  bytes,
  decode,
  encode,
  list,
  oneOf,
  optional,
  str,
  type TypeOf,
  u32,
  u53,
} from "../wire/codec.ts";
import { extendedRecord } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import { ensurePath } from "../zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { digestOf, resetAcls } from "./identity.ts";
import { generationIdOf } from "./key-rotation.ts";
import { CREDENTIALS_PATH, PATHS, ROLE_DIRECTORIES, SERVER_PATHS } from "./paths.ts";
import { readChildNodes } from "./read-many.ts";

export const DEFAULT_LIFETIME_MS = 365 * DAY_MS;
export const MAX_LIFETIME_MS = 3_650 * DAY_MS;
export const MAX_POOLS = 256;
export const MAX_HOSTS = 64;
/** Each admin credential has a wrapped key in the header of every snapshot. */
export const MAX_ADMINS = 255;
/** A rotated credential can decrypt the snapshots of this many earlier keys. */
const MAX_PREVIOUS_KEYS = 32;
/** A revocation outlasts its certificates by this long, for clock skew and open connections. */
const REVOCATION_MARGIN_MS = 30 * DAY_MS;
/** The roles whose credentials can obtain the cluster key. */
const WRAPPED_KEY_ROLES: readonly Role[] = ["admin", "monitor"];
/** The roles whose daemons can share one credential. */
export const SHARED_ROLES = ["osd", "gateway", "nbd", "nfs"] as const;
export type SharedRole = (typeof SHARED_ROLES)[number];

export const credentialRecord = extendedRecord(
  {
    role: oneOf(...ROLES),
    pools: list(u32, { max: MAX_POOLS }),
    hosts: list(str, { max: MAX_HOSTS }),
    lifetimeMs: u53,
    keyId: str,
    /** DER-encoded SubjectPublicKeyInfo. */
    publicKey: bytes,
    /** When the key was created. */
    createdMs: u53,
    /** When the certificate in the holder's file expires. */
    expiresAtMs: u53,
    /** The keys that this one replaced, newest first. Only for roles with a wrapped key. */
    previousKeyIds: list(str, { max: MAX_PREVIOUS_KEYS }),
    wrappedKey: optional(bytes),
  },
  {
    /** The ID of the newest cluster key that has certified this key. */
    generation: optional(str),
  },
  {
    /** Authenticates the `CredentialSpec` with the key of `generation`. */
    rightsMac: optional(str),
  },
);
export type CredentialRecord = TypeOf<typeof credentialRecord>;
export type CredentialSpec = Pick<CredentialRecord, "role" | "pools" | "hosts" | "lifetimeMs">;

export function wrappedKeysOf({ keyId, wrappedKey }: CredentialRecord): WrappedKey[] {
  return wrappedKey === undefined ? [] : [{ id: keyId, wrapped: wrappedKey }];
}

function signRights(keyring: Keyring, name: string, spec: CredentialSpec, isLegacy = false) {
  const { role, pools, hosts, lifetimeMs } = spec;
  const rights = JSON.stringify([name, role, pools, ...(isLegacy ? [] : [hosts, lifetimeMs])]);
  return createHmac("sha256", keyring.secret("credentialRights")).update(rights).digest("hex");
}

/** False if an earlier cluster key may have written the record's `CredentialSpec` (invariant S9). */
export function hasTrustedRights({ newest }: Keyring, name: string, record: CredentialRecord) {
  // The shorter MAC of older builds allows no downgrade, because it too needs the newest key.
  if (record.rightsMac === signRights(newest, name, record, true)) return true;
  return !isRotatedKey(newest.clusterKey) || record.rightsMac === signRights(newest, name, record);
}

export interface StoredCredential {
  readonly record: CredentialRecord;
  readonly version: number;
}

export async function readCredential(
  client: ZooKeeperClient,
  name: string,
): Promise<StoredCredential | undefined> {
  const node = await withRetries(client, async () => {
    await client.sync(PATHS.root);
    return await ignoreError("NONODE", client.getData(childPath(CREDENTIALS_PATH, name)));
  });
  return node && { record: decode(credentialRecord, node.data), version: node.stat.version };
}

/** A credential that has been signed but is not recorded yet. */
export interface PreparedCredential {
  readonly name: string;
  readonly record: CredentialRecord;
  /** The contents of the credential file. */
  readonly text: string;
  /** The credential that this one replaces. */
  readonly previous: StoredCredential | undefined;
}

/** Issues, renews and revokes credentials. Every method except `list` needs the cluster key. */
export class CredentialStore {
  readonly #client: ZooKeeperClient;
  readonly #keyring: Keyring;

  constructor({
    client,
    keyring,
  }: { readonly client: ZooKeeperClient; readonly keyring: Keyring }) {
    this.#client = client;
    this.#keyring = keyring;
  }

  async list(): Promise<Map<string, CredentialRecord>> {
    const nodes = await readChildNodes(this.#client, CREDENTIALS_PATH);
    return new Map([...nodes].map(([name, data]) => [name, decode(credentialRecord, data)]));
  }

  /** Creates or replaces a daemon's credential, and returns the contents of its file. */
  async issue(name: string, role: Role, hosts: readonly string[] = []): Promise<string> {
    const spec = { role, pools: [], hosts, lifetimeMs: DEFAULT_LIFETIME_MS };
    const prepared = await this.prepare(name, spec, await readCredential(this.#client, name));
    if (await this.commit(prepared)) return prepared.text;
    throw new ClusterError("REMOTE_FAILED", `credential "${name}" was changed concurrently`);
  }

  /**
   * Returns a daemon's file for the keyring's generations. Its private key is derived from the
   * newest cluster key, so a repeated call does not invalidate a file that is already in use.
   */
  async reissue(name: string, role: Role, hosts: readonly string[]): Promise<string> {
    for (;;) {
      const previous = await readCredential(this.#client, name);
      const createdMs = previous?.record.createdMs ?? this.#wallMs();
      const spec = { role, pools: [], hosts, lifetimeMs: DEFAULT_LIFETIME_MS };
      const signed = await this.#sign(name, spec, { previous, sharedKeyMs: createdMs });
      // The replaced key stays valid until its CA is retired.
      const graceMs = this.#keyring.isRotating ? MAX_LIFETIME_MS : 0;
      if (await this.commit(signed, graceMs)) return signed.text;
    }
  }

  /** Generates a key and signs it. The caller saves the file and then calls `commit`. */
  async prepare(
    name: string,
    spec: CredentialSpec,
    previous?: StoredCredential,
  ): Promise<PreparedCredential> {
    const isShared = previous !== undefined && (await this.#isShared(name, previous.record));
    const sharedKeyMs = isShared
      ? Math.max(this.#wallMs(), previous.record.createdMs + 1)
      : undefined;
    return await this.#sign(name, spec, { previous, sharedKeyMs });
  }

  /**
   * Returns the file of a shared credential, and creates the credential if necessary. Its private
   * key is derived from the cluster key, so any number of replicas can obtain it without a place to
   * store it. Returns undefined if the name belongs to another role or to an ordinary credential.
   * If `hosts` is given, it replaces the credential's host names. Untrusted ones are dropped.
   */
  async getOrCreate(
    name: string,
    role: SharedRole,
    hosts?: readonly string[],
  ): Promise<(PreparedCredential & { readonly isNew: boolean }) | undefined> {
    for (;;) {
      const existing = (await readCredential(this.#client, name))?.record;
      const recorded =
        existing && hasTrustedRights(this.#keyring, name, existing) ? existing.hosts : [];
      const spec = { role, pools: [], hosts: hosts ?? recorded, lifetimeMs: DEFAULT_LIFETIME_MS };
      const sharedKeyMs = existing?.createdMs ?? this.#wallMs();
      const signed = await this.#sign(name, spec, { sharedKeyMs });
      if (existing === undefined) {
        if (await this.commit(signed)) return { ...signed, isNew: true };
        continue;
      }
      if (existing.role !== role || !(await this.#isShared(name, existing))) return undefined;
      if (existing.keyId !== signed.record.keyId) await this.reissue(name, role, spec.hosts);
      // Record the new expiry. A conflict means that another replica has just done so.
      const principal = { ...signed.record, name, isSelfIssued: false };
      await ignoreError("BADVERSION", this.#renew(principal, true, spec));
      return { ...signed, isNew: false };
    }
  }

  async #isShared(name: string, { createdMs, keyId }: CredentialRecord): Promise<boolean> {
    const pairs = this.#keyring.generations.map((each) => this.#keyPair(name, createdMs, each));
    return (await Promise.all(pairs)).some(({ publicKey }) => keyIdOf(publicKey) === keyId);
  }

  /** Returns the shared key that was created at `sharedKeyMs`, or else a random one. */
  async #keyPair(name: string, sharedKeyMs: number | undefined, { clusterKey }: Keyring) {
    const { generateKeyPair } = await import("../auth/authority.ts");
    if (sharedKeyMs === undefined) return generateKeyPair();
    return deriveKeyPair(deriveSharedKey(clusterKey, name, sharedKeyMs));
  }

  async #sign(
    name: string,
    { role, pools, hosts, lifetimeMs }: CredentialSpec,
    {
      previous,
      sharedKeyMs,
    }: { previous?: StoredCredential | undefined; sharedKeyMs: number | undefined },
  ): Promise<PreparedCredential> {
    const keyring = this.#keyring;
    const { clusterKey } = keyring;
    // Only daemons accept connections, so other holders need only the current generation.
    const isDaemon = sharedKeyMs !== undefined || SHARED_ROLES.some((each) => each === role);
    const newest = isDaemon ? keyring.newest : keyring;
    const { publicKey, privateKey } = await this.#keyPair(name, sharedKeyMs, newest);
    const spec = { role, pools, hosts, lifetimeMs };
    const issuedAtMs = this.#wallMs();
    const createdMs = sharedKeyMs ?? issuedAtMs;
    const request = { ...spec, name, publicKey, isSelfIssued: false, issuedAtMs };
    const keyId = keyIdOf(publicKey);
    const hasWrappedKey = WRAPPED_KEY_ROLES.includes(role);
    const earlier = previous && hasWrappedKey ? [previous.record.keyId] : [];
    const previousKeyIds = [...earlier, ...(previous?.record.previousKeyIds ?? [])].slice(
      0,
      MAX_PREVIOUS_KEYS,
    );
    const wrappedKeyIds = hasWrappedKey ? [keyId, ...previousKeyIds] : [];
    const certify = async (generation: Keyring) => {
      const authority = await generation.authority();
      const key = generation.clusterKey;
      const secrets = deriveRoleSecrets(key, role);
      if (name.startsWith("agent."))
        secrets.set(RECIPIENTS_ENTRY, Buffer.from(listRecipients(generation).join(""), "hex"));
      return {
        privateKey,
        certificate: await authority.issue(request),
        authority: authority.certificate,
        ownerDigest: digestOf(generation, "owner"),
        secrets,
        wrappingKeys: new Map(wrappedKeyIds.map((id) => [id, deriveWrappingKey(key, id)])),
      };
    };
    const formatOther = async (other?: Keyring) =>
      isDaemon && other ? formatCredential(await certify(other)) : undefined;
    const current = await certify(keyring);
    const text = formatKeyFile({
      current: formatCredential(current),
      next: await formatOther(keyring.next),
      previous: await formatOther(keyring.previous),
    });
    const record = {
      ...spec,
      keyId,
      publicKey: publicKey.export({ type: "spki", format: "der" }),
      createdMs,
      expiresAtMs: expiryOf(current.certificate),
      generation: generationIdOf(newest),
      rightsMac: signRights(newest, name, spec),
      previousKeyIds,
      wrappedKey: hasWrappedKey
        ? wrapKey(deriveWrappingKey(clusterKey, keyId), clusterKey)
        : undefined,
    };
    return { name, record, text, previous };
  }

  /**
   * Records a new or rotated credential. A replaced key stays valid for `graceMs`. Returns false,
   * and changes nothing, if the name was created, rotated or revoked since `prepare`.
   */
  async commit({ name, record, previous }: PreparedCredential, graceMs = 0): Promise<boolean> {
    await this.#prepareServerPaths(record.role);
    await this.#prepareTree();
    const { keyId } = record;
    const untilMs = this.#wallMs() + graceMs;
    const retired = previous && graceMs > 0 ? [{ keyId: previous.record.keyId, untilMs }] : [];
    // If a rotation was started again with another key, the holder never got the recorded key.
    const known = [undefined, ...this.#keyring.generations.map(generationIdOf)];
    const isAbandoned = graceMs > 0 && !known.includes(previous?.record.generation);
    return await this.#update(name, (stored, revocation) => {
      if (stored?.record.keyId === keyId) return "done";
      if (stored?.record.keyId !== previous?.record.keyId) return "conflict";
      const inUse = isAbandoned ? (revocation?.validKeys.slice(1) ?? []) : retired;
      const validKeys = [{ keyId, untilMs: undefined }, ...inUse];
      const needsEntry = stored !== undefined || revocation !== undefined;
      return { record, validKeys: needsEntry ? validKeys : undefined };
    });
  }

  /** Changes an address in a server's record, if it has one. The next renewal certifies it. */
  async replaceHost(name: string, role: SharedRole, from: string, to: string): Promise<void> {
    if ((await readCredential(this.#client, name)) === undefined) return;
    await this.#update(name, (stored) => {
      if (stored === undefined) return "done";
      const base = hasTrustedRights(this.#keyring, name, stored.record)
        ? stored.record
        : { ...stored.record, role, pools: [], hosts: [], lifetimeMs: DEFAULT_LIFETIME_MS };
      const others = base.hosts.filter((host) => host !== from && host !== to);
      const record = { ...base, hosts: [to, ...others].slice(0, MAX_HOSTS) };
      const rightsMac = signRights(this.#keyring.newest, name, record);
      return { record: { ...record, rightsMac }, validKeys: undefined };
    });
  }

  /** Rejects every key that was ever issued under this name. Idempotent. */
  async revoke(name: string): Promise<void> {
    this.#keyring.requireClusterKey(); // Its error is clearer than the coordinator's NOAUTH.
    await this.#prepareTree();
    await this.#update(name, (stored, revocation) =>
      stored === undefined && revocation?.validKeys.length === 0
        ? "done"
        : { record: undefined, validKeys: [] },
    );
  }

  /**
   * Signs the principal's key again. If the holder cannot save the certificate, the record keeps
   * the old expiry, so that the health check warns. Throws FORBIDDEN if the key is not current.
   */
  async renew(principal: Principal, willSave: boolean): Promise<X509Certificate> {
    if (!this.#keyring.isRotating) return await this.#renew(principal, willSave);
    // The old key can forge both the principal and its record (invariant S9).
    throw new ClusterError("FORBIDDEN", "cannot renew a certificate during a cluster key rotation");
  }

  async #renew(
    principal: Principal,
    willSave: boolean,
    spec?: CredentialSpec,
  ): Promise<X509Certificate> {
    const { name, keyId, isSelfIssued } = principal;
    const stored = isSelfIssued ? undefined : await readCredential(this.#client, name);
    if (stored?.record.keyId !== keyId) {
      const problem = `${describePrincipal(principal)} was revoked or replaced`;
      throw new ClusterError("FORBIDDEN", `cannot renew the certificate: ${problem}`);
    }
    const { version } = stored;
    const update = spec && { ...spec, rightsMac: signRights(this.#keyring.newest, name, spec) };
    const record = { ...stored.record, ...update };
    const key = Buffer.from(record.publicKey);
    const publicKey = createPublicKey({ key, type: "spki", format: "der" });
    if (keyIdOf(publicKey) !== keyId) {
      const problem = `the record of ${describePrincipal(principal)} has another public key`;
      throw new ClusterError("FORBIDDEN", `${problem}; replace it with kelp auth rotate`);
    }
    // The role and pools come from the old certificate, so an altered record cannot widen them.
    const request = {
      ...record,
      ...principal,
      ...(!hasTrustedRights(this.#keyring, name, record) && principal.terms),
      publicKey,
      issuedAtMs: this.#wallMs(),
    };
    const certificate = await (await this.#keyring.authority()).issue(request);
    if (willSave) {
      const data = encode(credentialRecord, { ...record, expiresAtMs: expiryOf(certificate) });
      await this.#client.setData(childPath(CREDENTIALS_PATH, name), data, version);
    }
    return certificate;
  }

  /** Applies the change that `decide` returns, and retries after a conflicting write. */
  async #update(name: string, decide: DecideChange): Promise<boolean> {
    const client = this.#client;
    const path = childPath(CREDENTIALS_PATH, name);
    const attempt = async (): Promise<boolean> => {
      // The list is read first, so that its version also guards the record.
      await client.sync(CREDENTIALS_PATH);
      const { data, stat } = await client.getData(CREDENTIALS_PATH);
      const stored = await readCredential(client, name);
      const revocations = decodeRevocations(data);
      const change = decide(stored, revocations.get(name));
      if (typeof change === "string") return change === "done";
      const { record, validKeys } = change;
      const entries =
        validKeys === undefined
          ? [...revocations.values()]
          : this.#withRevocation([...revocations.values()], { name, validKeys }, stored?.record);
      // Writing the list even if it is unchanged orders all changes, and triggers a snapshot.
      const changes = client
        .transaction()
        .setData(CREDENTIALS_PATH, encodeRevocations(entries), stat.version);
      const encoded = record && encode(credentialRecord, record);
      if (stored === undefined && encoded !== undefined) changes.create(path, encoded);
      else if (encoded !== undefined) changes.setData(path, encoded, stored?.version);
      else if (stored !== undefined) changes.delete(path, stored.version);
      await changes.commit();
      return true;
    };
    for (;;) {
      try {
        return await withRetries(client, attempt);
      } catch (error) {
        const isConflict =
          isZooKeeperError(error) && ["BADVERSION", "NODEEXISTS"].includes(error.code);
        if (!isConflict) throw error;
      }
    }
  }

  #withRevocation(
    entries: readonly Revocation[],
    { name, validKeys }: Omit<Revocation, "keepUntilMs">,
    replaced: CredentialRecord | undefined,
  ): Revocation[] {
    const nowMs = this.#wallMs();
    const existing = entries.find((entry) => entry.name === name);
    let lifetimeMs = replaced?.lifetimeMs ?? (existing === undefined ? MAX_LIFETIME_MS : 0);
    // A forged lifetime would end the revocation while the certificate is still valid.
    if (replaced && !hasTrustedRights(this.#keyring, name, replaced)) lifetimeMs = MAX_LIFETIME_MS;
    const keepUntilMs = Math.max(
      existing?.keepUntilMs ?? 0,
      nowMs + lifetimeMs + REVOCATION_MARGIN_MS,
    );
    const others = entries.filter((entry) => entry !== existing && entry.keepUntilMs > nowMs);
    if (others.length < MAX_REVOCATIONS) return [...others, { name, validKeys, keepUntilMs }];
    throw new ClusterError(
      "OVERLOADED",
      `the revocation list is full: ${MAX_REVOCATIONS} names have unexpired revoked certificates`,
    );
  }

  /**
   * Runs before the first credential is recorded. Creates the znodes that a role could not create
   * itself, and updates the ACLs of znodes from before roles existed.
   */
  async #prepareTree(): Promise<void> {
    const client = this.#client;
    await withRetries(client, async () => {
      if ((await client.exists(CREDENTIALS_PATH)) !== undefined) return;
      for (const path of ROLE_DIRECTORIES) await ensurePath(client, path);
      // During a rotation, the ACL of a registration shows the stage of its daemon.
      await resetAcls(client, { skipsEphemerals: this.#keyring.isRotating });
      await ensurePath(client, CREDENTIALS_PATH);
    });
  }

  /** Also restores the ACLs, which an older build resets when it issues the first credential. */
  async #prepareServerPaths(role: Role): Promise<void> {
    const client = this.#client;
    await withRetries(client, async () => {
      for (const path of SERVER_PATHS[role] ?? []) {
        await ensurePath(client, path);
        const wanted = client.aclFor(path);
        // An ACL from before roles has only the owner's entry.
        if ((await client.getAcl(path)).acl.length < wanted.length)
          await client.setAcl(path, wanted);
      }
    });
  }

  #wallMs(): number {
    return Math.floor(this.#client.clock.wallMs());
  }
}

type DecideChange = (
  stored: StoredCredential | undefined,
  revocation: Revocation | undefined,
) =>
  | "done"
  | "conflict"
  | {
      /** Undefined deletes the record. */
      readonly record: CredentialRecord | undefined;
      /** Undefined leaves the revocation list as it is. */
      readonly validKeys: Revocation["validKeys"] | undefined;
    };
