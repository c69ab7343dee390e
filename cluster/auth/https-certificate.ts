/** The certificate of an HTTPS port: the operator's files, or the keyring's own. */

import { readFile } from "node:fs/promises";
import { rootCertificates } from "node:tls";
import { configError } from "../base/error.ts";
import type { Log } from "../base/log.ts";
import { describePrincipal } from "../base/principal.ts";
import {
  CertificateFiles,
  type CertificatePaths,
  type ServerCertificate,
} from "./certificate-files.ts";
import { formatPrivateKey } from "./credential.ts";
import type { Keyring, OwnCertificate } from "./keyring.ts";

export type CertificateChoice = CertificatePaths | "cluster";

export interface CertificateSource {
  /** Returns the same object until the certificate changes. */
  current(): Promise<ServerCertificate>;
}

/** Throws CONFIG_INVALID if the files are unusable or the credential has no host names. */
export async function openCertificate(
  choice: CertificateChoice,
  keyring: Keyring,
  log: Log,
): Promise<CertificateSource> {
  if (choice !== "cluster") return await CertificateFiles.open(choice, log);
  requireHostNames(keyring, "HTTPS", ", or use --tls-cert and --tls-key");
  let latest: { readonly own: OwnCertificate; readonly pem: ServerCertificate } | undefined;
  const current = async (): Promise<ServerCertificate> => {
    const own = await keyring.oldest.certificate();
    if (latest?.own !== own) {
      latest = {
        own,
        pem: { cert: own.certificate.toString(), key: formatPrivateKey(own.privateKey) },
      };
    }
    return latest.pem;
  };
  await current();
  return { current };
}

/** Throws CONFIG_INVALID if third-party clients could not verify the keyring's certificate. */
export function requireHostNames({ credential }: Keyring, service: string, alternative = ""): void {
  if (!credential || /\b(?:DNS|IP Address):/.test(credential.certificate.subjectAltName ?? ""))
    return;
  throw configError(
    `${describePrincipal(credential.principal)} has no host names, so it cannot serve ${service}; ` +
      `issue one with kelp auth create --host NAME${alternative}`,
  );
}

/** Returns the hosts that a certificate can name, without wildcard addresses and brackets. */
export function toCertificateHosts(hosts: readonly (string | undefined)[]): string[] {
  return hosts
    .map((host = "") => host.replace(/^\[|\]$/g, ""))
    .filter((host) => !["", "0.0.0.0", "::"].includes(host));
}

/** Returns the cluster's CA together with the usual ones, which Node's `ca` option replaces. */
export async function readTrustedAuthorities(keyring: Keyring): Promise<string> {
  const { NODE_EXTRA_CA_CERTS: path } = process.env;
  // Node has already warned at startup if the file is unreadable.
  const extra = path ? await readFile(path, "utf8").catch(() => "") : "";
  return [...rootCertificates, extra, await keyring.exportAuthorities()].join("\n");
}
