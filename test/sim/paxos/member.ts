/**
 * A member of the simulated ensemble: the production replica and event loop, with a Ledger as the
 * state machine.
 */
import { assertDefined, unreachable } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { randomU32 } from "../../../cluster/base/prng.ts";
import type { InboundMessage, OutboundMessage } from "../../../cluster/net/transport.ts";
import type { Persist, Tick } from "../../../cluster/runtime/core.ts";
import { Loop } from "../../../cluster/runtime/loop.ts";
import { CONSENSUS_MESSAGES } from "../../../monitor/message/paxos.ts";
import {
  type ConsensusMessage,
  createConsensus,
  type NodeId,
} from "../../../monitor/paxos/state.ts";
import {
  createReplica,
  isLeader,
  type ReplicaEffect,
  type ReplicaEvent,
  type ReplicaState,
  stepReplica,
  submitEntry,
} from "../../../monitor/replica/replica.ts";
import { sendSnapshot } from "../../../monitor/replica/snapshot-transfer.ts";
import { recoverReplica, snapshotRange } from "../../../monitor/replica/storage.ts";
import type { SimEnv } from "../engine/process.ts";
import { type Entry, Ledger, type LedgerMessage, type LedgerObserver, NO_OP } from "./ledger.ts";

const QUEUE_CAPACITY = 100_000;
const ENTRY_BYTES = 12;

export interface Member {
  readonly replica: ReplicaState<Entry>;
  readonly ledger: Ledger;
}

interface Call {
  readonly type: "call";
  readonly message: LedgerMessage;
  readonly resolve: (position: number | undefined) => void;
}

type Event = ReplicaEvent | Call;
type Effect = ReplicaEffect | { readonly type: "resolve"; readonly resolve: () => void };

export async function bootMember(
  env: SimEnv<LedgerMessage>,
  options: {
    readonly self: NodeId;
    readonly members: readonly NodeId[];
    readonly logSlotsKept: number;
    readonly attach: SimEnv<LedgerMessage>["attach"];
    readonly observer: LedgerObserver;
  },
): Promise<Member> {
  const { store, clock, prng } = env;
  const ledger = new Ledger(options.observer);
  const recovered = await recoverReplica(store, ledger);
  for (const generation of recovered.staleGenerations) await deleteSnapshot(generation);
  const consensus = createConsensus({
    ...options,
    recovered: recovered.consensus,
    incarnation: 1 + randomU32(prng),
    seed: randomU32(prng),
    newEnsembleId: 1 + randomU32(prng),
    nowMs: clock.nowMs(),
  });
  const wallOffsetMs = clock.wallMs() - clock.nowMs();
  const replica = createReplica({
    ...recovered,
    consensus,
    stateMachine: ledger,
    wallOffsetMs,
    logSlotsKept: options.logSlotsKept,
    nowMs: clock.nowMs(),
  });
  /** Client calls that are waiting for their entry to be applied. */
  let pendingCalls: {
    getResult: () => number | undefined;
    resolve: Call["resolve"];
    epoch: number;
  }[] = [];
  /** The latest request of each session that was proposed in the current epoch. */
  const proposedRequests = new Map<number, number>();
  let proposedEpoch = 0;
  const snapshotCalls = new Map<number, (ok: boolean) => void>();
  let lastCallId = 0;

  async function deleteSnapshot(generation: number): Promise<void> {
    for await (const [key] of store.iterate(snapshotRange(generation))) {
      await store.batch([{ type: "delete", key }], { durable: false });
    }
  }

  function step(_: undefined, event: Event | Tick, nowMs: number): (Effect | Persist<Effect>)[] {
    const out: (Effect | Persist<Effect>)[] = [];
    if (event.type === "call") handleCall(event, out);
    else out.push(...stepReplica(replica, event, nowMs));
    resolveCalls(out);
    return out;
  }

  function handleCall({ message, resolve }: Call, out: (Effect | Persist<Effect>)[]): void {
    if (!isLeader(replica) || (message.type === "append" && !isInSessionOrder(message))) {
      out.push({ type: "resolve", resolve: () => resolve(undefined) });
      return;
    }
    const { epoch } = replica;
    if (message.type === "append") {
      submitEntry(replica, { entry: message, bytes: ENTRY_BYTES }, out);
      const getResult = () => ledger.positionOf(message);
      pendingCalls.push({ getResult, resolve, epoch });
      return;
    }
    // Once this no-op is applied, so is every entry chosen before the read began.
    submitEntry(replica, { entry: NO_OP, bytes: ENTRY_BYTES }, out);
    const { last } = replica.consensus.log;
    const getResult = () => (replica.applied > last ? ledger.entries.length : undefined);
    pendingCalls.push({ getResult, resolve, epoch });
  }

  /** Enforces session order: a request is rejected if its predecessor has not been proposed. */
  function isInSessionOrder({ session, request }: Entry): boolean {
    if (proposedEpoch !== replica.epoch) proposedRequests.clear();
    proposedEpoch = replica.epoch;
    const lastRequest = Math.max(
      ledger.lastRequests.get(session) ?? 0,
      proposedRequests.get(session) ?? 0,
    );
    if (request > lastRequest + 1) return false;
    proposedRequests.set(session, Math.max(lastRequest, request));
    return true;
  }

  /** Responds to calls whose entries are applied, and fails those from an earlier epoch. */
  function resolveCalls(out: (Effect | Persist<Effect>)[]): void {
    if (pendingCalls.length === 0) return;
    pendingCalls = pendingCalls.filter(({ getResult, resolve, epoch }) => {
      const position = replica.epoch === epoch ? getResult() : undefined;
      if (position === undefined && replica.epoch === epoch) return true;
      out.push({ type: "resolve", resolve: () => resolve(position) });
      return false;
    });
  }

  function perform(effect: Effect): void {
    switch (effect.type) {
      case "send":
        transport.send(nameOf(effect.to), effect);
        break;
      case "durable":
        submit(effect);
        break;
      case "flushSoon":
        submit({ type: "flush" });
        break;
      case "transfer":
        void transferTo(effect.node);
        break;
      case "ackSnapshotChunk":
        snapshotCalls.get(effect.callId)?.(effect.ok);
        snapshotCalls.delete(effect.callId);
        break;
      case "deleteSnapshot":
        deleteSnapshot(effect.generation).catch(env.exit);
        break;
      case "membershipChanged":
        throw new Error("this scenario proposes no membership changes");
      case "log":
        env.log[effect.level](effect.message, effect.fields);
        break;
      case "fatal":
        throw new Error(effect.reason);
      case "resolve":
        effect.resolve();
        break;
      default:
        unreachable(effect, "an effect");
    }
  }

  function submit(event: Event): void {
    if (!loop.submit(event))
      env.log.warn("event dropped: the queue is full or the loop has stopped");
  }

  async function transferTo(node: NodeId): Promise<void> {
    // The iterator is a snapshot as of this slot. Later checkpoints do not affect it.
    const slot = replica.consensus.snapshotSlot;
    try {
      const ok = await sendSnapshot<LedgerMessage>({
        store,
        range: snapshotRange(replica.generation),
        transport,
        peer: nameOf(node),
        transfer: 1 + randomU32(prng),
        message: (part) => part,
        isAccepted: (message) => message.type === "snapshotAck" && message.ok,
        log: env.log,
      });
      submit({ type: "transferEnded", node, slot: ok ? slot : undefined });
    } catch (error) {
      env.exit(error);
    }
  }

  function handleClientRequest(message: LedgerMessage): Promise<OutboundMessage<LedgerMessage>> {
    return new Promise((resolve, reject) => {
      const rejectCall = (): void => reject(new ClusterError("REMOTE_FAILED", "not the leader"));
      const onResult = (position: number | undefined): void => {
        if (position === undefined) rejectCall();
        else resolve({ message: { type: "position", position } });
      };
      if (!loop.submit({ type: "call", message, resolve: onResult })) rejectCall();
    });
  }

  function receiveSnapshotChunk(
    from: NodeId,
    message: LedgerMessage & { type: "snapshotChunk" },
    payload: Uint8Array,
  ): Promise<OutboundMessage<LedgerMessage>> {
    return new Promise((resolve) => {
      lastCallId += 1;
      const callId = lastCallId;
      snapshotCalls.set(callId, (ok) => resolve({ message: { type: "snapshotAck", ok } }));
      submit({ ...message, type: "snapshotChunk", from, payload, callId });
    });
  }

  const transport = options.attach({
    receive({ from, message, payload }: InboundMessage<LedgerMessage>) {
      if (!isConsensus(message)) return;
      submit({ type: "received", from: nodeOf(from), message, payload });
    },
    handleRequest: ({ from, message, payload }) =>
      message.type === "snapshotChunk"
        ? receiveSnapshotChunk(nodeOf(from), message, payload)
        : handleClientRequest(message),
    connectionChanged(peer, isUp) {
      if (peer.startsWith("mon.")) submit({ type: "linkChanged", node: nodeOf(peer), isUp });
    },
  });
  const loop = new Loop<undefined, Event, Effect>({
    state: undefined,
    step,
    perform,
    store,
    clock,
    fail: env.exit,
    queueCapacity: QUEUE_CAPACITY,
  });
  for (const node of consensus.others) transport.route(nameOf(node), nameOf(node));
  loop.start();
  return { replica, ledger };
}

export function nameOf(node: NodeId): PeerName {
  return peerName(`mon.${node}`);
}

export function nodeOf(name: PeerName): NodeId {
  return Number(assertDefined(name.split(".")[1], "a member's number"));
}

export function isConsensus(message: { readonly type: string }): message is ConsensusMessage {
  return message.type in CONSENSUS_MESSAGES;
}
