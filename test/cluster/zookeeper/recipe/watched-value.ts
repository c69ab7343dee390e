/** Tracks one znode's data. Rapid changes may be coalesced, but the last is always reported. */
import type { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import { Reconciler } from "../../../../cluster/zookeeper/recipe/reconciler.ts";
import { ignoreError } from "../../../../cluster/zookeeper/recipe/retry.ts";

export interface Value {
  readonly data: Uint8Array;
  readonly version: number;
  readonly mzxid: number;
}

export interface WatchedValueOptions {
  readonly client: ZooKeeperClient;
  readonly path: string;
  /** Called after the first read and on each change, with undefined if the znode does not exist. */
  readonly onChange: (value: Value | undefined) => void;
  /** Called when watching stops on a non-transient error. */
  readonly onFailure: (error: unknown) => void;
}

export class WatchedValue {
  readonly #options: WatchedValueOptions;
  readonly #reconciler: Reconciler;
  #value: Value | undefined;
  #isKnown = false;

  constructor(options: WatchedValueOptions) {
    this.#options = options;
    this.#reconciler = new Reconciler({
      client: options.client,
      reconcile: () => this.#reconcile(),
      onFailure: options.onFailure,
    });
  }

  async stop(): Promise<void> {
    this.#reconciler.stop();
    await this.#reconciler.ended;
  }

  async #reconcile(): Promise<void> {
    const { client, path } = this.#options;
    const watch = this.#reconciler.trigger;
    const read = await ignoreError("NONODE", client.getData(path, { watch }));
    if (read !== undefined) {
      const { version, mzxid } = read.stat;
      this.#report({ data: read.data, version, mzxid });
      return;
    }
    const exists = (await client.exists(path, { watch })) !== undefined;
    // It was created between the two requests.
    if (exists) this.#reconciler.trigger();
    else this.#report(undefined);
  }

  #report(value: Value | undefined): void {
    const isSame = value?.mzxid === this.#value?.mzxid && value?.version === this.#value?.version;
    if ((this.#isKnown && isSame) || this.#reconciler.isStopped) return;
    this.#isKnown = true;
    this.#value = value;
    this.#options.onChange(value);
  }
}
