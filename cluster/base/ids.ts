/**
 * Branded ID types, so that the compiler rejects an OsdId where an Epoch is expected. The
 * constructors in this file validate their input.
 */
import { assert } from "./assert.ts";

declare const brand: unique symbol;
export type Brand<T, Name extends string> = T & { readonly [brand]: Name };

export type OsdId = Brand<number, "OsdId">;
export type PoolId = Brand<number, "PoolId">;
export type Epoch = Brand<number, "Epoch">;

/** Name of a daemon or client: `mon.0`, `osd.12`, `gateway.a`, `client.9f3c`. */
export type PeerName = Brand<string, "PeerName">;

export function osdId(value: number): OsdId {
  assert(isNonNegativeInteger(value), `OSD id must be a non-negative integer, got ${value}`);
  return value as OsdId;
}

export function poolId(value: number): PoolId {
  assert(isNonNegativeInteger(value), `pool id must be a non-negative integer, got ${value}`);
  return value as PoolId;
}

export function epoch(value: number): Epoch {
  assert(isNonNegativeInteger(value), `epoch must be a non-negative integer, got ${value}`);
  return value as Epoch;
}

export const MAX_PEER_NAME_LENGTH = 64;
const PEER_NAME = /^[a-z]+\.[a-z0-9][a-z0-9._-]*$/;

/** Validates untrusted input. Returns undefined if `text` is not a valid peer name. */
export function parsePeerName(text: string): PeerName | undefined {
  return text.length <= MAX_PEER_NAME_LENGTH && PEER_NAME.test(text)
    ? (text as PeerName)
    : undefined;
}

export function peerName(text: string): PeerName {
  const name = parsePeerName(text);
  assert(name !== undefined, `peer name must look like "osd.3", got ${JSON.stringify(text)}`);
  return name;
}

const FENCEABLE_PREFIX = "client.lock-";

/** The name of a client that holds a lock, and that its successor may blocklist (invariant B2). */
export function fenceableName(id: string): PeerName {
  return peerName(FENCEABLE_PREFIX + id);
}

export function isFenceable(name: string): boolean {
  return name.startsWith(FENCEABLE_PREFIX);
}

function isNonNegativeInteger(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}
