/**
 * The join tokens that are valid. `/kelp/token/<id>` holds the hash of a token's secret, its roles
 * and its expiry, and never the secret itself (invariant N5).
 */
import { createHash, createHmac, timingSafeEqual } from "node:crypto";
import { isIP } from "node:net";
import type { Keyring } from "../auth/keyring.ts";
import { toHex } from "../base/bytes.ts";
import { ClusterError } from "../base/error.ts";
import {
  bytes,
  checked,
  decode,
  encode,
  list,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u32,
  u53,
} from "../wire/codec.ts";
import { extendedRecord } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import { ensurePath } from "../zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import type { CoordinatorAccess } from "./client-messenger.ts";
import { hostRoles } from "./host-store.ts";
import { PATHS, TOKENS_PATH } from "./paths.ts";
import { readChildNodes } from "./read-many.ts";

export const SECRET_SIZE = 16;
export const MAX_TOKEN_SERVERS = 5;
const TOKEN_PREFIX = "kelp1_";
const MAX_TOKENS = 256;
const TOKEN_ID_SIZE = 6;

export const tokenRecord = extendedRecord(
  { hash: bytes, roles: hostRoles, expiresAtMs: u53 },
  /** How many more hosts may join. Undefined means any number. */
  { usesLeft: optional(u53) },
  /** Set if the token lets this host rejoin, instead of admitting new hosts (invariant N14). */
  { hostId: optional(u32) },
  { rack: optional(str) },
);
export type TokenGrant = Omit<TypeOf<typeof tokenRecord>, "hash">;

/** Secrets are random and long, so a fast hash is sufficient. */
export function hashSecret(secret: Uint8Array): Uint8Array {
  return createHash("sha256").update(secret).digest();
}

/** Keyed, so that a token which an earlier cluster key has stored or widened is invalid (invariant S9). */
function signSecret(keyring: Keyring, secret: Uint8Array, grant: TokenGrant): Uint8Array {
  const scope = JSON.stringify([grant.roles, grant.expiresAtMs, grant.hostId]) + (grant.rack ?? "");
  return createHmac("sha256", keyring.secret("joinTokens")).update(secret).update(scope).digest();
}

export function tokenIdOf(secret: Uint8Array): string {
  return toHex(hashSecret(secret).subarray(0, TOKEN_ID_SIZE));
}

export async function listTokens(client: ZooKeeperClient): Promise<Map<string, TokenGrant>> {
  const nodes = await readChildNodes(client, TOKENS_PATH);
  return new Map([...nodes].map(([id, data]) => [id, decode(tokenRecord, data)]));
}

/** Also deletes expired tokens. Throws OVERLOADED if MAX_TOKENS valid ones remain. */
export async function storeToken(
  { client, keyring }: CoordinatorAccess,
  secret: Uint8Array,
  grant: TokenGrant,
) {
  const tokens = await listTokens(client);
  for (const [id, { expiresAtMs }] of tokens) {
    if (expiresAtMs > client.clock.wallMs()) continue;
    await revokeToken(client, id);
    tokens.delete(id);
  }
  if (tokens.size >= MAX_TOKENS) {
    const message = `the limit of ${MAX_TOKENS} join tokens is reached; revoke one first`;
    throw new ClusterError("OVERLOADED", message);
  }
  const data = encode(tokenRecord, { ...grant, hash: signSecret(keyring, secret, grant) });
  await withRetries(client, async () => {
    await ensurePath(client, TOKENS_PATH);
    await ignoreError("NODEEXISTS", client.create(childPath(TOKENS_PATH, tokenIdOf(secret)), data));
  });
}

export async function revokeToken(client: ZooKeeperClient, id: string): Promise<void> {
  const path = childPath(TOKENS_PATH, id);
  await withRetries(client, () => ignoreError("NONODE", client.delete(path)));
}

/** Returns undefined if the token is unknown or revoked. The caller checks the expiry. */
export async function findToken(
  { client, keyring }: CoordinatorAccess,
  secret: Uint8Array,
): Promise<TypeOf<typeof tokenRecord> | undefined> {
  const node = await withRetries(client, async () => {
    await client.sync(PATHS.root);
    return await ignoreError("NONODE", client.getData(childPath(TOKENS_PATH, tokenIdOf(secret))));
  });
  const token = node && decode(tokenRecord, node.data);
  return token && timingSafeEqual(token.hash, signSecret(keyring, secret, token))
    ? token
    : undefined;
}

/**
 * Returns a transaction that counts one use, or undefined if the token has none left. The record
 * stays until it expires, so that an interrupted join can be repeated.
 */
export async function spendToken({ client, keyring }: CoordinatorAccess, secret: Uint8Array) {
  const token = await findToken({ client, keyring }, secret);
  if (token === undefined || token.usesLeft === 0) return undefined;
  const data = encode(tokenRecord, { ...token, usesLeft: token.usesLeft && token.usesLeft - 1 });
  return client.transaction().setData(childPath(TOKENS_PATH, tokenIdOf(secret)), data);
}

export function isHostAddress(text: string): boolean {
  return isIP(text) !== 0 && !text.includes("%") && !/^[0:.]+$/.test(text);
}

export const secretCodec = checked(bytes, (value) =>
  value.byteLength === SECRET_SIZE ? value : undefined,
);
export const addressCodec = checked(str, (text) => (isHostAddress(text) ? text : undefined));

const hostIdentity = record({ cluster: str, name: str, address: addressCodec });
export type HostIdentity = TypeOf<typeof hostIdentity>;

const tokenCodec = record({
  /** The key ID of the cluster's CA. */
  authority: secretCodec,
  secret: secretCodec,
  /** Tells the joining host which daemons to prepare for. The server uses its own record. */
  roles: hostRoles,
  /** The addresses of hosts that accept joins. */
  servers: list(addressCodec, { max: MAX_TOKEN_SERVERS }),
  /** Tells a rejoining host its identity. The server uses its own record. */
  host: optional(hostIdentity),
});

export type JoinToken = TypeOf<typeof tokenCodec>;

export function formatToken(token: JoinToken): string {
  return TOKEN_PREFIX + Buffer.from(encode(tokenCodec, token)).toString("base64url");
}

export function parseToken(text: string): JoinToken | undefined {
  if (!text.startsWith(TOKEN_PREFIX)) return undefined;
  const token = tryDecode(tokenCodec, Buffer.from(text.slice(TOKEN_PREFIX.length), "base64url"));
  return token?.servers.length === 0 ? undefined : token;
}
