/** Stores the remotes as sealed records. */
import type { Generations } from "../../cluster/auth/secrets.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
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

  constructor(index: RootedPool, secrets: Generations<Uint8Array>, randomBytes: RandomBytes) {
    super(index, { prefix: "r", noun: "remote", codec: remoteRecord }, secrets, randomBytes);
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
