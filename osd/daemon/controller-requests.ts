/**
 * Batches the map changes that PGs request from the controller: up_thru, pg_temp and PG creation.
 * At most one request is in flight. Failures are not retried here; each PG repeats its request
 * until the map reflects it.
 */
import { isClusterError } from "../../cluster/base/error.ts";
import { type Epoch, epoch, type OsdId } from "../../cluster/base/ids.ts";
import type { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import { MAX_PGS_PER_REPORT } from "../../cluster/message/osd-report.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";

const TIMEOUT_MS = 10_000;
const NO_EPOCH = epoch(0);

export interface ControllerRequestsOptions {
  readonly osd: OsdId;
  readonly nonce: number;
  readonly controller: ControllerClient;
  readonly fail: (error: unknown) => void;
}

export class ControllerRequests {
  readonly #options: ControllerRequestsOptions;
  #upThru = NO_EPOCH;
  readonly #pgTemp = new Map<string, { readonly pg: PgId; readonly osds: readonly OsdId[] }>();
  readonly #createdPgs = new Map<string, PgId>();
  #isRunning = false;

  constructor(options: ControllerRequestsOptions) {
    this.#options = options;
  }

  requestUpThru(since: Epoch): void {
    this.#upThru = epoch(Math.max(this.#upThru, since));
    this.#run();
  }

  requestPgTemp(pg: PgId, osds: readonly OsdId[]): void {
    this.#pgTemp.set(formatPgId(pg), { pg, osds });
    this.#run();
  }

  reportCreated(pg: PgId): void {
    this.#createdPgs.set(formatPgId(pg), pg);
    this.#run();
  }

  #run(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#send().catch((error: unknown) => this.#options.fail(error));
  }

  async #send(): Promise<void> {
    // Batch the requests made in the same tick.
    await Promise.resolve();
    for (let next = this.#next(); next !== undefined; next = this.#next()) {
      try {
        await this.#options.controller.request(next, { timeoutMs: TIMEOUT_MS });
      } catch (error) {
        if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
      }
    }
    this.#isRunning = false;
  }

  #next(): ControllerMessage | undefined {
    const { osd, nonce } = this.#options;
    const since = this.#upThru;
    if (since > NO_EPOCH) {
      this.#upThru = NO_EPOCH;
      return { type: "upThru", osd, nonce, epoch: since };
    }
    if (this.#pgTemp.size > 0) {
      return { type: "pgTemp", osd, nonce, entries: takeBatch(this.#pgTemp) };
    }
    if (this.#createdPgs.size > 0) {
      return { type: "pgsCreated", osd, nonce, pgs: takeBatch(this.#createdPgs) };
    }
    return undefined;
  }
}

function takeBatch<T>(map: Map<string, T>): T[] {
  const batch = [...map].slice(0, MAX_PGS_PER_REPORT);
  for (const [key] of batch) map.delete(key);
  return batch.map(([, value]) => value);
}
