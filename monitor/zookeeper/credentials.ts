/**
 * Client authentication: the identities that ACLs are matched against. A client has one for its
 * address and gains others by sending credentials. The connection's server resolves them and puts
 * them into each forwarded request, so that all members use the same ones (invariant M5).
 *
 * Addresses are formatted as in Java, which is what ZooKeeper shows in whoAmI and its tools. An
 * IPv6 address has eight groups and no "::".
 */

import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import type { Role } from "../../cluster/base/principal.ts";
import { digestId } from "../../cluster/zookeeper/protocol/acl.ts";
import { MAX_IDENTITY_BYTES } from "../message/limits.ts";
import { type Identity, identityBytes, MAX_IDENTITIES } from "../tree/batch.ts";
import { concurrentCapacityLog2, iterationOrder, javaIdHash } from "../tree/java-order.ts";
import { ROLE_SCHEME } from "../tree/quota.ts";

/** Maximum identities other than "super", for which one slot is reserved. */
const MAX_REGULAR_IDENTITIES = MAX_IDENTITIES - 1;
const IPV6_GROUPS = 8;

/** Splits `host:port` or `[v6]:port`, formatting the host as Java does. */
export function splitAddress(address: string): { readonly host: string; readonly port: string } {
  const colon = address.lastIndexOf(":");
  const port = colon < 0 ? "" : address.slice(colon + 1);
  const host = (colon < 0 ? address : address.slice(0, colon)).replaceAll(/[[\]]/g, "");
  return { host: javaHost(host), port };
}

function javaHost(host: string): string {
  const plain = host.split("%")[0] ?? host;
  if (!plain.includes(":")) return plain;
  const mapped = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(plain)?.[1];
  if (mapped !== undefined) return mapped;
  const [left = "", right] = plain.split("::");
  const head = left === "" ? [] : left.split(":");
  const tail = right === undefined || right === "" ? [] : right.split(":");
  const missing = right === undefined ? 0 : Math.max(0, IPV6_GROUPS - head.length - tail.length);
  const groups = [...head, ...new Array<string>(missing).fill("0"), ...tail];
  return groups.map((group) => group.toLowerCase().replace(/^0+(?=.)/, "")).join(":");
}

export function addressIdentity(address: string): Identity {
  return { scheme: "ip", id: splitAddress(address).host };
}

/** Returns the identities of a new session, given those that its certificate proves. */
export function initialIdentities(
  address: string,
  certified: readonly Identity[],
): readonly Identity[] {
  return sortInJavaOrder([addressIdentity(address), ...certified]);
}

/**
 * The cluster's digest identities, and the roles that may use each; undefined stands for a client
 * without a role. A password alone would outlive the revocation of its credential (invariant S3).
 */
export type RoleDigests = ReadonlyMap<string, readonly (Role | undefined)[]>;

export interface Credentials {
  readonly scheme: string;
  readonly auth?: Uint8Array | undefined;
}

/**
 * Returns the client's identities after adding the credentials, or undefined if authentication
 * fails.
 */
export function authenticate(
  client: { readonly address: string; readonly identities: readonly Identity[] },
  { scheme, auth }: Credentials,
  superDigests: readonly string[],
  roleDigests?: RoleDigests,
): readonly Identity[] | undefined {
  if (scheme === "ip") return withIdentity(client.identities, addressIdentity(client.address));
  if (scheme === "x509") {
    const hasCertificate = client.identities.some((identity) => identity.scheme === scheme);
    return hasCertificate ? client.identities : undefined;
  }
  if (scheme !== "digest" || auth === undefined) return undefined;
  const id = digestId(decodeUtf8Lossy(auth));
  const roles: readonly (string | undefined)[] | undefined = roleDigests?.get(id);
  const role = client.identities.find((identity) => identity.scheme === ROLE_SCHEME)?.id;
  if (roles?.includes(role) === false) return undefined;
  return addIdentity(client.identities, { scheme: "digest", id }, superDigests.includes(id));
}

/** Returns undefined if the identities would exceed their limits. */
export function addIdentity(
  identities: readonly Identity[],
  identity: Identity,
  isSuper: boolean,
): readonly Identity[] | undefined {
  const added = withIdentity(identities, identity);
  if (added === undefined || !isSuper) return added;
  return withIdentity(added, { scheme: "super", id: "" }, MAX_IDENTITIES);
}

/** ZooKeeper's `enforce.auth.*` settings. */
export interface RequiredAuth {
  /** A client needs an identity in one of these schemes. */
  readonly schemes: readonly string[];
  /** The digest identity of each cluster key that this monitor has. */
  readonly clusterDigests: readonly string[];
}

/**
 * Kelp's daemons and CLI do not use SASL, so the cluster's digest identity, cluster certificates
 * and the super user are accepted whichever schemes are required.
 */
export function hasRequiredAuth(
  { schemes, clusterDigests }: RequiredAuth,
  identities: readonly Identity[],
): boolean {
  return identities.some(
    ({ scheme, id }) =>
      schemes.includes(scheme) ||
      scheme === "super" ||
      scheme === ROLE_SCHEME ||
      (scheme === "digest" && clusterDigests.includes(id)),
  );
}

/** The user name that whoAmI reports. For a digest identity it omits the hash. */
export function formatUserName({ scheme, id }: Identity): string {
  if (scheme === "digest") return id.split(":")[0] ?? "";
  return scheme === "super" ? "" : id;
}

function withIdentity(
  identities: readonly Identity[],
  identity: Identity,
  max = MAX_REGULAR_IDENTITIES,
): readonly Identity[] | undefined {
  const isKnown = identities.some(({ scheme, id }) => {
    return scheme === identity.scheme && id === identity.id;
  });
  if (isKnown) return identities;
  const more = [...identities, identity];
  const fits = more.length <= max && identityBytes(more) <= MAX_IDENTITY_BYTES;
  return fits ? sortInJavaOrder(more) : undefined;
}

/**
 * Sorts identities as ZooKeeper lists them in whoAmI and in expanded "auth" ACLs: in
 * ConcurrentHashMap order. Entries that share a bucket after a resize may be ordered differently.
 */
function sortInJavaOrder(identities: readonly Identity[]): readonly Identity[] {
  const order = iterationOrder(
    Int32Array.from(identities, javaIdHash),
    concurrentCapacityLog2(identities.length),
  );
  return Array.from(order, (at) => identities[at] as Identity);
}
