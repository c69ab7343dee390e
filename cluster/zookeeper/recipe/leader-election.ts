/**
 * ZooKeeper's leader election recipe. The candidate with the lowest sequence number leads. Each
 * candidate watches only its predecessor, which avoids the herd effect.
 *
 * A candidate is "leading" only while connected. After a disconnect it is "suspended", as in
 * Curator, because another may have taken over. A leader must therefore fence each transaction with
 * `check()`, which succeeds only while its znode exists (invariant C2).
 */
import type { ZooKeeperClient } from "../client/client.ts";
import type { ClientStatus } from "../client/status-feed.ts";
import type { MultiOp } from "../protocol/multi-records.ts";
import { childPath, nameOf } from "../protocol/path.ts";
import { ANY_VERSION } from "../protocol/records.ts";
import { ensurePath } from "./ensure-path.ts";
import { createProtectedNode, deleteProtectedNode, sortBySequence } from "./protected-node.ts";
import { Reconciler } from "./reconciler.ts";
import { ignoreError, withRetries } from "./retry.ts";

/** "ended" follows `stop`, the permanent end of the session, or a non-transient error. */
export type ElectionRole = "waiting" | "leading" | "suspended" | "ended";

export interface ElectionOptions {
  readonly client: ZooKeeperClient;
  /** Parent of the candidates' znodes. */
  readonly path: string;
  /** Random ID, unique to this candidate. */
  readonly id: string;
  /** Data of the candidate's znode: how to reach it. */
  readonly address: Uint8Array;
  readonly onRole: (role: ElectionRole, error?: unknown) => void;
}

export class LeaderElection {
  readonly #options: ElectionOptions;
  readonly #reconciler: Reconciler;
  #role: ElectionRole = "waiting";
  #ownPath: string | undefined;

  /** Joins the election immediately. */
  constructor(options: ElectionOptions) {
    this.#options = options;
    this.#reconciler = new Reconciler({
      client: options.client,
      reconcile: () => this.#reconcile(),
      onStatus: (status) => this.#onStatusChanged(status),
      onFailure: (error) => this.#setRole("ended", error),
    });
  }

  get role(): ElectionRole {
    return this.#role;
  }

  /** Path of this candidate's znode, if it has one. */
  get ownPath(): string | undefined {
    return this.#ownPath;
  }

  /** Returns the fencing operation for a leader-only transaction, or undefined if not leading. */
  check(): MultiOp | undefined {
    if (this.#role !== "leading" || this.#ownPath === undefined) return undefined;
    return { type: "check", path: this.#ownPath, version: ANY_VERSION };
  }

  /** Leaves the election and deletes this candidate's znode. */
  async stop(): Promise<void> {
    this.#setRole("ended");
    this.#reconciler.stop();
    await this.#reconciler.ended;
    const { client, path: directory, id } = this.#options;
    await deleteProtectedNode(client, { directory, id });
  }

  async #reconcile(): Promise<void> {
    const { client, path, id, address } = this.#options;
    await ensurePath(client, path);
    const ownPath = await createProtectedNode(client, { directory: path, id, data: address });
    this.#ownPath = ownPath;
    const { children } = await client.getChildren(path);
    const candidates = sortBySequence(children);
    const position = candidates.indexOf(nameOf(ownPath));
    const predecessor = candidates[position - 1];
    const watchedPath = predecessor === undefined ? ownPath : childPath(path, predecessor);
    const watch = predecessor === undefined ? this.#onOwnNodeChanged : this.#reconciler.trigger;
    const exists = (await client.exists(watchedPath, { watch })) !== undefined;
    if (!exists || position < 0) this.#reconciler.trigger();
    else if (predecessor === undefined) this.#setRole("leading");
    else this.#setRole("waiting");
  }

  /** The leader's own znode changed, most likely because it was deleted. */
  readonly #onOwnNodeChanged = (): void => {
    if (this.#role === "leading") this.#setRole("suspended");
    this.#reconciler.trigger();
  };

  #onStatusChanged({ status }: ClientStatus): void {
    if (status === "disconnected" && this.#role === "leading") this.#setRole("suspended");
    if (status === "expired" && this.#role !== "ended") {
      this.#ownPath = undefined;
      this.#setRole("waiting");
    }
  }

  #setRole(role: ElectionRole, error?: unknown): void {
    // A result read just before a disconnect may be stale.
    if (role === "leading" && this.#options.client.status !== "connected") return;
    if (this.#role === role || this.#role === "ended") return;
    this.#role = role;
    this.#options.onRole(role, error);
  }
}

/** Returns the current leader, or undefined if there are no candidates. */
export function currentLeader(
  client: ZooKeeperClient,
  path: string,
): Promise<{ readonly path: string; readonly address: Uint8Array } | undefined> {
  return withRetries(client, async () => {
    for (;;) {
      const listing = await ignoreError("NONODE", client.getChildren(path));
      const [first] = sortBySequence(listing?.children ?? []);
      if (first === undefined) return undefined;
      const leader = childPath(path, first);
      const read = await ignoreError("NONODE", client.getData(leader));
      if (read !== undefined) return { path: leader, address: read.data };
    }
  });
}
