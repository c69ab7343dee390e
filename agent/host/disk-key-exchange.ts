/**
 * The request that precedes a join with devices. It checks the token before anything is formatted,
 * says whether to encrypt, and lets a reinstalled host open its disks without the cluster key.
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

/** A key is derived with the name of the token's host, so it opens no other host's disk (invariant N31). */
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
      recipient: recipients[generation] ?? "",
      ephemeral: toHex(ephemeral),
      host,
    }));
  }
  const keys = recoverDiskKeys(keyring.clusterKey, seals);
  return { type: "diskKeys", encrypts: await encryptsDisks(client), isSpent, recipients, keys };
}

export async function requestDiskKeys(token: JoinToken, seals: DiskKeyRequest["seals"]) {
  const request = frameMessage(diskKeyRequest, { token: token.secret, seals });
  const result = await exchangeMessages(token, request);
  if (result?.type === "diskKeys") return result;
  if (result?.type !== "refused")
    throw errorWithHint("TIMEOUT", "the cluster did not respond", "Repeat this command.");
  throw new OperationError("REJECTED", `cannot join with a device: ${sanitize(result.message)}`);
}
