/** The credential files of the OSDs, gateways, and NBD and NFS servers that `kelp up --tls` runs. */
import { existsSync } from "node:fs";
import { readdir, rm } from "node:fs/promises";
import { renewalTimeOf } from "../../cluster/auth/certificate.ts";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { assert } from "../../cluster/base/assert.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { ControllerAccess } from "../../cluster/coordination/client-messenger.ts";
import {
  CredentialStore,
  DEFAULT_LIFETIME_MS,
  readCredential,
  SHARED_ROLES,
} from "../../cluster/coordination/credential-store.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { withDirectoryErrors } from "../layout/data-directory.ts";
import {
  caPath,
  credentialPath,
  enabledServers,
  gatewayIds,
  hostAddressOf,
  type Layout,
  serverName,
  tlsDirectory,
} from "../layout/layout.ts";

const CREDENTIAL_FILE = /^((?:osd|gateway|nbd|nfs)\.\d+)\.pem$/;

export class LocalCredentials {
  readonly #session: ControllerAccess;
  readonly #store: CredentialStore;
  readonly #directory: string;

  constructor(session: ControllerAccess, directory: string) {
    this.#session = session;
    this.#store = new CredentialStore(session);
    this.#directory = directory;
  }

  /** Issues the credentials of the OSDs and gateways, and revokes those that are not needed. */
  async reconcile(layout: Layout): Promise<void> {
    const path = tlsDirectory(this.#directory);
    const gateways = gatewayIds(layout).map((id) => `gateway.${id}`);
    const needed = layout.tls ? [...layout.osds.map(({ id }) => `osd.${id}`), ...gateways] : [];
    const kept = layout.tls ? [...needed, ...enabledServers(layout).map(serverName)] : [];
    const files = existsSync(path) ? await withDirectoryErrors(path, () => readdir(path)) : [];
    for (const file of files) {
      const name = CREDENTIAL_FILE.exec(file)?.[1];
      if (name !== undefined && !kept.includes(name)) await this.revoke(name);
    }
    if (!layout.tls) return;
    await withDirectoryErrors(path, () => createDirectory(path));
    const { certificate } = await this.#session.keyring.authority();
    await writeDurableFile(caPath(this.#directory), certificate.toString());
    for (const name of needed) await this.ensure(name, layout);
  }

  /** Issues a credential for a daemon, such as "osd.3", unless its file holds a current one. */
  async ensure(name: string, layout: Layout): Promise<void> {
    const path = credentialPath(this.#directory, name);
    const previous = await readCredential(this.#session.client, name);
    if (previous !== undefined && (await readCurrentKeyId(path)) === previous.record.keyId) return;
    const role = SHARED_ROLES.find((each) => name.startsWith(`${each}.`));
    assert(role !== undefined, `${name} must be a daemon that uses a credential`);
    const hosts =
      role === "osd" || role === "nfs" ? [] : [hostAddressOf(layout, name), "localhost"];
    const spec = { role, pools: [], hosts, lifetimeMs: DEFAULT_LIFETIME_MS } as const;
    const prepared = await this.#store.prepare(name, spec, previous);
    const shouldCommit = async () => {
      if (await this.#store.commit(prepared)) return true;
      throw new OperationError("REJECTED", `credential "${name}" changed; try again`);
    };
    await writeDurableFile(path, prepared.text, { shouldCommit });
  }

  /** The file is deleted last, so that `reconcile` finishes an interrupted revocation. */
  async revoke(name: string): Promise<void> {
    const path = credentialPath(this.#directory, name);
    await this.#store.revoke(name);
    await withDirectoryErrors(path, () => rm(path, { force: true }));
  }
}

/** Returns undefined if the file is missing or damaged, or its certificate is due for renewal. */
async function readCurrentKeyId(path: string): Promise<string | undefined> {
  try {
    const { credential } = await Keyring.open(path);
    const isCurrent = credential && Date.now() < renewalTimeOf(credential.certificate);
    return isCurrent ? credential.principal.keyId : undefined;
  } catch (error) {
    if (isClusterError(error, "CONFIG_INVALID")) return undefined;
    throw error;
  }
}
