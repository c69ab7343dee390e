/**
 * What PGs need to have in the map, gathered: many ask at the same time, and one request for all is under way. Nothing here is
 * repeated by itself; a PG asks again until the map shows it.
 */
import { isClusterError } from "../../cluster/base/error.ts";
import { type Epoch, epoch, type OsdId } from "../../cluster/base/ids.ts";
import type { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import { PGS_PER_REPORT_MAX } from "../../cluster/message/osd-report.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/zookeeper-error.ts";

const TIMEOUT_MS = 10_000;
/** Before every epoch. */
const NONE = epoch(0);

export interface ControllerRequestsOptions {
  readonly osd: OsdId;
  readonly nonce: number;
  readonly controller: ControllerClient;
  readonly fail: (error: unknown) => void;
}

export class ControllerRequests {
  readonly #options: ControllerRequestsOptions;
  #upThru = NONE;
  readonly #pgTemp = new Map<string, { readonly pg: PgId; readonly osds: readonly OsdId[] }>();
  readonly #created = new Map<string, PgId>();
  #isRunning = false;

  constructor(options: ControllerRequestsOptions) {
    this.#options = options;
  }

  upThru(since: Epoch): void {
    this.#upThru = epoch(Math.max(this.#upThru, since));
    this.#run();
  }

  pgTemp(pg: PgId, osds: readonly OsdId[]): void {
    this.#pgTemp.set(formatPgId(pg), { pg, osds });
    this.#run();
  }

  created(pg: PgId): void {
    this.#created.set(formatPgId(pg), pg);
    this.#run();
  }

  #run(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#send().catch((error: unknown) => this.#options.fail(error));
  }

  async #send(): Promise<void> {
    // Those who ask in the same turn go together.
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
    if (since > NONE) {
      this.#upThru = NONE;
      return { type: "upThru", osd, nonce, epoch: since };
    }
    if (this.#pgTemp.size > 0) {
      return { type: "pgTemp", osd, nonce, entries: taken(this.#pgTemp) };
    }
    if (this.#created.size > 0) {
      return { type: "pgsCreated", osd, nonce, pgs: taken(this.#created) };
    }
    return undefined;
  }
}

function taken<T>(map: Map<string, T>): T[] {
  const some = [...map].slice(0, PGS_PER_REPORT_MAX);
  for (const [key] of some) map.delete(key);
  return some.map(([, value]) => value);
}
