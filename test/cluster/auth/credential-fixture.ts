/** Issues credentials without a cluster, and opens messengers that use them. */
import { randomBytes } from "node:crypto";
import { generateKeyPair } from "../../../cluster/auth/authority.ts";
import { formatCredential } from "../../../cluster/auth/credential.ts";
import { parseKeyFile } from "../../../cluster/auth/key-format.ts";
import { Keyring, type TlsSettings } from "../../../cluster/auth/keyring.ts";
import { deriveRoleSecrets, generateNextKey } from "../../../cluster/auth/secrets.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import type { Role } from "../../../cluster/base/principal.ts";
import type { Messenger } from "../../../cluster/net/messenger.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import { createDeferredMessenger } from "../../../cluster/runtime/deferred-messenger.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";

export const HOUR_MS = 3_600_000;

/** Returns the keyring of a new cluster key. Its revocation list is empty. */
export function newClusterKeyring(tls?: TlsSettings): Keyring {
  const keyring = new Keyring(randomBytes(32), tls);
  keyring.revocations = () => new Map();
  return keyring;
}

/** Returns the keyrings before a rotation and at each of its three stages. */
export function rotationStages(before = newClusterKeyring()) {
  const { clusterKey, tls } = before;
  const retire = new Keyring(generateNextKey(clusterKey, REAL_MACHINE), tls);
  const accept = new Keyring(clusterKey, tls, { next: retire });
  const switched = new Keyring(retire.clusterKey, tls, { previous: before });
  return { before, accept, switched, retire };
}

export async function credentialText(
  cluster: Keyring,
  role: Role,
  name: string,
  issuedAtMs = Date.now(),
): Promise<string> {
  const authority = await cluster.authority();
  const { publicKey, privateKey } = generateKeyPair();
  const request = { role, name, publicKey, issuedAtMs, lifetimeMs: HOUR_MS };
  return formatCredential({
    privateKey,
    certificate: await authority.issue({ ...request, pools: [], hosts: [], isSelfIssued: false }),
    authority: authority.certificate,
    ownerDigest: "kelp:digest",
    secrets: deriveRoleSecrets(cluster.clusterKey, role),
    wrappingKeys: new Map(),
  });
}

/** Returns the keyring of a credential that is valid for an hour, and that has no file. */
export async function issueKeyring(...args: Parameters<typeof credentialText>): Promise<Keyring> {
  const [path, text] = ["/nonexistent", await credentialText(...args)];
  const credential = parseKeyFile(path, text);
  assert(!(credential instanceof Uint8Array), "the text must be a credential");
  const keyring = new Keyring({ storage: undefined, path, text, credential });
  keyring.revocations = () => new Map();
  return keyring;
}

/** By default the messenger echoes requests. */
export function openMessenger<Message>(
  keyring: Keyring,
  name: string,
  registry: Registry<Message>,
  handler: Partial<TransportHandler<Message>> = {},
): Messenger<Message> {
  const fail = (error: unknown): never => {
    throw error;
  };
  const options = {
    machine: REAL_MACHINE,
    name: peerName(name),
    keyring,
    registry,
    log: SILENT_LOG,
    fail,
  };
  return createDeferredMessenger(options).attach({
    receive: () => {},
    handleRequest: async ({ message, payload }) => ({ message, payload }),
    ...handler,
  });
}
