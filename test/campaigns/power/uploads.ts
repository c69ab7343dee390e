/** Concurrent S3 uploads without pauses. Each has a new key, so no overwrite can hide a loss. */
import assert from "node:assert/strict";
import { waitFor } from "../../harness/cluster/wait.ts";
import type { ChaosCluster } from "../chaos/cluster.ts";
import { createBody, identifyWrite } from "../chaos/object-body.ts";
import { BUCKET, GatewayClient } from "../chaos/s3-worker.ts";

/** One client uploads each of these. The largest has two stripes. */
const SIZES = [4, 4, 4, 4, 64, 64, 300, 4_200].map((kib) => kib << 10);

export class Uploader {
  acknowledgedCount = 0;
  readonly #client: GatewayClient;
  readonly #name: string;
  readonly #size: number;
  readonly #uploads: { readonly key: string; mustExist: boolean }[] = [];
  #verifiedCount = 0;

  private constructor(cluster: ChaosCluster, size: number, index: number) {
    this.#client = new GatewayClient(cluster.addressesOf("gateway"), cluster.connectionInfo.s3, 0);
    this.#name = `upload-${index}`;
    this.#size = size;
  }

  static createAll(cluster: ChaosCluster): Uploader[] {
    return SIZES.map((size, index) => new Uploader(cluster, size, index));
  }

  async run(isOver: () => boolean): Promise<void> {
    this.acknowledgedCount = 0;
    while (!isOver()) {
      const key = `${this.#name}.${this.#uploads.length}`;
      const mustExist = (await this.#send("PUT", key, createBody(key, this.#size)))?.status === 200;
      this.#uploads.push({ key, mustExist });
      if (mustExist) this.acknowledgedCount += 1;
    }
  }

  /** An upload without a response must be absent or complete. */
  async verify(scope: "new" | "all"): Promise<void> {
    for (const upload of this.#uploads.slice(scope === "new" ? this.#verifiedCount : 0)) {
      const { key, mustExist } = upload;
      const read = async () => {
        const response = await this.#send("GET", key);
        return response && response.status < 500 && response;
      };
      const { outcome, bytes } = await waitFor(`${key} is readable`, read, { intervalMs: 100 });
      if (outcome === "404 NoSuchKey" && !mustExist) continue;
      assert.equal(identifyWrite(bytes), key, `${key} is lost or corrupt: ${outcome}`);
      upload.mustExist = true;
    }
    this.#verifiedCount = this.#uploads.length;
  }

  #send(method: string, key: string, body?: Uint8Array) {
    return this.#client.send(method, `/${BUCKET}/${key}`, body).catch(() => undefined);
  }
}
