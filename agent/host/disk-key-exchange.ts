/**
 * The request that precedes a join with block devices. It checks the token before anything is
 * formatted, says whether to encrypt, and lets a reinstalled host open its disks without the
 * cluster key.
 *
 * A seal holds the public values from which a disk's key is derived. Its recipient is the public
 * key of one generation of the cluster key.
 */
import { type DiskSeal, listRecipients, recoverDiskKeys } from "../../cluster/auth/disk-keys.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { sanitize } from "../../cluster/base/format.ts";
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import type { ControllerAccess } from "../../cluster/coordination/client-messenger.ts";
import { encryptsDisks } from "../../cluster/coordination/disk-encryption.ts";
import { readJoinedHosts } from "../../cluster/coordination/host-store.ts";
import type { JoinToken } from "../../cluster/coordination/join-tokens.ts";
import { findValidToken } from "./admission.ts";
import { exchangeMessages } from "./join-client.ts";
import {
  type DiskKeyRequest,
  type DiskKeyResult,
  diskKeyRequest,
  frameMessage,
  isRefusal,
} from "./join-protocol.ts";

/**
 * The cluster's side. It does not spend the token. Keys are derived with the name of the token's
 * host, never with a name from the request, so they open no other host's disk (invariant N31).
 */
export async function handleDiskKeys(
  access: ControllerAccess,
  request: DiskKeyRequest,
): Promise<DiskKeyResult> {
  const { client, keyring } = access;
  const token = await findValidToken(access, request.token);
  if (isRefusal(token)) return token;
  const hosts = await readJoinedHosts(client);
  const [host] = [...hosts].find(([, { id }]) => id === token.hostId) ?? [];
  const recipients = listRecipients(keyring);
  const isSpent = token.usesLeft === 0;
  // Only an unused token for an existing host recovers keys.
  let seals: DiskSeal[] = [];
  if (host !== undefined && !isSpent) {
    seals = request.seals.map(({ generation, ephemeral }) => ({
      // An unknown generation matches no cluster key, so its disk key is undefined.
      recipient: recipients[generation] ?? "",
      ephemeral: toHex(ephemeral),
      host,
    }));
  }
  const keys = recoverDiskKeys(keyring.clusterKey, seals);
  return { type: "diskKeys", encrypts: await encryptsDisks(client), isSpent, recipients, keys };
}

/** The host's side. With no seals, it only checks the token and fetches the settings. */
export async function requestDiskKeys(token: JoinToken, seals: DiskKeyRequest["seals"]) {
  const request = frameMessage(diskKeyRequest, { token: token.secret, seals });
  const result = await exchangeMessages(token, request);
  if (result?.type === "diskKeys") return result;
  if (result?.type !== "refused")
    throw errorWithHint("TIMEOUT", "the cluster did not respond", "Repeat this command.");
  throw new OperationError("REJECTED", `cannot join with a device: ${sanitize(result.message)}`);
}
