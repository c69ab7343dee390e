/**
 * Reads and replaces all key files of a host, for a rotation of the cluster key. A key file holds
 * either the cluster key or one daemon's credential.
 *
 * A generation is one cluster key, or the credential that was issued under it. A rotation takes
 * each file through three stages: it gains a `next` generation; that generation becomes `current`,
 * and the old one `previous`; `previous` is dropped. A stage ID identifies the generations of a
 * file and their order.
 */
import { join } from "node:path";
import { readKeyFile } from "../../cluster/auth/key-file.ts";
import { formatKeyFile, splitKeyFile } from "../../cluster/auth/key-format.ts";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { stageIdOf } from "../../cluster/coordination/key-rotation.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { CLUSTER_KEY_FILE, type HostKeyFiles, type KeyNeeds } from "../../cluster/message/agent.ts";
import { definitionOf } from "./daemons.ts";
import { saveCredential } from "./data-directory.ts";
import { credentialPath, keyPath, type Layout, tlsDirectory } from "./layout.ts";

/** Holds the fingerprint of the agent's key request, for the operator to compare. */
export const fingerprintPath = (directory: string) => join(tlsDirectory(directory), "fingerprint");

/** Describes the key files that the host needs. */
export function listKeyNeeds({ cluster, address, daemons, member, tls }: Layout): KeyNeeds {
  // A layout without `member` is that of `kelp up`, which always has the cluster key.
  const hasClusterKey = member?.hasClusterKey ?? true;
  const credentials = daemons.flatMap(({ name }): KeyNeeds["credentials"] => {
    const { role } = definitionOf(name);
    return tls && role !== undefined ? [{ name, role }] : [];
  });
  if (!hasClusterKey) credentials.push({ name: `agent.${member?.name}`, role: "client" });
  return { host: member?.name ?? cluster, address, hasClusterKey, credentials };
}

/**
 * Returns the key files in the order in which they are written. The agent's own file must be last:
 * the agent reports only that file's stage, which then proves that the others have been written.
 */
function listFileNames(layout: Layout): string[] {
  const { hasClusterKey, credentials } = listKeyNeeds(layout);
  return [...credentials.map(({ name }) => name), ...(hasClusterKey ? [CLUSTER_KEY_FILE] : [])];
}

/**
 * Returns the text of the host's files with the new generation as the current one, without writing
 * them. Unless `keepsPrevious` is set, the old generation is dropped.
 */
export async function readAdvancedFiles(
  directory: string,
  layout: Layout,
  keepsPrevious: boolean,
): Promise<HostKeyFiles> {
  const files = new Map<string, string>();
  for (const name of listFileNames(layout)) {
    const path = name === CLUSTER_KEY_FILE ? keyPath(directory) : credentialPath(directory, name);
    const stored = splitKeyFile(await readKeyFile(path));
    const current = stored.next ?? stored.current;
    // If the file has a next generation, its current one becomes the previous one. Otherwise the
    // file has been advanced already.
    const previous = stored.previous ?? (stored.next && stored.current);
    files.set(name, formatKeyFile(keepsPrevious ? { current, previous } : { current }));
  }
  return files;
}

/**
 * Throws unless `files` has each of the host's files, for the right holder and at the stage
 * `stageId`. Returns a function that writes them and, with TLS, the CA's certificates.
 */
export function prepareKeyFiles(
  directory: string,
  layout: Layout,
  files: HostKeyFiles,
  stageId: string,
) {
  const entries = listFileNames(layout).map((name) => {
    const text = files.get(name) ?? "";
    const keyring = Keyring.parse(`the key file of ${name}`, text);
    const holder = keyring.credential?.principal.name ?? CLUSTER_KEY_FILE;
    if (holder === name && stageIdOf(keyring) === stageId) return { name, text, keyring };
    throw usageError(`the key file of ${name} is not from this rotation; use kelp auth rekey-host`);
  });
  return async (): Promise<void> => {
    if (layout.tls) {
      const authorities = await entries[0]?.keyring.exportAuthorities();
      if (authorities) await saveCredential(directory, "ca", authorities);
    }
    for (const { name, text } of entries) {
      if (name === CLUSTER_KEY_FILE) await writeDurableFile(keyPath(directory), text);
      else await saveCredential(directory, name, text);
    }
  };
}
