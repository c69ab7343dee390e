/** Stores the remotes as sealed records. */

import { NONCE_SIZE, openRecord, sealRecord } from "../../cluster/auth/gcm.ts";
import type { Generations } from "../../cluster/auth/secrets.ts";
import { decodeUtf8, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { configError } from "../../cluster/base/error.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import type { Codec } from "../../cluster/wire/codec.ts";
import type { RootedPool } from "../store/roots.ts";
import { SealedRecords } from "../store/sealed-records.ts";
import type { RandomBytes } from "../users/user.ts";
import {
  checkRemote,
  MAX_REMOTES,
  type Remote,
  type RemoteSettings,
  remoteRecord,
} from "./remote.ts";

export class RemoteStore extends SealedRecords<Remote> {
  readonly #randomBytes: RandomBytes;

  /** Without `adminSecrets`, a hidden secret key stays encrypted. */
  constructor(
    index: RootedPool,
    secrets: Generations<Uint8Array>,
    randomBytes: RandomBytes,
    adminSecrets?: Generations<Uint8Array>,
  ) {
    const codec = adminSecrets ? withHiddenKeys(adminSecrets, randomBytes) : remoteRecord;
    super(index, { prefix: "r", noun: "remote", codec }, secrets, randomBytes);
    this.#randomBytes = randomBytes;
  }

  /** Validates the settings and assigns an ID. Returns undefined if the name is taken. */
  async add(settings: RemoteSettings): Promise<Remote | undefined> {
    checkRemote(settings);
    if ((await this.list()).length >= MAX_REMOTES) {
      throw usageError(`a cluster can have at most ${MAX_REMOTES} remotes; remove one first`);
    }
    const remote = { ...settings, id: toHex(this.#randomBytes(8)) };
    return (await this.create(remote)) ? remote : undefined;
  }
}

/** Gateways can rewrite the record, so the encryption also binds the key to its server (invariant P22). */
function withHiddenKeys(secrets: Generations<Uint8Array>, randomBytes: RandomBytes): Codec<Remote> {
  const contextOf = ({ name, url, ca }: Remote) => utf8(JSON.stringify([name, url, ca]));
  return {
    encode(out, remote) {
      if (!remote.isKeyHidden) return remoteRecord.encode(out, remote);
      const [nonce, additionalData] = [randomBytes(NONCE_SIZE), contextOf(remote)];
      const plain = utf8(remote.secretKey.reveal());
      const sealed = sealRecord({ key: secrets[0], nonce, additionalData }, plain);
      remoteRecord.encode(out, { ...remote, secretKey: new Secret(toHex(sealed)) });
    },
    decode(input) {
      const remote = remoteRecord.decode(input);
      if (!remote.isKeyHidden) return remote;
      const sealed = Buffer.from(remote.secretKey.reveal(), "hex");
      const plain = openRecord(secrets, contextOf(remote), sealed);
      if (plain) return { ...remote, secretKey: new Secret(decodeUtf8(plain)) };
      throw configError(`cannot decrypt remote ${remote.name}; remove it and add it again`);
    },
  };
}
