/** What a monitor's core knows, what happens to it, and what it wants done. */
import type { Persist } from "../../cluster/runtime/core.ts";
import type { VariantOf } from "../../cluster/wire/codec.ts";
import type { SESSION_MESSAGES } from "../message/session.ts";
import type { NodeId } from "../paxos/state.ts";
import type { ReplicaEffect, ReplicaEvent, ReplicaState } from "../replica/replica.ts";
import type { Entry } from "../tree/batch.ts";
import type { SessionId } from "../tree/session-table.ts";
import type { TreeSettings } from "../tree/settings.ts";
import type { ServerEvent } from "../zookeeper/server-core.ts";
import type { ServerEffect } from "../zookeeper/server-effects.ts";
import type { ServerState } from "../zookeeper/server-state.ts";
import type { SessionTracker } from "../zookeeper/session-tracker.ts";
import type { Submitted } from "./submitted.ts";
import type { Syncs } from "./syncs.ts";
import type { TreeMachine } from "./tree-machine.ts";

export type SessionMessage = VariantOf<typeof SESSION_MESSAGES>;

export type MonitorEvent =
  | ReplicaEvent
  | ServerEvent
  | {
      readonly type: "asked";
      readonly from: NodeId;
      readonly message: SessionMessage;
      readonly payload: Uint8Array;
    }
  /** The process is about to end: somebody else should lead. */
  | { readonly type: "resign" };

export type MonitorEffect =
  | ReplicaEffect
  | Exclude<ServerEffect, { readonly type: "forward" | "sync" }>
  | {
      readonly type: "tell";
      readonly to: NodeId;
      readonly message: SessionMessage;
      readonly payload?: Uint8Array;
    }
  /** We do not lead, or cannot give it up. */
  | { readonly type: "resigned" };

export interface MonitorState {
  readonly replica: ReplicaState<Entry>;
  readonly machine: TreeMachine;
  readonly server: ServerState;
  readonly tracker: SessionTracker;
  /** What a leader makes the tree's settings. */
  readonly settings: TreeSettings;
  /** How long ago a majority may have stood behind the leader for us to serve clients (M7). */
  readonly quietMs: number;
  /** How often a leader looks for containers and nodes with a time to live that can go. */
  readonly reapIntervalMs: number;
  /** What our numbers for syncs begin at on their way: an answer to an earlier process here must not be taken for one to us. */
  readonly syncBase: number;
  isServing: boolean;
  /** When it is next told that no clients are served, and why. */
  waitingLogDueMs: number;
  /** When, by our clock, a majority was last known to stand behind a leader. */
  backedMs: number;
  /** Of whom we follow or are, and in which round. */
  leadership: { readonly leader: NodeId | undefined; readonly round: number };
  /** The epoch whose first batch we applied as its leader: from then on we speak for the ensemble. */
  ledEpoch: number;
  /** The round in which we took what is in `submitted`. */
  submittedRound: number;
  readonly submitted: Submitted;
  /**
   * Sessions of whose latest sign of life the leader may not have heard, and when it was first told of that. No more than speak
   * within `quietMs`: after that without a word of the leader's no client is served.
   */
  readonly toldTouched: Map<SessionId, number>;
  readonly syncs: Syncs;
  resendDueMs: number;
  reapDueMs: number;
  isResigning: boolean;
  /** Of the step under way. */
  nowMs: number;
  appliedCount: number;
  out: (MonitorEffect | Persist<MonitorEffect>)[];
}
