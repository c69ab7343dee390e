/** Connects the volume library to a cluster. */

import type { Checker } from "../../client/damage.ts";
import { createDamageReporter, type DamageReporter } from "../../client/damage-reports.ts";
import { type ConnectionOptions, ServiceConnection } from "../../client/service-connection.ts";
import { createVolumeChecker } from "../check/checker.ts";
import { BLOCK_SERVICE } from "../volume/environment.ts";
import { Volumes } from "../volume/volumes.ts";
import { ZnodeWakeups } from "./wakeups.ts";

/** Wait for `client.ready()` before using `volumes`. */
export class BlockConnection extends ServiceConnection {
  readonly volumes: Volumes;
  readonly #wakeups: ZnodeWakeups;
  readonly #reporter: DamageReporter;

  constructor(options: ConnectionOptions) {
    const { zookeeper, log } = options;
    const reportDamage = createDamageReporter({ client: zookeeper, role: "nbd", log });
    super(BLOCK_SERVICE, { reportDamage, ...options });
    this.#reporter = reportDamage;
    this.#wakeups = new ZnodeWakeups(zookeeper, log);
    this.volumes = new Volumes({ ...this.fencing, wakeups: this.#wakeups });
  }

  createChecker(): Checker {
    return createVolumeChecker({ ...this.fencing, wakeups: this.#wakeups }, () => this.listPools());
  }

  /** Close all attachments first. */
  override async close(): Promise<void> {
    this.#wakeups.stop();
    await Promise.all([super.close(), this.#reporter.flush()]);
  }
}
