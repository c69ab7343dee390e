/** Connects the checkers of all services to a cluster. */
import { BlockConnection } from "../../block/connect/connect.ts";
import type { Checker } from "../../client/damage.ts";
import type { ConnectionOptions } from "../../client/service-connection.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { ServiceRole } from "../../cluster/coordination/paths.ts";
import { createFileSystemChecker } from "../../fs/check/checker.ts";
import { FileSystemConnection } from "../../fs/connect/connect.ts";
import { openS3Checker } from "../../gateway/check/checker.ts";
import type { CheckAccess } from "./check.ts";

export class CheckConnection {
  readonly #options: ConnectionOptions;
  readonly #volumes: BlockConnection;
  readonly #files: FileSystemConnection;

  constructor(options: ConnectionOptions) {
    this.#options = options;
    this.#volumes = new BlockConnection(options);
    this.#files = new FileSystemConnection(options);
  }

  get client() {
    return this.#volumes.client;
  }

  async openCheckers(keyring: Keyring): Promise<CheckAccess["checkers"]> {
    const { zookeeper, io } = this.#options;
    const { client } = this;
    await this.#files.client.waitForEpoch((await client.ready()).epoch);
    const s3 = await openS3Checker({ zookeeper, client, clock: io.clock, keyring });
    return new Map<ServiceRole, Checker>(s3 && [["gateway", s3]])
      .set("nbd", this.#volumes.createChecker())
      .set("nfs", createFileSystemChecker(this.#files.environment));
  }

  async close(): Promise<void> {
    await Promise.all([this.#volumes.close(), this.#files.close()]);
  }
}
