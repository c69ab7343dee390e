/** Opens a key file with the TLS settings of its directory, or else those of the environment. */

import { X509Certificate } from "node:crypto";
import { dirname, resolve } from "node:path";
import { Keyring, TLS_MODES, type TlsSettings } from "../../cluster/auth/keyring.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { readConfinedFile } from "../../cluster/kv/path-owner.ts";
import { isKelpDirectory, readLayout } from "./data-directory.ts";
import { credentialPath, type JoinedLayout, keyPath, type Layout, tlsDirectory } from "./layout.ts";

export const TLS_VARIABLE = "KELP_TLS";
export const COORDINATOR_TLS_VARIABLE = "KELP_COORDINATOR_TLS";

/** `hosts` are extra names for a self-issued certificate. */
export async function openKeyring(keyFile: string, hosts?: readonly string[]): Promise<Keyring> {
  const layout = findLayoutOfKey(keyFile);
  if (!layout?.tls) {
    return await Keyring.open(keyFile, { ...(await readTlsSettings()), hosts });
  }
  const keyring = await Keyring.open(keyFile, {
    ...hostTlsSettings(layout.member?.externalTls),
    hosts,
  });
  // Load the X.509 library now, so that this does not count against a connection timeout.
  await keyring.certificate();
  return keyring;
}

export function findLayoutOfKey(keyFile: string): Layout | undefined {
  const path = resolve(keyFile);
  const parent = dirname(path);
  const directory = path === keyPath(parent) ? parent : dirname(parent);
  const isOwn = path === keyPath(directory) || parent === tlsDirectory(directory);
  return isOwn && isKelpDirectory(directory) ? readLayout(directory) : undefined;
}

/** Without the cluster key, an agent has a credential that can only read the cluster map. */
export function openAgentKeyring(directory: string, { member }: JoinedLayout): Promise<Keyring> {
  const credential = credentialPath(directory, `agent.${member.name}`);
  return openKeyring(member.hasClusterKey ? keyPath(directory) : credential);
}

/** Returns the TLS settings of a joined host, given `HostMembership.externalTls`. */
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
    const ca = readConfinedFile(path).toString();
    new X509Certificate(ca); // OpenSSL would silently ignore a file without certificates.
    return ca;
  } catch (cause) {
    throw usageError(`${problem}: ${(cause as Error).message}`);
  }
}
