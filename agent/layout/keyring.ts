/** Opens a key file with the TLS settings of its directory, or else those of the environment. */

import { X509Certificate } from "node:crypto";
import { readFile } from "node:fs/promises";
import { Keyring, TLS_MODES, type TlsSettings } from "../../cluster/auth/keyring.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { isKeyOfTlsCluster } from "./data-directory.ts";
import { findHostOfKey } from "./host-layout.ts";

export const TLS_VARIABLE = "KELP_TLS";
export const COORDINATOR_TLS_VARIABLE = "KELP_COORDINATOR_TLS";

/** `hosts` are extra names for a self-issued certificate. */
export async function openKeyring(keyFile: string, hosts?: readonly string[]): Promise<Keyring> {
  const host = findHostOfKey(keyFile);
  if (host === undefined && !isKeyOfTlsCluster(keyFile)) {
    return await Keyring.open(keyFile, { ...(await readTlsSettings()), hosts });
  }
  const keyring = await Keyring.open(keyFile, { ...hostTlsSettings(host?.externalTls), hosts });
  // Load the X.509 library now, so that this does not count against a connection timeout.
  await keyring.certificate();
  return keyring;
}

/** Returns the TLS settings of a joined host, given `HostLayout.externalTls`. */
export function hostTlsSettings(externalTls: string | undefined): TlsSettings {
  if (externalTls === undefined) return { mode: "always" };
  return { mode: "always", coordinator: externalTls === "off" ? "off" : { ca: externalTls } };
}

export async function readTlsSettings(): Promise<TlsSettings> {
  const text = process.env[TLS_VARIABLE] || "auto";
  const mode = TLS_MODES.find((each) => each === text);
  if (mode === undefined) {
    throw usageError(`${TLS_VARIABLE} must be one of ${TLS_MODES.join(", ")}, got "${text}"`);
  }
  const coordinator = process.env[COORDINATOR_TLS_VARIABLE];
  if (!coordinator) return { mode };
  if (coordinator === "off") return { mode, coordinator };
  const problem = `${COORDINATOR_TLS_VARIABLE} must be "off" or the path of a PEM certificate`;
  return { mode, coordinator: { ca: await readAuthorities(coordinator, problem) } };
}

/** Reads a PEM file of CA certificates. `problem` starts the message of the usage error. */
export async function readAuthorities(path: string, problem: string): Promise<string> {
  try {
    const ca = await readFile(path, "utf8");
    new X509Certificate(ca); // OpenSSL would silently ignore a file without certificates.
    return ca;
  } catch (cause) {
    throw usageError(`${problem}: ${(cause as Error).message}`);
  }
}
