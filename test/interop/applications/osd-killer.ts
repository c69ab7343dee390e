/**
 * A TCP proxy in front of a gateway that kills an OSD in the middle of an application's uploads.
 * The trigger is a byte count, so it does not depend on the speed of the machine.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { expect, onTestFinished } from "vitest";
import type { ObjectLocation } from "../../../admin/view/schemas.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { BUCKET } from "./application-cluster.ts";

/** With no spare OSD, every stripe loses a fragment, and none is rebuilt before it is read. */
export const ERASURE = { k: 2, m: 2 };

export class OsdKiller {
  readonly #cluster: TestCluster;
  readonly #server = createServer({ noDelay: true });
  #onUpload: ((bytes: number) => void) | undefined;

  private constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  /** The proxy runs until the test ends. */
  static async start(cluster: TestCluster, gatewayPort: number): Promise<OsdKiller> {
    const killer = new OsdKiller(cluster);
    const server = killer.#server.on("connection", (client) => {
      const gateway = connect({ host: "127.0.0.1", port: gatewayPort, noDelay: true });
      // An error closes both sockets, which the application reports.
      pipeline(client, gateway, client, () => {});
      client.on("data", ({ length }) => killer.#onUpload?.(length));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => void server.close());
    return killer;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /**
   * Kills an OSD once `work` has uploaded `afterBytes`, and expects at least half as much to follow.
   * The OSD holds the first data fragment of `key`, so reading that object then requires parity.
   */
  async killDuring<Result>(
    work: () => Promise<Result>,
    { key, afterBytes }: { key: string; afterBytes: number },
  ): Promise<Result> {
    const fragments = await this.#listStoredFragments(key);
    const first = fragments.find(({ position }) => position === 0);
    const victim = this.#cluster.osd(assertDefined(first, `the first fragment of ${key}`).osd);
    let uploadedBytes = 0;
    let killing: Promise<void> | undefined;
    this.#onUpload = (bytes) => {
      uploadedBytes += bytes;
      if (uploadedBytes >= afterBytes) killing ??= victim.kill("SIGKILL");
    };
    const result = await work();
    expect(uploadedBytes).toBeGreaterThan(1.5 * afterBytes);
    await killing;
    await this.expectDegraded(key);
    return result;
  }

  /** Expects that the object is erasure-coded and lacks one fragment. */
  async expectDegraded(key: string): Promise<void> {
    await expect.poll(() => this.#listStoredFragments(key)).toHaveLength(ERASURE.k + ERASURE.m - 1);
  }

  /** Asks the OSDs for their fragments of the object's first stripe. */
  async #listStoredFragments(key: string) {
    const output = await this.#cluster.kelp("s3", "locate", `s3://${BUCKET}/${key}`, "--json");
    const { pieces }: ObjectLocation = JSON.parse(output);
    const stripe = pieces.find(({ role }) => role === "stripe");
    expect(stripe?.erasure, key).toEqual(ERASURE);
    return (stripe?.fragments ?? []).filter(({ state }) => state === "stored");
  }
}
