/**
 * The cluster's certificate authority. Its private key is derived from the cluster key, so the CA
 * needs no storage and survives the loss of every monitor (invariant S4). Each holder of the
 * cluster key builds its own copy of the CA certificate; the copies have the same subject and
 * public key and are interchangeable.
 *
 * The X.509 library is slow to load, so other modules import this one on demand.
 */
import "reflect-metadata";
import { generateKeyPairSync, type KeyObject, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { hostname, networkInterfaces } from "node:os";
import * as x509 from "@peculiar/x509";
import type { Principal } from "../base/principal.ts";
import { BACKDATE_MS, formatPrincipalUri, keyIdOf } from "./certificate.ts";
import { deriveAuthorityKeys } from "./derived-keys.ts";

/** P-256 is the one curve that browsers, Java and OpenSSL all accept. */
const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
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
  return generateKeyPairSync("ec", { namedCurve: ALGORITHM.namedCurve });
}

export async function openAuthority(clusterKey: Uint8Array): Promise<Authority> {
  const { publicKey: authorityKey, privateKey } = deriveAuthorityKeys(clusterKey);
  const encoded = privateKey.export({ type: "pkcs8", format: "der" });
  const signingKey = await crypto.subtle.importKey("pkcs8", encoded, ALGORITHM, false, ["sign"]);
  const issuer = `O=Kelp, CN=Kelp cluster CA ${keyIdOf(authorityKey)}`;
  const sign = async (
    publicKey: KeyObject,
    fields: { subject: string; notBefore: Date; notAfter: Date; extensions: x509.Extension[] },
  ): Promise<X509Certificate> => {
    const signed = await x509.X509CertificateGenerator.create({
      ...fields,
      issuer,
      publicKey: new x509.PublicKey(publicKey.export({ type: "spki", format: "der" })),
      signingKey,
      signingAlgorithm: ALGORITHM,
      extensions: [
        ...fields.extensions,
        new x509.SubjectKeyIdentifierExtension(keyIdOf(publicKey)),
        new x509.AuthorityKeyIdentifierExtension(keyIdOf(authorityKey)),
      ],
    });
    return new X509Certificate(signed.toString("pem"));
  };
  const extensions = [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
  ];
  return {
    certificate: await sign(authorityKey, { subject: issuer, ...AUTHORITY_VALIDITY, extensions }),
    issue: (request) => sign(request.publicKey, leafFields(request, request)),
    issueForEndpoint: (request) => sign(request.publicKey, leafFields(request)),
  };
}

function leafFields(request: ServerRequest, principal?: Omit<Principal, "keyId">) {
  const { hosts, issuedAtMs, lifetimeMs } = request;
  const { role = "endpoint", name = hosts[0] } = principal ?? {};
  const { serverAuth, clientAuth } = x509.ExtendedKeyUsage;
  // The space prevents clients from matching the common name against a host name.
  const commonName = `${role} ${name}`.slice(0, MAX_COMMON_NAME_LENGTH);
  return {
    subject: `O=Kelp, CN=${commonName}`,
    notBefore: new Date(issuedAtMs - BACKDATE_MS),
    notAfter: new Date(issuedAtMs + lifetimeMs),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension(principal ? [serverAuth, clientAuth] : [serverAuth]),
      new x509.SubjectAlternativeNameExtension([
        ...(principal ? [{ type: "url", value: formatPrincipalUri(principal) } as const] : []),
        ...hosts.map((value) => ({ type: isIP(value) === 0 ? "dns" : "ip", value }) as const),
      ]),
    ],
  };
}

/** Returns this host's name and addresses, for a certificate that a process issues to itself. */
export function describeLocalHost(): { name: string; addresses: string[] } {
  const interfaces = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  return {
    name: hostname().replaceAll(/[^\w.-]/g, "-"),
    addresses: interfaces.map(({ address }) => address),
  };
}
