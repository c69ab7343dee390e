/** State, events and effects of `stepMonitor`. */

import type { AdaptiveTimeout } from "../../cluster/base/adaptive-timeout.ts";
import type { Persist } from "../../cluster/runtime/core.ts";
import type { VariantOf } from "../../cluster/wire/codec.ts";
import type { ServerLine } from "../config/zoo-cfg-server.ts";
import type { SESSION_MESSAGES } from "../message/registry.ts";
import type { NodeId } from "../paxos/state.ts";
import type { ReplicaEffect, ReplicaEvent, ReplicaState } from "../replica/replica.ts";
import type { Entry } from "../tree/batch.ts";
import type { SessionId } from "../tree/session-table.ts";
import type { TreeSettings } from "../tree/settings.ts";
import type { ServerEvent } from "../zookeeper/server-core.ts";
import type { ServerEffect, ServerState } from "../zookeeper/server-state.ts";
import type { SessionTracker } from "../zookeeper/session-tracker.ts";
import type { SubmittedEntries } from "./forwarding.ts";
import type { TreeStateMachine } from "./tree-state-machine.ts";

export type SessionMessage = VariantOf<typeof SESSION_MESSAGES>;

export type MonitorEvent =
  | ReplicaEvent
  | ServerEvent
  | {
      readonly type: "sessionMessage";
      readonly from: NodeId;
      readonly message: SessionMessage;
      readonly payload: Uint8Array;
    }
  /** The process is shutting down and should transfer leadership. */
  | { readonly type: "resign" };

export type MonitorEffect =
  | ReplicaEffect
  | Exclude<ServerEffect, { readonly type: "forward" | "sync" }>
  | {
      readonly type: "sendSessionMessage";
      readonly to: NodeId;
      readonly message: SessionMessage;
      readonly payload?: Uint8Array;
    }
  /** This member has started to serve clients. */
  | { readonly type: "serving" }
  /** This member no longer leads, or has no peer to transfer leadership to. */
  | { readonly type: "resigned" };

export interface ReconfigOptions {
  /** Whether clients without the cluster key may send `reconfig` while this member leads. */
  readonly isEnabled: boolean;
  /** The participants and observers in zoo.cfg. */
  readonly servers: readonly ServerLine[];
}

export interface MonitorState {
  readonly replica: ReplicaState<Entry>;
  readonly stateMachine: TreeStateMachine;
  readonly server: ServerState;
  readonly tracker: SessionTracker;
  /** The znode tree settings that this member proposes when it becomes leader. */
  readonly settings: TreeSettings;
  readonly reconfig: ReconfigOptions;
  /** How long this member keeps serving after the leader's last confirmed quorum (invariant M7). */
  readonly quorumLease: AdaptiveTimeout;
  /** How often the leader scans for empty containers and expired TTL znodes. */
  readonly reapIntervalMs: number;
  /**
   * Random offset added to the ids of sync requests, so that responses meant for an earlier
   * run of this process are not mistaken for current ones.
   */
  readonly syncIdBase: number;
  isServing: boolean;
  /** When the reason for not serving is next logged. */
  statusLogDueAtMs: number;
  /** The latest local time at which any leader is known to have had a quorum. */
  quorumConfirmedAtMs: number;
  /** The Paxos round in which that quorum was confirmed. */
  confirmedRound: number;
  /** The current leader, which may be this member, and its Paxos round. */
  leadership: { readonly leader: NodeId | undefined; readonly round: number };
  /** The epoch that this member leads, once its first batch is applied. Otherwise 0. */
  leaderEpoch: number;
  /** The Paxos round to which `submitted` belongs. */
  submittedRound: number;
  readonly submitted: SubmittedEntries;
  /**
   * Active sessions whose report to the leader is not yet confirmed, with the report time. The map
   * stays small: without confirmations, the member stops serving after `quorumLease`.
   */
  readonly unconfirmedTouches: Map<SessionId, number>;
  readonly syncs: SyncQueue;
  resendDueAtMs: number;
  reapDueAtMs: number;
  isResigning: boolean;
  /** Scratch state of the current step. */
  nowMs: number;
  appliedCount: number;
  out: (MonitorEffect | Persist<MonitorEffect>)[];
}

export interface SyncWaiter {
  /** The requesting member, or undefined for the local server. */
  readonly from: NodeId | undefined;
  readonly syncId: number;
}

export interface ConfirmedSync {
  readonly slot: number;
  readonly syncId: number;
}

export interface SyncQueue {
  /** Syncs waiting for the next heartbeat. */
  waiting: SyncWaiter[];
  confirming: { readonly sequence: number; readonly waiters: readonly SyncWaiter[] } | undefined;
  /** Local syncs that are confirmed and wait for their slot to be applied. */
  confirmed: ConfirmedSync[];
}
