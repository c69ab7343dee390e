/**
 * The format of cluster certificates. The principal is a URI in the subject alternative name:
 *
 *   kelp://client/backup?pool=3&pool=4
 *   kelp://monitor/host1?self-issued
 */
import { createHash, type KeyObject, type X509Certificate } from "node:crypto";
import { usageError } from "../base/operation-error.ts";
import { type Principal, ROLES } from "../base/principal.ts";
import { isIpv4, normalizeIpv6 } from "../net/address.ts";

const URI_PREFIX = "URI:kelp://";
/** Length of a key ID in hexadecimal digits (128 bits). */
const KEY_ID_LENGTH = 32;
/** Certificates are valid from this long before they were issued, to allow for clock skew. */
export const BACKDATE_MS = 3_600_000;

export function formatPrincipalUri(principal: Omit<Principal, "keyId">): string {
  const { role, name, pools, isSelfIssued } = principal;
  // The name is not escaped, here or in the subject, so it could otherwise add parameters.
  if (!/^[\w.-]+$/.test(name)) throw usageError(`invalid credential name ${JSON.stringify(name)}`);
  const query = [...pools.map((pool) => `pool=${pool}`), ...(isSelfIssued ? ["self-issued"] : [])];
  return `kelp://${role}/${name}${query.length === 0 ? "" : `?${query.join("&")}`}`;
}

/** Returns the principal that the certificate claims, without verifying the certificate. */
export function readPrincipal(certificate: X509Certificate): Principal | undefined {
  const altNames = certificate.subjectAltName?.split(", ") ?? [];
  const entry = altNames.find((name) => name.startsWith(URI_PREFIX));
  const [path = "", query] = entry?.slice(URI_PREFIX.length).split("?") ?? [];
  const [roleName, name] = path.split("/");
  const role = ROLES.find((each) => each === roleName);
  if (role === undefined || name === undefined) return undefined;
  const parameters = new URLSearchParams(query);
  if (parameters.has("self-issued") && role !== "monitor") return undefined;
  return {
    role,
    name,
    pools: parameters.getAll("pool").map(Number),
    keyId: keyIdOf(certificate.publicKey),
    isSelfIssued: parameters.has("self-issued"),
    terms: {
      hosts: altNames.flatMap((each) => /^(?:DNS|IP Address):(.+)$/.exec(each)?.[1] ?? []),
      lifetimeMs: expiryOf(certificate) - Date.parse(certificate.validFrom) - BACKDATE_MS,
    },
  };
}

export function keyIdOf(publicKey: KeyObject): string {
  const encoded = publicKey.export({ type: "spki", format: "der" });
  return createHash("sha256").update(encoded).digest("hex").slice(0, KEY_ID_LENGTH);
}

/** Matches an IP address or a DNS name as browsers do, which ignore the common name. */
export function coversHost(certificate: X509Certificate, host: string): boolean {
  // A certificate cannot name an IPv6 zone.
  if (host.includes("%")) return false;
  const isIp = isIpv4(host) || normalizeIpv6(host) !== undefined;
  if (isIp) return certificate.checkIP(host) !== undefined;
  return certificate.checkHost(host, { subject: "never", partialWildcards: false }) !== undefined;
}

export function expiryOf(certificate: X509Certificate): number {
  return Date.parse(certificate.validTo);
}

/** A certificate is renewed when half of its lifetime has passed. */
export function renewalTimeOf(certificate: X509Certificate): number {
  return (Date.parse(certificate.validFrom) + BACKDATE_MS + expiryOf(certificate)) / 2;
}
