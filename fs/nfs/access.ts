/** Applies an export's options to a call (invariant F5), and identifies the call and its caller. */
import { hash } from "node:crypto";
import { memoize } from "../../cluster/base/cache.ts";
import { isInRange, parseIpRange } from "../../cluster/net/ip-range.ts";
import { freshXxh64, payloadChecksum } from "../../cluster/wire/checksum.ts";
import { bytes, encode, list, record, str, u32, u64 } from "../../cluster/wire/codec.ts";
import { EXECUTE, permissionsOf, READ, WRITE } from "../core/permissions.ts";
import type { Caller } from "../core/types.ts";
import type { Call, Peer } from "../rpc/service.ts";
import { CLIENT_ID_SIZE } from "../store/reply-cache.ts";
import type { ByteString } from "../store/schema.ts";
import type { Export, ExportOptions } from "./exports.ts";
import type { ScopedInode } from "./file-identity.ts";
import { ACCESS, XATTR_ACCESS } from "./protocol.ts";

const FIRST_UNPRIVILEGED_PORT = 1_024;
const NOBODY = 65_534;
const ANONYMOUS = { machineName: new Uint8Array(), uid: NOBODY, gid: NOBODY, groups: [] };
const CALL_DIGEST_SIZE = 9;
/** Arguments beyond this size are first reduced with xxHash, because SHA-256 would slow WRITE. */
const MAX_DIGESTED_SIZE = 1_024;

const matchers = new WeakMap<readonly string[], (host: string) => boolean>();
/** Thousands of exports can have the same client list, and then share one cache of results. */
const findMatcher = memoize((clients) => createMatcher(clients.split(" ")));

export function allowsHost({ clients }: ExportOptions, host: string): boolean {
  let matches = matchers.get(clients);
  if (matches === undefined) {
    matches = findMatcher(clients.join(" "));
    matchers.set(clients, matches);
  }
  return matches(host);
}

const mergedRules = new WeakMap<readonly Export[], ExportOptions[]>();

/** Returns a few rules that together admit the same peers as all the exports. */
export function mergeAccessRules(exports: readonly Export[]): ExportOptions[] {
  const cached = mergedRules.get(exports);
  if (cached !== undefined) return cached;
  const byPortCheck = new Map<string, { options: ExportOptions; clients: Set<string> }>();
  for (const { options } of exports) {
    const key = `${options.requiresPrivilegedPort} ${options.trustsLoopback}`;
    const rule = byPortCheck.get(key) ?? { options, clients: new Set() };
    for (const client of options.clients) rule.clients.add(client);
    byPortCheck.set(key, rule);
  }
  const rules = Array.from(byPortCheck.values(), ({ options, clients }) => ({
    ...options,
    clients: [...clients],
  }));
  mergedRules.set(exports, rules);
  return rules;
}

/** Only root can bind a privileged port, so other users of a host cannot claim another's ID. */
export function allowsPeer(options: ExportOptions, peer: Peer): boolean {
  const checksPort = options.requiresPrivilegedPort && !isExempt(options, peer);
  return allowsHost(options, peer.host) && (!checksPort || isPrivileged(peer));
}

export const isPrivileged = (peer: Peer): boolean => peer.port < FIRST_UNPRIVILEGED_PORT;

function isExempt({ trustsLoopback = false }: ExportOptions, peer: Peer): boolean {
  return trustsLoopback && peer.isLoopback;
}

function createMatcher(clients: readonly string[]): (host: string) => boolean {
  const ranges = clients.flatMap((client) => parseIpRange(client) ?? []);
  return memoize((host) => ranges.some((range) => isInRange(host, range)));
}

const squash = (id: number): number => (id === 0 ? NOBODY : id);

export function callerOf(call: Call, options: ExportOptions, callId?: ByteString): Caller {
  const { uid, gid, groups } = call.credential ?? ANONYMOUS;
  if (!options.squashesRoot || isExempt(options, call.peer)) return { uid, gid, groups, callId };
  return { uid: squash(uid), gid: squash(gid), groups: groups.map(squash), callId };
}

/** Returns the ACCESS bits that the caller has, including those that only version 4.2 defines. */
export function grantedAccess(caller: Caller, inode: ScopedInode, options: ExportOptions): number {
  const isReadOnly = options.isReadOnly || inode.scope !== undefined;
  const permissions = permissionsOf(caller, inode);
  const has = (bits: number): boolean => (permissions & bits) === bits;
  let granted = has(READ) ? ACCESS.read | XATTR_ACCESS.read | XATTR_ACCESS.list : 0;
  if (has(WRITE) && !isReadOnly) granted |= XATTR_ACCESS.write;
  if (inode.type === "directory") {
    if (has(EXECUTE)) granted |= ACCESS.lookup;
    if (has(WRITE | EXECUTE) && !isReadOnly)
      granted |= ACCESS.modify | ACCESS.extend | ACCESS.delete;
  } else {
    if (has(EXECUTE)) granted |= ACCESS.execute;
    // Writes to devices, FIFOs and sockets never reach the server.
    if (has(WRITE) && !(isReadOnly && inode.type === "file"))
      granted |= ACCESS.modify | ACCESS.extend;
  }
  return granted;
}

/** Omits the client's port and the credential's stamp, which can change in a retransmission. */
const callIdentity = record({
  host: str,
  xid: u32,
  procedure: u32,
  credential: record({ machineName: bytes, uid: u32, gid: u32, groups: list(u32, { max: 16 }) }),
  args: bytes,
  argsChecksum: u64,
});

export const identifyClient = memoize((host) =>
  hash("sha256", host, "binary").slice(0, CLIENT_ID_SIZE),
);

/** Returns the ID by which any server recognizes a retransmission of the call (invariant F3). */
export function identifyCall(call: Call): ByteString {
  const { xid, procedure, credential, encodedArgs } = call;
  const { host } = call.peer;
  // The checksums of a WRITE's data are cached, and reused when the data is sent to an OSD.
  const { data = [encodedArgs] } = call.args as { data?: readonly Uint8Array[] };
  const identity = encode(callIdentity, {
    host,
    xid,
    procedure: procedure.id,
    credential: credential ?? ANONYMOUS,
    args: encodedArgs.subarray(0, MAX_DIGESTED_SIZE),
    argsChecksum: encodedArgs.length > MAX_DIGESTED_SIZE ? payloadChecksum(data, freshXxh64) : 0n,
  });
  return identifyClient(host) + hash("sha256", identity, "binary").slice(0, CALL_DIGEST_SIZE);
}
