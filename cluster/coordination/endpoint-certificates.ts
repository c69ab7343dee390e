/** Issues, checks, encrypts and renews the certificates in the endpoint record (invariant S12). */
import { X509Certificate } from "node:crypto";
import { coversHost, expiryOf, renewalTimeOf } from "../auth/certificate.ts";
import {
  type CertificatePaths,
  checkCertificate,
  type ServerCertificate,
} from "../auth/certificate-files.ts";
import { formatPrivateKey } from "../auth/credential.ts";
import { NONCE_SIZE, openRecord, sealRecord } from "../auth/gcm.ts";
import type { Keyring } from "../auth/keyring.ts";
import { deriveGatewaySecrets } from "../auth/secrets.ts";
import { decodeUtf8, utf8 } from "../base/bytes.ts";
import { configError } from "../base/error.ts";
import { formatTime, truncate } from "../base/format.ts";
import { DAY_MS } from "../base/units.ts";
import type { Machine, RandomSource } from "../runtime/machine.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import {
  addressesOf,
  type Endpoint,
  ipOf,
  type SealedCertificate,
  updateEndpoint,
} from "./endpoint.ts";

/** Maximum length of a PEM chain or key. Both must fit in one request to the admin API. */
export const MAX_PEM_LENGTH = 24 << 10;
const CLUSTER_LIFETIME_MS = 90 * DAY_MS;
/** Health warns in the last quarter of a certificate's lifetime, but for no longer than this. */
const MAX_WARNING_MS = 30 * DAY_MS;

export interface EndpointAccess {
  readonly client: ZooKeeperClient;
  readonly keyring: Keyring;
  readonly machine: Pick<Machine, "clock" | "randomBytes">;
}

export function sealCertificate(
  keyring: Keyring,
  pem: ServerCertificate,
  random: RandomSource,
): SealedCertificate {
  const [key] = deriveGatewaySecrets(keyring, "endpointKeys");
  const parameters = { key, nonce: random.randomBytes(NONCE_SIZE), additionalData: utf8(pem.cert) };
  return { chain: pem.cert, sealedKey: sealRecord(parameters, utf8(pem.key)) };
}

/** Returns undefined if the chain or the key is damaged. */
export function unsealCertificate(
  keyring: Keyring,
  sealed: SealedCertificate | undefined,
): ServerCertificate | undefined {
  if (sealed === undefined) return undefined;
  const keys = deriveGatewaySecrets(keyring, "endpointKeys");
  const key = openRecord(keys, utf8(sealed.chain), sealed.sealedKey);
  return key && { cert: sealed.chain, key: decodeUtf8(key) };
}

export async function issueClusterCertificate(
  { keyring, machine }: Omit<EndpointAccess, "client">,
  endpoint: Pick<Endpoint, "name" | "address" | "extraAddresses">,
): Promise<SealedCertificate> {
  const { publicKey, privateKey } = (await import("../auth/authority.ts")).generateKeyPair();
  const certificate = await (await keyring.oldest.authority()).issueForEndpoint({
    publicKey,
    hosts: [endpoint.name, `*.${endpoint.name}`, ...addressesOf(endpoint).map(ipOf)],
    issuedAtMs: machine.clock.wallMs(),
    lifetimeMs: CLUSTER_LIFETIME_MS,
  });
  const pem = { cert: `${certificate}`, key: formatPrivateKey(privateKey) };
  return sealCertificate(keyring, pem, machine);
}

/**
 * Returns only the chain and the key. Either text may contain both, and the chain is stored
 * unencrypted. Throws CONFIG_INVALID unless they can serve `name` at `nowMs`.
 */
export function parseOperatorCertificate(
  name: string,
  texts: ServerCertificate,
  nowMs: number,
  paths: CertificatePaths = { certFile: "cert", keyFile: "key" },
): ServerCertificate {
  const pem = {
    cert: selectPemBlocks(texts.cert, "CERTIFICATE"),
    key: selectPemBlocks(texts.key, "PRIVATE KEY"),
  };
  if (Math.max(pem.cert.length, pem.key.length) > MAX_PEM_LENGTH)
    throw configError(`the certificate chain or its key is larger than ${MAX_PEM_LENGTH} bytes`);
  const leaf = checkCertificate(pem, paths, nowMs);
  const startMs = Date.parse(leaf.validFrom);
  if (startMs > nowMs)
    throw configError(`the certificate is not valid before ${formatTime(startMs)} UTC`);
  if (coversHost(leaf, name)) return pem;
  const names = truncate(leaf.subjectAltName?.replaceAll("DNS:", "") ?? "no host name", 100);
  throw configError(`the certificate is for ${names}; use one for ${name}`);
}

/** Returns each distinct block whose label ends with `label`. */
function selectPemBlocks(text: string, label: string): string {
  const blocks = text.split("-----BEGIN ").flatMap((rest) => {
    const [type = "", body, end] = rest.split("-----", 3);
    return type.endsWith(label) ? [`-----BEGIN ${type}-----${body}-----${end}-----\n`] : [];
  });
  return [...new Set(blocks)].join("");
}

export function coversBuckets({ cert }: ServerCertificate, name: string): boolean {
  return coversHost(new X509Certificate(cert), `any-bucket.${name}`);
}

/** Encrypts the private keys with the current generation of the cluster key. */
export async function resealEndpoint({ client, keyring, machine }: EndpointAccess): Promise<void> {
  const reseal = (sealed: SealedCertificate) => {
    const pem = unsealCertificate(keyring, sealed);
    return pem ? sealCertificate(keyring, pem, machine) : sealed;
  };
  await updateEndpoint(
    client,
    (old) =>
      old && {
        ...old,
        clusterCertificate: reseal(old.clusterCertificate),
        operatorCertificate: old.operatorCertificate && reseal(old.operatorCertificate),
      },
  );
}

/** Replaces the cluster CA's certificate if it is due, damaged or from a retired CA. */
export function renewClusterCertificate({ client, keyring, machine }: EndpointAccess) {
  return updateEndpoint(client, async (old) => {
    if (old === undefined) return undefined;
    const pem = unsealCertificate(keyring, old.clusterCertificate);
    const leaf = pem && new X509Certificate(pem.cert);
    const { publicKey } = (await keyring.oldest.authority()).certificate;
    const nowMs = machine.clock.wallMs();
    const isFresh = leaf && Date.parse(leaf.validFrom) <= nowMs && nowMs < renewalTimeOf(leaf);
    if (isFresh && leaf.verify(publicKey)) return old;
    const clusterCertificate = await issueClusterCertificate({ keyring, machine }, old);
    return { ...old, clusterCertificate };
  });
}

/** Returns why the operator must replace their certificate, if they must. */
export function findCertificateProblem(
  keyring: Keyring,
  endpoint: Endpoint | undefined,
  nowMs: number,
) {
  if (endpoint?.operatorCertificate === undefined) return undefined;
  const pem = unsealCertificate(keyring, endpoint.operatorCertificate);
  if (pem === undefined) return `the stored certificate for ${endpoint.name} is damaged`;
  const leaf = new X509Certificate(pem.cert);
  const endMs = expiryOf(leaf);
  const warningMs = Math.min((endMs - Date.parse(leaf.validFrom)) / 4, MAX_WARNING_MS);
  if (nowMs < endMs - warningMs) return undefined;
  const verb = nowMs < endMs ? "expires" : "expired";
  return `the certificate for ${endpoint.name} ${verb} at ${formatTime(endMs)} UTC`;
}
