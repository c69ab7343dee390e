/**
 * The secrets that are derived from the cluster key with HKDF, and the roles whose credentials
 * contain them (invariant S2). The labels must never change.
 * admin/security/secret-registry.ts says what happens to each secret when the key is rotated.
 */
import { createCipheriv, createDecipheriv, hkdfSync, timingSafeEqual } from "node:crypto";
import { concatBytes } from "../base/bytes.ts";
import { ROLES, type Role } from "../base/principal.ts";
import type { RandomSource } from "../base/random-source.ts";
import { CLUSTER_KEY_SIZE } from "../wire/handshake.ts";

const SECRET_SIZE = 32;
/** AES key wrap with the default initial value (RFC 3394). */
const KEY_WRAP = "id-aes256-wrap";
const KEY_WRAP_IV = Buffer.alloc(8, 0xa6);

const SECRETS = {
  certificateAuthority: { label: "kelp certificate authority 1", roles: [] },
  snapshots: { label: "kelp snapshot wrapping key 1", roles: [] },
  snapshotKeyId: { label: "kelp snapshot key id 1", roles: [] },
  prometheusToken: { label: "kelp prometheus token 1", roles: [] },
  joinTokens: { label: "kelp join tokens 1", roles: [] },
  signIns: { label: "kelp sign-ins 1", roles: [] },
  relayTickets: { label: "kelp relay tickets 1", roles: [] },
  oidcSecrets: { label: "kelp oidc client secrets 1", roles: [] },
  rgwAdminKeys: { label: "kelp rgw admin keys 1", roles: [] },
  backupKey: { label: "kelp backup key 1", roles: [] },
  alertDestinations: { label: "kelp alert destinations 1", roles: [] },
  credentialRights: { label: "kelp credential rights 1", roles: [] },
  diskRecovery: { label: "kelp disk recovery 1", roles: [] },
  userRecords: { label: "kelp user records 1", roles: ["gateway"] },
  userClaims: { label: "kelp user claims 1", roles: ["gateway"] },
  customerKeys: { label: "kelp key store 1", roles: ["gateway"] },
  dashboardOrigin: { label: "kelp dashboard origin 1", roles: ["gateway"] },
  // Passwords of the coordinator accounts in coordination/identity.ts.
  ownerPassword: { label: "kelp tree identity 1", roles: [] },
  superPassword: { label: "kelp tree superuser 1", roles: [] },
  readerPassword: { label: "kelp tree reader 1", roles: ROLES },
  osdPassword: { label: "kelp tree osd 1", roles: ["osd"] },
  gatewayPassword: { label: "kelp tree gateway 1", roles: ["gateway"] },
  nbdPassword: { label: "kelp tree nbd 1", roles: ["nbd"] },
  nfsPassword: { label: "kelp tree nfs 1", roles: ["nfs"] },
} as const satisfies Record<string, { label: string; roles: readonly Role[] }>;

export type SecretName = keyof typeof SECRETS;

/**
 * Salts that a rotation cannot replace, because Kelp does not store what was hashed with them: the
 * IDs of removed users, and the keys of SSE-C. They grant no access. A rotated cluster key carries
 * them after its random bytes, so they cannot be lost separately. The order must never change.
 */
const INHERITED_SECRETS: readonly SecretName[] = ["userClaims", "customerKeys"];

/** The secret `diskRecovery` of each earlier generation follows at this offset (invariant N31). */
const DISK_SECRETS_OFFSET = CLUSTER_KEY_SIZE + INHERITED_SECRETS.length * SECRET_SIZE;
export const MAX_KEY_GENERATIONS = 512;

export function isClusterKeySize(size: number): boolean {
  if (size === CLUSTER_KEY_SIZE) return true;
  const earlierCount = (size - DISK_SECRETS_OFFSET) / SECRET_SIZE;
  return Number.isInteger(earlierCount) && earlierCount >= 0 && earlierCount < MAX_KEY_GENERATIONS;
}

/** Returns the secret `diskRecovery` of each generation up to this one, oldest first. */
export function listDiskSecrets(clusterKey: Uint8Array): Uint8Array[] {
  const earlier: Uint8Array[] = [];
  for (let start = DISK_SECRETS_OFFSET; start < clusterKey.byteLength; start += SECRET_SIZE)
    earlier.push(clusterKey.subarray(start, start + SECRET_SIZE));
  return [...earlier, deriveSecret(clusterKey, "diskRecovery")];
}

/** False for the key that a cluster was created with. */
export function isRotatedKey(clusterKey: Uint8Array): boolean {
  return clusterKey.byteLength > CLUSTER_KEY_SIZE;
}

export function generateNextKey(clusterKey: Uint8Array, random: RandomSource): Uint8Array {
  const inherited = INHERITED_SECRETS.map((name) => deriveSecret(clusterKey, name));
  inherited.push(...listDiskSecrets(clusterKey).slice(1 - MAX_KEY_GENERATIONS));
  return concatBytes(random.randomBytes(CLUSTER_KEY_SIZE), ...inherited);
}

export function deriveSecret(clusterKey: Uint8Array, name: SecretName): Uint8Array {
  if (isRotatedKey(clusterKey) && INHERITED_SECRETS.includes(name)) {
    const start = CLUSTER_KEY_SIZE + INHERITED_SECRETS.indexOf(name) * SECRET_SIZE;
    return new Uint8Array(clusterKey.subarray(start, start + SECRET_SIZE));
  }
  // The salt of SSE-C is the first cluster key's gateway secret `keyStore`.
  const parent = name === "customerKeys" ? deriveSecret(clusterKey, "userRecords") : clusterKey;
  return derive(parent, SECRETS[name].label);
}

export function deriveRoleSecrets(clusterKey: Uint8Array, role: Role): Map<string, Uint8Array> {
  const names = (Object.keys(SECRETS) as SecretName[]).filter((name) =>
    (SECRETS[name].roles as readonly Role[]).includes(role),
  );
  return new Map(names.map((name) => [name, deriveSecret(clusterKey, name)]));
}

/**
 * The cluster key, encrypted for one admin or monitor credential. The credential file holds only
 * the wrapping key. The wrapped key is kept in the coordinator, where revocation deletes it, and in
 * snapshots, for disaster recovery (invariant S4).
 */
export interface WrappedKey {
  /** The key ID of the credential. */
  readonly id: string;
  readonly wrapped: Uint8Array;
}

export function deriveWrappingKey(clusterKey: Uint8Array, keyId: string): Uint8Array {
  return derive(clusterKey, `kelp escrow 1 ${keyId}`);
}

/** The private key of a shared credential. Each rotation has a later `createdMs`. */
export function deriveSharedKey(
  clusterKey: Uint8Array,
  name: string,
  createdMs: number,
): Uint8Array {
  return derive(clusterKey, `kelp shared credential 1 ${createdMs} ${name}`);
}

const GATEWAY_SECRET_LABELS = {
  endpointKeys: "kelp endpoint keys 1",
  keyStore: "kelp key store 1",
  remotes: "kelp remote records 1",
  sessionTokens: "kelp session tokens 1",
  swiftTokens: "kelp swift tokens 1",
  tempUrlKeys: "kelp temporary url keys 1",
  webhooks: "kelp webhook records 1",
} as const;
export type GatewaySecretName = keyof typeof GATEWAY_SECRET_LABELS;

/** One value for each generation of the cluster key, with the current generation first. */
export type Generations<T> = readonly [T, ...T[]];

export function mapGenerations<T, U>(
  [current, ...others]: Generations<T>,
  convert: (value: T) => U,
): Generations<U> {
  return [convert(current), ...others.map(convert)];
}

/** Returns the first result of `open` that is not undefined. */
export function openWithAny<T, U>(keys: Generations<T>, open: (key: T) => U | undefined) {
  return keys.reduce<U | undefined>((opened, key) => opened ?? open(key), undefined);
}

/** Derived from the secret `userRecords`, so that gateway credentials of every release have it. */
export function deriveGatewaySecrets(
  keyring: { secrets(name: "userRecords"): Generations<Uint8Array> },
  name: GatewaySecretName,
): Generations<Uint8Array> {
  const label = GATEWAY_SECRET_LABELS[name];
  return mapGenerations(keyring.secrets("userRecords"), (secret) => derive(secret, label));
}

/** Derived from a secret that every credential has, because clients also create iSCSI grants. */
export function deriveChapKeys(keyring: {
  secrets(name: "readerPassword"): Generations<Uint8Array>;
}): Generations<Uint8Array> {
  return mapGenerations(keyring.secrets("readerPassword"), (secret) =>
    derive(secret, "kelp chap secrets 1"),
  );
}

export function wrapKey(wrappingKey: Uint8Array, key: Uint8Array): Uint8Array {
  const cipher = createCipheriv(KEY_WRAP, wrappingKey, KEY_WRAP_IV);
  return concatBytes(cipher.update(key), cipher.final());
}

/** Returns undefined if `wrapped` is corrupt or belongs to another wrapping key. */
export function unwrapKey(wrappingKey: Uint8Array, wrapped: Uint8Array): Uint8Array | undefined {
  try {
    const decipher = createDecipheriv(KEY_WRAP, wrappingKey, KEY_WRAP_IV);
    const key = concatBytes(decipher.update(wrapped), decipher.final());
    return isClusterKeySize(key.byteLength) ? key : undefined;
  } catch {
    return undefined;
  }
}

function derive(clusterKey: Uint8Array, label: string): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", clusterKey, "", label, SECRET_SIZE));
}

/** Compares in constant time. */
export function isSameSecret(given: string, expected: string): boolean {
  const [left, right] = [Buffer.from(given), Buffer.from(expected)];
  return left.byteLength === right.byteLength && timingSafeEqual(left, right);
}
