/**
 * Access control lists, with the schemes that Apache ZooKeeper enables by default: world, auth,
 * digest, ip and (as an identity only) super. The sasl and x509 schemes are optional.
 *
 * ZooKeeper's quirks are reproduced: an empty list allows everything, and id validation follows
 * Java's String.split and Integer.parseInt.
 */

import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { type Acl, type Id, OPEN_ACL, PERMS } from "../../cluster/zookeeper/protocol/acl.ts";
import type { Identity } from "./batch.ts";
import { Hasher } from "./digest.ts";
import { isDistinguishedName } from "./distinguished-name.ts";
import type { TreeSettings } from "./settings.ts";

/**
 * Limits on one znode's ACL; exceeding them is INVALIDACL. Every access scans the list, every
 * snapshot record contains it, and each "auth" entry expands to all of the client's identities.
 */
export const MAX_ACL_ENTRIES = 256;
export const MAX_ACL_BYTES = 64 << 10;

const AUTH_SCHEMES = ["digest", "sasl", "x509"];

/** ACL bytes that a request may assign per request byte, in addition to MAX_ACL_BYTES. */
const ACL_BYTES_PER_BYTE = 4;

/**
 * Limits the total size of the ACLs that one request assigns. Otherwise a small multi could expand
 * "auth" into a large ACL on each of many znodes.
 */
export function aclBudget(requestBytes: number): number {
  return MAX_ACL_BYTES + ACL_BYTES_PER_BYTE * requestBytes;
}

export interface AccessRequest {
  readonly perm: number;
  readonly identities: readonly Identity[];
  readonly settings: TreeSettings;
}

export function isAllowed(list: readonly Acl[], request: AccessRequest): boolean {
  const { perm, identities, settings } = request;
  if (settings.skipAcl || list.length === 0) return true;
  for (let index = 0; index < list.length; index++) {
    const { perms, id } = list[index] as Acl;
    if ((perms & perm) === 0) continue;
    if (isAnyone(id)) return true;
    if (identities.some((identity) => matches(identity, id, settings))) return true;
  }
  return identities.some(({ scheme }) => scheme === "super");
}

/**
 * Removes duplicates and expands "auth" to the client's digest, SASL and x509 identities, like
 * ZooKeeper's fixupACL. Returns undefined if the list is invalid.
 */
export function fixupAcl(
  list: readonly Acl[],
  identities: readonly Identity[],
  settings: TreeSettings,
): readonly Acl[] | undefined {
  // Fast path: AclTable recognizes the OPEN_ACL object without hashing it.
  if (isOpen(list)) return OPEN_ACL;
  const fixed: Acl[] = [];
  const unique = withoutDuplicates(list);
  if (unique.length > MAX_ACL_ENTRIES) return undefined;
  for (const acl of unique) {
    if (acl.id.scheme === "auth") {
      const authenticated = identities.filter(({ scheme }) => AUTH_SCHEMES.includes(scheme));
      if (authenticated.length === 0) return undefined;
      for (const id of authenticated) fixed.push({ perms: acl.perms, id });
    } else {
      if (!isAnyone(acl.id) && !isValid(acl.id, settings)) return undefined;
      fixed.push(acl);
    }
  }
  const isTooLarge = fixed.length > MAX_ACL_ENTRIES || aclSize(fixed) > MAX_ACL_BYTES;
  return fixed.length === 0 || isTooLarge ? undefined : fixed;
}

export function aclSize(list: readonly Acl[]): number {
  return list.reduce((sum, { id: { scheme, id } }) => sum + scheme.length + id.length, 0);
}

/** Masks password hashes, for clients without the ADMIN permission. */
export function withoutHashes(list: readonly Acl[]): Acl[] {
  return list.map(({ perms, id: { scheme, id } }) => ({
    perms,
    id: { scheme, id: scheme === "digest" ? id.replaceAll(/:.*/g, ":x") : id },
  }));
}

function withoutDuplicates(list: readonly Acl[]): readonly Acl[] {
  if (list.length < 2) return list;
  const seen = new Map<string, Acl>();
  for (const acl of list) {
    const key = `${acl.perms} ${acl.id.scheme.length} ${acl.id.scheme}${acl.id.id}`;
    if (!seen.has(key)) seen.set(key, acl);
  }
  return [...seen.values()];
}

function isOpen(list: readonly Acl[]): boolean {
  const [only] = list;
  return list.length === 1 && only?.perms === PERMS.ALL && isAnyone(only.id);
}

function isAnyone({ scheme, id }: Id): boolean {
  return scheme === "world" && id === "anyone";
}

function isValid({ scheme, id }: Id, settings: TreeSettings): boolean {
  if (scheme === "digest") return isDigestId(id);
  if (scheme === "sasl") return settings.saslAcls === true && isPrincipalName(id);
  if (scheme === "x509") return settings.x509Acls === true && isDistinguishedName(id);
  return scheme === "ip" && isAddressPattern(id, settings);
}

/**
 * Requires two colon-separated parts. Java's split ignores trailing empty parts, so "a:b:" is
 * valid.
 */
function isDigestId(id: string): boolean {
  return /^[^:]*:[^:]+:*$/.test(id);
}

/** ZooKeeper requires a SASL id with an "@" to have the Kerberos form `name[/host]@realm`. */
function isPrincipalName(id: string): boolean {
  return !id.includes("@") || /^[^/@]*(?:\/[^/@]*)?@[^/@]*$/.test(id);
}

function matches(identity: Identity, { scheme, id }: Id, settings: TreeSettings): boolean {
  if (identity.scheme !== scheme) return false;
  if (scheme === "digest" || scheme === "x509") return identity.id === id;
  // As in ZooKeeper, the SASL user named "super" matches every sasl entry.
  if (scheme === "sasl") return identity.id === id || identity.id === "super";
  return scheme === "ip" && matchesAddress(identity.id, id, settings);
}

// ACL interning. Most znodes share a few ACLs, so each distinct list is stored once with a
// reference count, as in ZooKeeper's ReferenceCountedACLCache.

export type AclId = number;
/** The id of world:anyone with all permissions, which is always present. */
export const OPEN_ACL_ID: AclId = 0;

/**
 * Bytes charged to the tree's size limit per ACL entry. Every member must accept or reject the same
 * writes, so this value must not change (invariant M5).
 */
const ACL_ENTRY_OVERHEAD = 128;

/**
 * Bytes charged to the quota for each znode with this ACL. Every znode's snapshot record holds a
 * copy.
 */
export function aclCost(list: readonly Acl[]): number {
  return list.length * ACL_ENTRY_OVERHEAD + aclSize(list);
}

export interface AclEntry {
  readonly list: readonly Acl[];
  /** Content hash for the tree digest. Ids cannot be used, because they differ between members. */
  readonly hashA: number;
  readonly hashB: number;
}

interface CountedEntry extends AclEntry {
  readonly key: string;
  refCount: number;
}

export class AclTable {
  readonly #entries: (CountedEntry | undefined)[] = [];
  readonly #idsByKey = new Map<string, AclId>();
  readonly #free: AclId[] = [];
  readonly #hasher = new Hasher();
  #totalCost = 0;

  constructor() {
    this.acquire(OPEN_ACL);
  }

  /** Number of distinct ACLs. */
  get count(): number {
    return this.#idsByKey.size;
  }

  /** Sum of `aclCost` over all references. */
  get totalCost(): number {
    return this.#totalCost;
  }

  get(id: AclId): AclEntry {
    return assertDefined(this.#entries[id], "the ACL table entry");
  }

  /** Interns an ACL and adds a reference to it. */
  acquire(list: readonly Acl[]): AclId {
    const key = list === OPEN_ACL ? OPEN_KEY : aclKey(list);
    const found = this.#idsByKey.get(key);
    const id = found ?? this.#free.pop() ?? this.#entries.length;
    if (found === undefined) {
      this.#idsByKey.set(key, id);
      this.#entries[id] = this.#createEntry(list, key);
    }
    assertDefined(this.#entries[id], "the ACL table entry").refCount += 1;
    this.#totalCost += aclCost(list);
    return id;
  }

  /** Drops a reference. */
  release(id: AclId): void {
    const entry = assertDefined(this.#entries[id], "the ACL table entry");
    entry.refCount -= 1;
    this.#totalCost -= aclCost(entry.list);
    if (entry.refCount > 0) return;
    assert(id !== OPEN_ACL_ID, "the open ACL must always keep a reference");
    this.#idsByKey.delete(entry.key);
    this.#entries[id] = undefined;
    this.#free.push(id);
  }

  #createEntry(list: readonly Acl[], key: string): CountedEntry {
    const hasher = this.#hasher;
    hasher.reset();
    hasher.text(key);
    hasher.finish();
    return { list, key, hashA: hasher.a, hashB: hasher.b, refCount: 0 };
  }
}

const OPEN_KEY = aclKey(OPEN_ACL);

/** Includes the lengths so that distinct lists have distinct keys. */
function aclKey(list: readonly Acl[]): string {
  let key = "";
  for (const { perms, id } of list) {
    key += `${perms} ${id.scheme.length} ${id.id.length} ${id.scheme}${id.id}`;
  }
  return key;
}

// Ids of the "ip" scheme: an address or a CIDR prefix such as "10.0.0.0/8". Apache ZooKeeper 3.8
// supports only IPv4. IPv6 is parsed as in later versions, without zones or embedded IPv4.
const IPV4_PARTS = 4;
const IPV6_PARTS = 8;

export interface AddressOptions {
  readonly ipv6Acls: boolean;
}

export function isAddressPattern(pattern: string, options: AddressOptions): boolean {
  return parsePattern(pattern, options) !== undefined;
}

export function matchesAddress(address: string, pattern: string, options: AddressOptions): boolean {
  const prefix = parsePattern(pattern, options);
  const bytes = parseAddress(address, options);
  if (prefix === undefined || bytes === undefined) return false;
  return bytes.length === prefix.bytes.length && samePrefix(bytes, prefix.bytes, prefix.bitCount);
}

interface Pattern {
  readonly bytes: readonly number[];
  readonly bitCount: number;
}

function parsePattern(pattern: string, options: AddressOptions): Pattern | undefined {
  const slash = pattern.indexOf("/");
  const bytes = parseAddress(slash < 0 ? pattern : pattern.slice(0, slash), options);
  if (bytes === undefined) return undefined;
  const maxBits = bytes.length * 8;
  if (slash < 0) return { bytes, bitCount: maxBits };
  const bitCount = parseInteger(pattern.slice(slash + 1));
  if (bitCount === undefined || bitCount < 0 || bitCount > maxBits) return undefined;
  return { bytes, bitCount };
}

function parseAddress(text: string, { ipv6Acls }: AddressOptions): readonly number[] | undefined {
  return text.includes(":") ? (ipv6Acls ? parseIpv6(text) : undefined) : parseIpv4(text);
}

function parseIpv4(text: string): readonly number[] | undefined {
  const parts = text.split(".").map(parseInteger);
  if (parts.length !== IPV4_PARTS) return undefined;
  const bytes = parts.filter((part) => part !== undefined && part >= 0 && part <= 0xff);
  return bytes.length === IPV4_PARTS ? (bytes as number[]) : undefined;
}

function parseIpv6(text: string): readonly number[] | undefined {
  const halves = text.split("::");
  if (halves.length > 2) return undefined;
  const [before = [], after = []] = halves.map((half) => (half === "" ? [] : half.split(":")));
  const missing = IPV6_PARTS - before.length - after.length;
  if (halves.length === 1 ? missing !== 0 : missing <= 0) return undefined;
  const parts = [...before, ...new Array<string>(missing).fill("0"), ...after];
  if (!parts.every((part) => /^[0-9a-f]{1,4}$/i.test(part))) return undefined;
  return parts.flatMap((part) => {
    const value = Number.parseInt(part, 16);
    return [value >> 8, value & 0xff];
  });
}

/** Like Java's Integer.parseInt: allows a sign but no whitespace. */
function parseInteger(text: string): number | undefined {
  return /^[+-]?\d{1,10}$/.test(text) ? Number(text) : undefined;
}

function samePrefix(left: readonly number[], right: readonly number[], bitCount: number): boolean {
  return left.every((byte, index) => {
    const prefixBits = Math.min(Math.max(bitCount - index * 8, 0), 8);
    const mask = 0xff & ~(0xff >> prefixBits);
    return (byte & mask) === ((right[index] as number) & mask);
  });
}
