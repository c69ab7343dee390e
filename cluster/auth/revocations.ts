/**
 * The revocation list (invariant S3). It has an entry for each credential name that was revoked or
 * rotated, which lists the keys that remain valid under that name. Naming the valid keys also
 * rejects keys that the coordinator has forgotten in a disaster recovery.
 */
import { describePrincipal, type Principal } from "../base/principal.ts";
import { decode, encode, list, optional, record, str, type TypeOf, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";

/** Keeps the list well below the 1 MiB that a znode can hold. */
export const MAX_REVOCATIONS = 4_096;

const revocation = record({
  name: str,
  /** The current key, and during the grace period of a rotation the previous one. */
  validKeys: list(record({ keyId: str, untilMs: optional(u53) }), { max: 2 }),
  /** By this time, every certificate that the entry rejects has expired. */
  keepUntilMs: u53,
});
export type Revocation = TypeOf<typeof revocation>;
export type Revocations = ReadonlyMap<string, Revocation>;

const revocationList = versioned(1, list(revocation, { max: MAX_REVOCATIONS }));

export function encodeRevocations(entries: readonly Revocation[]): Uint8Array {
  return encode(revocationList, entries);
}

/** Throws CodecError. */
export function decodeRevocations(data: Uint8Array): Revocations {
  const entries = data.byteLength === 0 ? [] : decode(revocationList, data);
  return new Map(entries.map((entry) => [entry.name, entry]));
}

/** Returns the reason for rejecting the principal. Without a list, no credential is accepted. */
export function checkRevocation(
  revocations: Revocations | undefined,
  principal: Principal,
  wallMs: number,
): string | undefined {
  if (principal.isSelfIssued) return undefined;
  const subject = describePrincipal(principal);
  if (revocations === undefined) return `cannot check ${subject}: no revocation list is loaded`;
  const validKeys = revocations.get(principal.name)?.validKeys;
  if (validKeys === undefined) return undefined;
  if (validKeys.length === 0) return `${subject} was revoked`;
  const key = validKeys.find(({ keyId }) => keyId === principal.keyId);
  const isValid = key !== undefined && wallMs < (key.untilMs ?? Number.POSITIVE_INFINITY);
  return isValid ? undefined : `${subject} was revoked and replaced; install the new file`;
}
