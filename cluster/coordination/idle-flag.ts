/**
 * An ephemeral znode that exists while nothing has been written to the cluster for some time.
 * Jobs that poll the OSDs for the effects of writes watch it, and poll rarely meanwhile.
 *
 * The flag is only a hint. A wrong one delays those jobs by their idle interval, and without one they
 * poll at the normal rate.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { Reconciler } from "../zookeeper/recipe/reconciler.ts";
import { ignoreError } from "../zookeeper/recipe/retry.ts";
import { IDLE_PATH } from "./paths.ts";

/** Belongs to one session. It watches the flag, because an earlier controller may change it late. */
export class IdleFlagWriter {
  readonly #client: ZooKeeperClient;
  /** Separate from `#exists`, because the watch can fire before the read's caller resumes. */
  #isWatched = false;
  /** Whether the flag existed when the watch was set. Undefined if that read has not succeeded. */
  #exists: boolean | undefined;
  readonly #onChange = (): void => {
    this.#isWatched = false;
  };

  constructor(client: ZooKeeperClient) {
    this.#client = client;
  }

  /** Sends no request if the flag is known to be right. Calls must not overlap. */
  async write(isIdle: boolean): Promise<void> {
    const client = this.#client;
    if (!this.#isWatched || this.#exists === undefined) {
      this.#isWatched = true;
      this.#exists = undefined;
      this.#exists = (await client.exists(IDLE_PATH, { watch: this.#onChange })) !== undefined;
    }
    if (this.#exists === isIdle) return;
    const creation = { mode: "EPHEMERAL" } as const;
    if (isIdle) await ignoreError("NODEEXISTS", client.create(IDLE_PATH, EMPTY_BYTES, creation));
    else await ignoreError("NONODE", client.delete(IDLE_PATH));
  }
}

export interface IdleFlagWatchOptions {
  readonly client: ZooKeeperClient;
  readonly fail: (error: unknown) => void;
}

export class IdleFlagWatch {
  readonly #reconciler: Reconciler;
  readonly #onActivity: () => void;
  #isIdle = false;

  /** `onActivity` is called whenever `isIdle` becomes false. */
  constructor({ client, fail }: IdleFlagWatchOptions, onActivity: () => void) {
    this.#onActivity = onActivity;
    this.#reconciler = new Reconciler({
      client,
      reconcile: async () => {
        const reading = client.exists(IDLE_PATH, { watch: this.#reconciler.trigger });
        // A flag with another ACL counts as absent, and is read again after a reconnection.
        const stat = await ignoreError("NOAUTH", reading);
        this.#update(stat !== undefined && client.status === "connected");
      },
      // Clients can write while the monitors are down, and the watch would not fire.
      onStatus: () => this.#update(false),
      onFailure: fail,
    });
  }

  get isIdle(): boolean {
    return this.#isIdle;
  }

  stop(): void {
    this.#reconciler.stop();
  }

  #update(isIdle: boolean): void {
    const wasIdle = this.#isIdle;
    this.#isIdle = isIdle;
    if (wasIdle && !isIdle) this.#onActivity();
  }
}
