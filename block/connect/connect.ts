/** Connects the volume library to a cluster. */

import type { Checker } from "../../client/damage.ts";
import { createDamageReporter, type DamageReporter } from "../../client/damage-reports.ts";
import { type ConnectionOptions, ServiceConnection } from "../../client/service-connection.ts";
import { decodeUtf8Lossy, utf8 } from "../../cluster/base/bytes.ts";
import type { Log } from "../../cluster/base/log.ts";
import { VOLUME_WAKEUP_PATH } from "../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { Reconciler } from "../../cluster/zookeeper/recipe/reconciler.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { createVolumeChecker } from "../check/checker.ts";
import { BLOCK_SERVICE, type BlockEnvironment, type Wakeups } from "../volume/environment.ts";
import { Volumes } from "../volume/volumes.ts";

const PROBE_TIMEOUT_MS = 2_000;

/** Wait for `client.ready()` before using `volumes`. */
export class BlockConnection extends ServiceConnection {
  readonly volumes: Volumes;
  readonly #environment: BlockEnvironment;
  readonly #wakeups: ZnodeWakeups;
  readonly #reporter: DamageReporter;

  constructor(options: ConnectionOptions) {
    const { zookeeper, log } = options;
    const reportDamage = createDamageReporter({ client: zookeeper, role: "nbd", log });
    super(BLOCK_SERVICE, { reportDamage, ...options });
    this.#reporter = reportDamage;
    this.#wakeups = new ZnodeWakeups(zookeeper, log);
    const canReach = async (osd: string) =>
      (await this.canConnect(osd, PROBE_TIMEOUT_MS)) &&
      (await this.canReachCluster(PROBE_TIMEOUT_MS));
    const mayHaveReverted: BlockEnvironment["mayHaveReverted"] = ({ pool, object }) =>
      this.client.mayHaveReverted(pool, object);
    this.#environment = { ...this.fencing, wakeups: this.#wakeups, canReach, mayHaveReverted };
    this.volumes = new Volumes(this.#environment);
  }

  createChecker(): Checker {
    return createVolumeChecker(this.#environment, () => this.listPools());
  }

  /** Close all attachments first. */
  override async close(): Promise<void> {
    this.#wakeups.stop();
    await Promise.all([super.close(), this.#reporter.flush()]);
  }
}

// Delivers wakeups through one znode, whose data is the name of the last volume that was woken.

class ZnodeWakeups implements Wakeups {
  readonly #client: ZooKeeperClient;
  readonly #log: Log;
  readonly #listeners = new Map<() => void, string>();
  readonly #reconciler: Reconciler;
  #version: number | undefined;

  constructor(client: ZooKeeperClient, log: Log) {
    this.#client = client;
    this.#log = log;
    this.#reconciler = new Reconciler({
      client,
      reconcile: () => this.#read(),
      onFailure: (error) =>
        log.warn("cannot watch for volume wakeups; lock handovers will be slow", { error }),
    });
  }

  send(volume: string): void {
    this.#write(utf8(volume)).catch((error: unknown) =>
      this.#log.debug("cannot send a wakeup", { volume, error }),
    );
  }

  listen(volume: string, listener: () => void): () => void {
    this.#listeners.set(listener, volume);
    return () => this.#listeners.delete(listener);
  }

  stop(): void {
    this.#reconciler.stop();
  }

  async #write(data: Uint8Array): Promise<void> {
    const stat = await ignoreError("NONODE", this.#client.setData(VOLUME_WAKEUP_PATH, data));
    if (stat === undefined) await this.#client.create(VOLUME_WAKEUP_PATH, data);
  }

  async #read(): Promise<void> {
    const watch = this.#reconciler.trigger;
    const node = await ignoreError("NONODE", this.#client.getData(VOLUME_WAKEUP_PATH, { watch }));
    if (node === undefined) {
      if ((await this.#client.exists(VOLUME_WAKEUP_PATH, { watch })) !== undefined) watch();
      return;
    }
    const previous = this.#version;
    this.#version = node.stat.version;
    if (this.#version === previous) return;
    // If several wakeups have arrived since the last read, only the last name is known.
    const only = previous === this.#version - 1 ? decodeUtf8Lossy(node.data) : undefined;
    for (const [listener, volume] of this.#listeners) if (volume === (only ?? volume)) listener();
  }
}
