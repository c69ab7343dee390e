import type { Tinypool } from "tinypool";
import type { UpmapChanges } from "../../cluster/balancer/upmap-changes.ts";
import { ClusterError, messageOf } from "../../cluster/base/error.ts";
import { locateEntryPoint } from "../../cluster/runtime/installation.ts";
import type { BalanceTask } from "./balancer-worker.ts";

/** Runs `work` on a thread that exits when idle. It has room for a round and each kind of plan. */
export class BalancerThread {
  readonly #filename: string;
  #pool: Tinypool | undefined;
  #isClosed = false;

  /** `module` is the compiled form of balancer-worker.ts. */
  constructor(module = locateEntryPoint("controller/daemon/balancer-worker.js")) {
    this.#filename = module.href;
  }

  /** Rejects only with a ClusterError. */
  async run(task: BalanceTask): Promise<UpmapChanges> {
    const { Tinypool } = await import("tinypool");
    if (this.#isClosed) throw new ClusterError("INTERRUPTED", "the balancer has stopped");
    const options = { name: "work", minThreads: 0, maxThreads: 1, maxQueue: 3 };
    // The pool replaces a thread that fails while it is idle.
    this.#pool ??= new Tinypool({ filename: this.#filename, ...options }).on("error", () => {});
    return await this.#pool.run(task).catch((cause: unknown) => {
      throw new ClusterError("REMOTE_FAILED", messageOf(cause), { cause });
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#pool?.destroy();
  }
}
