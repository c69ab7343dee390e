/** What volumes need from the cluster. block/connect supplies it, and so does the simulator. */
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Epoch, PeerName, PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import type { OperationResult } from "../../cluster/client/pg-queue.ts";
import type { OmapEntry, OperationFailure } from "../../cluster/message/osd-op.ts";
import { VolumeError } from "./errors.ts";

export type ObjectClient = Pick<ClusterClient, "operate" | "waitForEpoch">;

/** A client with a name of its own, so that blocklisting it affects only one volume. */
export interface LockClient {
  readonly name: PeerName;
  readonly client: ObjectClient & Pick<ClusterClient, "close">;
}

/** Tells other processes to reread a volume's record. They also poll, so a wakeup may be lost. */
export interface Wakeups {
  send(volume: string): void;
  /** Returns a function that removes the listener. */
  listen(volume: string, listener: () => void): () => void;
}

export interface BlockEnvironment {
  readonly clock: Clock;
  readonly log: Log;
  /** Describes this process to operators, as in "nbd on host1". */
  readonly label: string;
  /** For requests that need no lock. */
  readonly client: ObjectClient;
  readonly wakeups: Wakeups;
  /** Returns the pool of the catalog, or undefined if the cluster has none yet. */
  findPool(): PoolId | undefined;
  openLockClient(): LockClient;
  /** Blocklists a client. Returns an epoch whose map has the entry. */
  blocklist(name: PeerName): Promise<Epoch>;
  /** Returns a string that is unique in the cluster and can be part of an object name. */
  newId(): string;
}

export type Done = Extract<OperationResult, { readonly type: "done" }>;

/** Returns a successful result, or undefined for the `expected` failure. Throws for any other. */
export function checkResult(result: OperationResult): Done;
export function checkResult(result: OperationResult, expected: OperationFailure): Done | undefined;
export function checkResult(result: OperationResult, expected?: OperationFailure) {
  if (result.type === "done") return result;
  const { code, detail } = result.failure;
  if (code === expected) return undefined;
  if (code === "BLOCKED") throw new ClusterError("FENCED", detail);
  throw new VolumeError(code === "FULL" ? "FULL" : "IO", detail);
}

export interface Rows {
  readonly rows: readonly OmapEntry[];
  readonly isComplete: boolean;
}

/** Returns the omap entries that an operation's last step read. A missing object has none. */
export function rowsOf(result: OperationResult): Rows {
  const last = checkResult(result, "NOT_FOUND")?.results.at(-1);
  return last?.type === "rows" ? last : { rows: [], isComplete: true };
}
