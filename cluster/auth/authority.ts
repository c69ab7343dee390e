/**
 * The cluster's certificate authority. Its private key is derived from the cluster key, so the CA
 * needs no storage and survives the loss of every monitor (invariant S4). Each holder of the
 * cluster key builds its own copy of the CA certificate; the copies have the same subject and
 * public key and are interchangeable.
 */
import {
  createECDH,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  type X509Certificate,
} from "node:crypto";
import type { Principal } from "../base/principal.ts";
import { BACKDATE_MS, formatPrincipalUri, keyIdOf } from "./certificate.ts";
import { type Subject, signCertificate } from "./certificate-writer.ts";
import { deriveSecret } from "./secrets.ts";

/** P-256 is the one curve that browsers, Java and OpenSSL all accept. */
const CURVE = "P-256";
const COORDINATE_SIZE = 32;
const AUTHORITY_VALIDITY = { notBefore: new Date("2020-01-01"), notAfter: new Date("2120-01-01") };
/** X.509 limits a common name to this length. */
const MAX_COMMON_NAME_LENGTH = 64;

interface ServerRequest {
  readonly publicKey: KeyObject;
  /** Host names and IP addresses under which the holder serves third-party clients. */
  readonly hosts: readonly string[];
  readonly issuedAtMs: number;
  readonly lifetimeMs: number;
}

export interface CertificateRequest extends ServerRequest, Omit<Principal, "keyId"> {}

export interface Authority {
  readonly certificate: X509Certificate;
  issue(request: CertificateRequest): Promise<X509Certificate>;
  /** The certificate names no principal, so no Kelp process accepts it (invariant S12). */
  issueForEndpoint(request: ServerRequest): Promise<X509Certificate>;
}

export function generateKeyPair(): { publicKey: KeyObject; privateKey: KeyObject } {
  return generateKeyPairSync("ec", { namedCurve: CURVE });
}

export function deriveKeyPair(secret: Uint8Array): { publicKey: KeyObject; privateKey: KeyObject } {
  const privateKey = toPrivateKey(secret);
  return { publicKey: createPublicKey(privateKey), privateKey };
}

export async function openAuthority(clusterKey: Uint8Array): Promise<Authority> {
  const keys = deriveKeyPair(deriveSecret(clusterKey, "certificateAuthority"));
  const issuer = { ...keys, commonName: `Kelp cluster CA ${keyIdOf(keys.publicKey)}` };
  return {
    certificate: signCertificate(issuer, { ...issuer, ...AUTHORITY_VALIDITY, usage: "authority" }),
    issue: async (request) => signCertificate(issuer, describeLeaf(request, request)),
    issueForEndpoint: async (request) => signCertificate(issuer, describeLeaf(request)),
  };
}

function describeLeaf(request: ServerRequest, principal?: Omit<Principal, "keyId">): Subject {
  const { publicKey, hosts, issuedAtMs, lifetimeMs } = request;
  const { role = "endpoint", name = hosts[0] } = principal ?? {};
  return {
    publicKey,
    // The space prevents clients from matching the common name against a host name.
    commonName: `${role} ${name}`.slice(0, MAX_COMMON_NAME_LENGTH),
    notBefore: new Date(issuedAtMs - BACKDATE_MS),
    notAfter: new Date(issuedAtMs + lifetimeMs),
    usage: principal ? "peer" : "server",
    uri: principal && formatPrincipalUri(principal),
    hosts,
  };
}

/** Uses the secret as the private scalar. One secret in 2^32 is out of range, and throws. */
function toPrivateKey(secret: Uint8Array): KeyObject {
  const curve = createECDH("prime256v1");
  curve.setPrivateKey(secret);
  const point = curve.getPublicKey();
  const key = {
    kty: "EC",
    crv: CURVE,
    d: Buffer.from(secret).toString("base64url"),
    x: point.subarray(1, 1 + COORDINATE_SIZE).toString("base64url"),
    y: point.subarray(1 + COORDINATE_SIZE).toString("base64url"),
  };
  return createPrivateKey({ key, format: "jwk" });
}
