/**
 * The credential file of a daemon or user: four PEM blocks with a private key, its certificate,
 * the CA's certificate and the secrets of the role. Other TLS software can use the file as it is.
 */
import { createPrivateKey, type KeyObject, type X509Certificate } from "node:crypto";
import { formatPem } from "../base/der.ts";
import type { Principal } from "../base/principal.ts";
import { parseCertificate } from "../net/parse-certificate.ts";
import { bytes, decode, encode, list, record, str, tuple } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import { readPrincipal } from "./certificate.ts";

const SECRETS_LABEL = "KELP SECRETS";
const MAX_SECRETS = 256;

const secretList = list(tuple(str, bytes), { max: MAX_SECRETS });
const secretsBlock = versioned(
  1,
  record({ ownerDigest: str, secrets: secretList, wrappingKeys: secretList }),
);

export interface Credential {
  readonly principal: Principal;
  readonly privateKey: KeyObject;
  readonly certificate: X509Certificate;
  readonly authority: X509Certificate;
  /** The coordinator identity of the cluster key, for the ACLs of new znodes. It is not secret. */
  readonly ownerDigest: string;
  /** The secrets of the role, keyed by SecretName. */
  readonly secrets: ReadonlyMap<string, Uint8Array>;
  /** Wrapping keys by key ID. Those from before a rotation are kept to decrypt older snapshots. */
  readonly wrappingKeys: ReadonlyMap<string, Uint8Array>;
}

export function formatCredential(credential: Omit<Credential, "principal">): string {
  const { privateKey, certificate, authority, ownerDigest, secrets, wrappingKeys } = credential;
  const block = { ownerDigest, secrets: [...secrets], wrappingKeys: [...wrappingKeys] };
  return [
    formatPrivateKey(privateKey),
    certificate.toString(),
    authority.toString(),
    formatPem(SECRETS_LABEL, encode(secretsBlock, block)),
  ].join("");
}

export function formatPrivateKey(privateKey: KeyObject): string {
  return privateKey.export({ type: "pkcs8", format: "pem" }).toString();
}

/** Returns undefined if the text is not a complete and consistent credential. */
export function parseCredential(text: string): Credential | undefined {
  const [key] = readBlocks(text, "PRIVATE KEY");
  const [leaf, root] = readBlocks(text, "CERTIFICATE");
  const [extra] = readBlocks(text, SECRETS_LABEL);
  if (!(key && leaf && root && extra)) return undefined;
  try {
    const privateKey = createPrivateKey({ key, type: "pkcs8", format: "der" });
    const [certificate, authority] = [parseCertificate(leaf), parseCertificate(root)];
    const principal = readPrincipal(certificate);
    const isValid =
      certificate.checkPrivateKey(privateKey) && certificate.verify(authority.publicKey);
    if (principal === undefined || !isValid) return undefined;
    const { ownerDigest, secrets, wrappingKeys } = decode(secretsBlock, extra);
    const maps = { secrets: new Map(secrets), wrappingKeys: new Map(wrappingKeys) };
    return { principal, privateKey, certificate, authority, ownerDigest, ...maps };
  } catch {
    return undefined; // OpenSSL's errors have no common type.
  }
}

function readBlocks(text: string, label: string): Buffer[] {
  return text
    .split(`-----BEGIN ${label}-----`)
    .slice(1)
    .flatMap((rest) => {
      const end = rest.indexOf(`-----END ${label}-----`);
      return end < 0 ? [] : [Buffer.from(rest.slice(0, end), "base64")];
    });
}
