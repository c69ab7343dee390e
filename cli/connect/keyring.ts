/** Opens a key file with the TLS settings from the environment. */
import { X509Certificate } from "node:crypto";
import { readFile } from "node:fs/promises";
import { Keyring, TLS_MODES, type TlsSettings } from "../../cluster/auth/keyring.ts";
import { usageError } from "../args/errors.ts";

export const TLS_VARIABLE = "KELP_TLS";
export const COORDINATOR_TLS_VARIABLE = "KELP_COORDINATOR_TLS";

export async function openKeyring(keyFile: string): Promise<Keyring> {
  return await Keyring.open(keyFile, await readTlsSettings());
}

async function readTlsSettings(): Promise<TlsSettings> {
  const text = process.env[TLS_VARIABLE] || "auto";
  const mode = TLS_MODES.find((each) => each === text);
  if (mode === undefined) {
    throw usageError(`${TLS_VARIABLE} must be one of ${TLS_MODES.join(", ")}, got "${text}"`);
  }
  const coordinator = process.env[COORDINATOR_TLS_VARIABLE];
  if (!coordinator) return { mode };
  if (coordinator === "off") return { mode, coordinator };
  try {
    const ca = await readFile(coordinator, "utf8");
    new X509Certificate(ca); // OpenSSL would silently ignore a file without certificates.
    return { mode, coordinator: { ca } };
  } catch (cause) {
    const expected = 'must be "off" or the path of a PEM certificate';
    throw usageError(`${COORDINATOR_TLS_VARIABLE} ${expected}: ${(cause as Error).message}`);
  }
}
