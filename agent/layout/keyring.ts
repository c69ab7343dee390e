/**
 * Opens a key file with the TLS settings of its directory, or else those of the environment.
 *
 * The coordinator is the ZooKeeper ensemble: Kelp's monitors, or an external one. A key's home is
 * the data directory whose key or credential it is.
 */

import { X509Certificate } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { readKeyring } from "../../cluster/auth/key-file.ts";
import { type Keyring, TLS_MODES, type TlsSettings } from "../../cluster/auth/keyring.ts";
import { errorWithHint, usageError } from "../../cluster/base/operation-error.ts";
import { readConfinedFile } from "../../cluster/kv/path-owner.ts";
import { findLayoutUid, isKelpDirectory, readLayout } from "./data-directory.ts";
import {
  credentialPath,
  type JoinedLayout,
  keyPath,
  type Layout,
  layoutPath,
  tlsDirectory,
} from "./layout.ts";

export const TLS_VARIABLE = "KELP_TLS";
export const COORDINATOR_TLS_VARIABLE = "KELP_COORDINATOR_TLS";

export interface KeyLocation {
  readonly keyFile: string;
  /** Set if the coordinator's address was read from the layout in this directory. */
  readonly directory?: string | undefined;
}

/** Opens a key for a coordinator that the caller has named, or for use without a coordinator. */
export function openKeyring(keyFile: string): Promise<Keyring> {
  return openKeyringAt({ keyFile });
}

/**
 * Opens a key for the coordinator of `location`. `hosts` are extra names for a self-issued
 * certificate.
 */
export async function openKeyringAt(
  location: KeyLocation,
  hosts?: readonly string[],
): Promise<Keyring> {
  const tls = await findTlsSettings(location);
  const keyring = await readKeyring(location.keyFile, { ...tls, hosts });
  // Load the X.509 library now, so that this does not count against a connection timeout.
  if (tls.mode === "always" || tls.coordinator === "always") await keyring.certificate();
  return keyring;
}

async function findTlsSettings({ keyFile, directory }: KeyLocation): Promise<TlsSettings> {
  const home = findHomeOfKey(keyFile);
  // True if the coordinator's address comes from a layout other than that of the key's home.
  const isForeign = directory !== undefined && directory !== home?.directory;
  const layout = isForeign ? readLayout(directory) : home?.layout;
  // A layout's settings for an external ZooKeeper apply only to the keys in its directory.
  if (isForeign && layout?.member?.externalTls !== undefined) {
    throw errorWithHint(
      "INVALID",
      `cannot use ${keyFile} with the ZooKeeper in ${layoutPath(directory)}, because this host's daemons can change that file`,
      `Name the servers with --coordinator, and set ${COORDINATOR_TLS_VARIABLE}.`,
    );
  }
  if (layout?.tls) return hostTlsSettings(layout.member?.externalTls);
  const isNamedByOperator = !isForeign && layout === undefined;
  return requireVerification(await readTlsSettings(), isNamedByOperator);
}

/**
 * Any local user can listen on the port of a stopped monitor. A coordinator must therefore prove
 * that it holds the cluster key, unless the operator has named it and has chosen other settings
 * (invariant S33).
 */
function requireVerification(settings: TlsSettings, isNamedByOperator: boolean): TlsSettings {
  const isDefault = settings.mode === "auto" && settings.coordinator === undefined;
  if (isNamedByOperator && !isDefault) return settings;
  return { mode: settings.mode, coordinator: "verified" };
}

/**
 * Returns the data directory that has the file as its key or in its tls/ directory. Returns
 * undefined if there is none, or if its layout belongs to neither root nor the key's owner, and
 * could therefore be forged (invariant S33).
 */
export function findHomeOfKey(keyFile: string): { directory: string; layout: Layout } | undefined {
  const path = resolve(keyFile);
  const parent = dirname(path);
  const directory = path === keyPath(parent) ? parent : dirname(parent);
  const isOwn = path === keyPath(directory) || parent === tlsDirectory(directory);
  const layout = isOwn && isKelpDirectory(directory) ? readLayout(directory) : undefined;
  if (layout === undefined) return undefined;
  const author = findLayoutUid(directory);
  const isTrusted = author === 0 || (existsSync(path) && author === statSync(path).uid);
  return isTrusted ? { directory, layout } : undefined;
}

/**
 * Opens the cluster key if the host has it, and otherwise the agent's own restricted credential.
 */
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
