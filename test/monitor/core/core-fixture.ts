/** Fixture for a single monitor core. The test supplies the peers' messages. */

import { expect } from "vitest";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { Tick } from "../../../cluster/runtime/core.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { OPERATIONS } from "../../../cluster/zookeeper/client/operations.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { OPCODES, XIDS } from "../../../cluster/zookeeper/protocol/records.ts";
import { REAP_INTERVAL_MS } from "../../../monitor/config/zoo-cfg-keys.ts";
import { decodeEntries } from "../../../monitor/core/forwarding.ts";
import { createMonitor, stepMonitor } from "../../../monitor/core/monitor-core.ts";
import type {
  MonitorEffect,
  MonitorEvent,
  MonitorState,
  SessionMessage,
} from "../../../monitor/core/monitor-state.ts";
import { TreeStateMachine } from "../../../monitor/core/tree-state-machine.ts";
import type { ConsensusMessage } from "../../../monitor/paxos/state.ts";
import { createReplica } from "../../../monitor/replica/replica.ts";
import type { Entry, EntryOf } from "../../../monitor/tree/batch.ts";
import { DEFAULT_SETTINGS } from "../../../monitor/tree/settings.ts";
import { createServer } from "../../../monitor/zookeeper/server-state.ts";
import { SessionTracker } from "../../../monitor/zookeeper/session-tracker.ts";
import { createMember, heartbeat, hello } from "../paxos/builders.ts";
import { connectPacket, rawPacket } from "../zookeeper/server-fixture.ts";

export const QUORUM_LEASE_MS = 1_000;
export const TIMEOUT_MS = 4_000;
const PASSWORD = new Uint8Array(16).fill(7);

/** Member 1 of the given ensemble. Its writes become durable immediately. */
export class CoreFixture {
  readonly state: MonitorState;
  readonly effects: MonitorEffect[] = [];
  nowMs = 1_000;

  constructor(members: readonly number[], reapIntervalMs = REAP_INTERVAL_MS) {
    const stateMachine = new TreeStateMachine();
    const consensus = createMember(members, {}, this.nowMs);
    const replica = createReplica({
      consensus,
      stateMachine,
      generation: 0,
      nextGeneration: 1,
      wallOffsetMs: 0,
      nowMs: this.nowMs,
    });
    const server = createServer(
      {
        serverId: 77,
        tree: stateMachine.tree,
        minSessionTimeoutMs: 3 * QUORUM_LEASE_MS,
        maxSessionTimeoutMs: 60_000,
        commandWhitelist: new Set(),
      },
      this.nowMs,
    );
    this.state = createMonitor({
      replica,
      stateMachine,
      server,
      tracker: new SessionTracker(),
      settings: { ...DEFAULT_SETTINGS, extendedTypes: true },
      quorumLeaseMs: QUORUM_LEASE_MS,
      reapIntervalMs,
      syncIdSeed: 2_000,
      nowMs: this.nowMs,
    });
  }

  /** A serving monitor: standalone, or a follower of member 2 that has applied its first batch. */
  static serving(members: readonly number[] = [1], reapIntervalMs?: number): CoreFixture {
    const core = new CoreFixture(members, reapIntervalMs);
    if (members.length === 1) {
      core.advanceClock(2_000);
    } else {
      const { consensus } = core.state.replica;
      consensus.memberState = "acceptor";
      consensus.ensembleId = 9;
      for (const node of consensus.others) {
        const fields = {
          membership: consensus.membership,
          incarnation: 100 + node,
          peerIncarnation: 7,
          storeEpochs: new Map(),
          helloSeq: 0,
        };
        core.receive(node, hello(fields));
      }
      core.accept(1, []);
      core.heartbeat(1);
    }
    expect(core.state.isServing).toBe(true);
    core.effects.length = 0;
    return core;
  }

  step(event: MonitorEvent | Tick): void {
    let queue = stepMonitor(this.state, event, this.nowMs);
    for (let effect = queue.shift(); effect !== undefined; effect = queue.shift()) {
      if (effect.type === "persist") queue = [...effect.then, ...queue];
      else if (effect.type === "durable")
        queue.push(...stepMonitor(this.state, effect, this.nowMs));
      else if (effect.type === "flushSoon") {
        queue.push(...stepMonitor(this.state, { type: "flush" }, this.nowMs));
      } else this.effects.push(effect);
    }
  }

  advanceClock(ms: number, lateMs = 0): void {
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 50) {
      this.nowMs += 50;
      this.step({ type: "tick", lateMs });
    }
  }

  receive(from: number, message: ConsensusMessage): void {
    this.step({ type: "received", from, message, payload: EMPTY_BYTES });
  }

  receiveSession(from: number, message: SessionMessage, payload: Uint8Array = EMPTY_BYTES): void {
    this.step({ type: "sessionMessage", from, message, payload });
  }

  /** Delivers the leader's batch for `slot`, already chosen. */
  accept(slot: number, entries: readonly Entry[], { round = 1, from = 2 } = {}): void {
    const header = { epoch: round, index: slot - 1, wallMs: 1_700_000_000_000 };
    const value = this.state.stateMachine.encode(header, entries);
    const message = {
      type: "accept",
      round,
      sender: 100 + from,
      prevSlot: slot - 1,
      commit: slot,
      sizes: [value.byteLength],
    } as const;
    this.step({ type: "received", from, message, payload: value });
  }

  /** Delivers the leader's heartbeat. Without `hasQuorum`, it does not renew the quorum lease. */
  heartbeat(commit: number, { round = 1, from = 2, hasQuorum = true } = {}): void {
    const lastAckAtMs = hasQuorum ? this.nowMs : Number.NEGATIVE_INFINITY;
    this.receive(
      from,
      heartbeat(round, { sender: 100 + from, incarnation: 7, commit, lastAckAtMs }),
    );
  }

  connect(client: number): void {
    this.step({ type: "clientOpened", client, address: "10.0.0.1:5", password: PASSWORD });
    const packet = connectPacket({ timeOut: TIMEOUT_MS });
    this.step({ type: "clientPackets", client, packets: [packet] });
  }

  request(client: number, xid: number, op: number, body: Uint8Array = EMPTY_BYTES): void {
    this.step({ type: "clientPackets", client, packets: [rawPacket(xid, op, body)] });
  }

  ping(client: number): void {
    this.request(client, XIDS.ping, OPCODES.ping);
  }

  takeEffects(): string[] {
    return this.effects.splice(0).map((effect) => {
      const isSend = effect.type === "send" || effect.type === "sendSessionMessage";
      return isSend ? `${effect.message.type} -> ${effect.to}` : effect.type;
    });
  }

  sent(type: SessionMessage["type"]): Extract<MonitorEffect, { type: "sendSessionMessage" }>[] {
    return this.effects.filter(
      (effect) => effect.type === "sendSessionMessage" && effect.message.type === type,
    ) as Extract<MonitorEffect, { type: "sendSessionMessage" }>[];
  }
}

/** A follower with one client session. */
export function withSession(): CoreFixture {
  const core = CoreFixture.serving([1, 2, 3]);
  core.connect(1);
  const forwarded = core
    .sent("forward")
    .flatMap(({ payload }) => decodeEntries(payload ?? EMPTY_BYTES));
  core.accept(2, forwarded);
  core.effects.length = 0;
  return core;
}

export const CREATE_A = { path: "/a", data: EMPTY_BYTES, acl: OPEN_ACL, flags: 0 };
export const CREATE_BODY = encode(OPERATIONS.create.request, CREATE_A);
export const SYNC_BODY = encode(OPERATIONS.sync.request, { path: "/" });

/** An entry from another server that creates a session. */
export function createSession(connection: number): EntryOf<"createSession"> {
  return {
    type: "createSession",
    serverId: 9,
    connection,
    timeoutMs: TIMEOUT_MS,
    password: PASSWORD,
  };
}

export function attachSession(session: number, connection: number): Entry {
  const from = { serverId: 0, connection: 0 };
  return { ...createSession(connection), type: "attachSession", session, from };
}
