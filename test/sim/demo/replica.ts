/**
 * Boots a primary or a backup: recovers its log and runs its state machine in the production Loop.
 */
import { assert, unreachable } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { OutboundMessage } from "../../../cluster/net/transport.ts";
import type { Persist, Tick } from "../../../cluster/runtime/core.ts";
import { Loop } from "../../../cluster/runtime/loop.ts";
import type { SimEnv } from "../engine/process.ts";
import type { CounterHistory } from "./counter-history.ts";
import {
  createPrimary,
  type PrimaryEffect,
  type PrimaryEvent,
  type PrimaryState,
  stepPrimary,
} from "./primary.ts";
import {
  type CounterMessage,
  type Entry,
  entryWrite,
  type InjectedBug,
  readEntries,
} from "./protocol.ts";

type Env = SimEnv<CounterMessage>;

const QUEUE_CAPACITY = 4096;
/** Maximum requests awaiting a response. Further ones are rejected with OVERLOADED. */
const MAX_PENDING_CALLS = 1024;

export async function bootPrimary(
  env: Env,
  options: { backups: readonly PeerName[]; injectedBug: InjectedBug; history: CounterHistory },
): Promise<PrimaryState> {
  const entries = await readEntries(env.store);
  env.log.info("recovered", { entries: entries.length });
  options.history.checkRecovered(env.name, entries);
  const state = createPrimary({ ...options, entries });
  const calls = new PendingCalls();
  const transport = env.attach({
    receive({ from, message }) {
      if (message.type === "appended") {
        loop.submit({ type: "appended", from, count: message.count });
      }
    },
    handleRequest: ({ message }) =>
      calls.open((callId) => {
        if (message.type === "read") return loop.submit({ type: "read", callId });
        if (message.type !== "increment") return false;
        const { session, request } = message;
        return loop.submit({ type: "increment", callId, entry: { session, request } });
      }),
  });
  for (const backup of options.backups) transport.route(backup, backup);
  const perform = (effect: PrimaryEffect): void => {
    switch (effect.type) {
      case "send":
        transport.send(effect.to, effect);
        return;
      case "reply":
        calls.reply(effect.callId, effect.count);
        return;
      case "reject":
        calls.reject(effect.callId);
        return;
      case "persisted":
        assert(loop.submit(effect), "event queue overflowed");
        return;
      default:
        unreachable(effect, "effect");
    }
  };
  const { store, clock } = env;
  const loop = new Loop<PrimaryState, PrimaryEvent, PrimaryEffect>({
    state,
    step: stepPrimary,
    perform,
    store,
    clock,
    fail: env.exit,
    queueCapacity: QUEUE_CAPACITY,
  });
  loop.start();
  return state;
}

export async function bootBackup(
  env: Env,
  options: { injectedBug: InjectedBug; history: CounterHistory },
): Promise<BackupState> {
  const entries = await readEntries(env.store);
  env.log.info("recovered", { entries: entries.length });
  options.history.checkRecovered(env.name, entries);
  const state: BackupState = { entries, injectedBug: options.injectedBug };
  const transport = env.attach({
    receive({ from, message }) {
      if (message.type === "append") loop.submit({ ...message, from });
    },
    handleRequest: () =>
      Promise.reject(new ClusterError("REMOTE_FAILED", "backups do not serve requests")),
  });
  const loop = new Loop<BackupState, BackupEvent, BackupEffect>({
    state,
    step: stepBackup,
    perform: ({ to, message }) => transport.send(to, { message }),
    store: env.store,
    clock: env.clock,
    fail: env.exit,
    queueCapacity: QUEUE_CAPACITY,
  });
  loop.start();
  return state;
}

/** Requests that wait for a response from the state machine, by call number. */
class PendingCalls {
  readonly #calls = new Map<number, PendingCall>();
  #lastCallId = 0;

  /** `submit` passes the call to the state machine, and returns false if its queue is full. */
  open(submit: (callId: number) => boolean): Promise<OutboundMessage<CounterMessage>> {
    return new Promise((resolve, reject) => {
      this.#lastCallId += 1;
      if (this.#calls.size >= MAX_PENDING_CALLS || !submit(this.#lastCallId))
        reject(overloadedError());
      else this.#calls.set(this.#lastCallId, { resolve, reject });
    });
  }

  reply(callId: number, count: number): void {
    this.#calls.get(callId)?.resolve({ message: { type: "counted", count } });
    this.#calls.delete(callId);
  }

  reject(callId: number): void {
    this.#calls.get(callId)?.reject(overloadedError());
    this.#calls.delete(callId);
  }
}

interface PendingCall {
  resolve(outgoing: OutboundMessage<CounterMessage>): void;
  reject(error: ClusterError): void;
}

function overloadedError(): ClusterError {
  return new ClusterError("OVERLOADED", "the counter is overloaded");
}

interface BackupState {
  readonly entries: Entry[];
  readonly injectedBug: InjectedBug;
}

interface BackupEvent {
  readonly type: "append";
  readonly from: PeerName;
  readonly after: number;
  readonly entries: readonly Entry[];
}

interface BackupEffect {
  readonly type: "send";
  readonly to: PeerName;
  readonly message: CounterMessage;
}

/**
 * State machine of a backup. Its log is a prefix of the primary's, and it acknowledges only durable
 * entries.
 */
function stepBackup(
  state: BackupState,
  event: BackupEvent | Tick,
): (BackupEffect | Persist<BackupEffect>)[] {
  if (event.type === "tick") return [];
  const { entries } = state;
  const writes: Write[] = [];
  for (const entry of selectNewEntries(entries, event)) {
    entries.push(entry);
    writes.push(entryWrite(entries.length, entry));
  }
  const message: CounterMessage = { type: "appended", count: entries.length };
  const ack: BackupEffect = { type: "send", to: event.from, message };
  return state.injectedBug === "backup-acks-early"
    ? [ack, { type: "persist", writes, then: [] }]
    : [{ type: "persist", writes, then: [ack] }];
}

function selectNewEntries(
  localEntries: readonly Entry[],
  { after, entries }: BackupEvent,
): readonly Entry[] {
  // Ignore entries after a gap. The acknowledgement tells the primary where to resume.
  if (after > localEntries.length) return [];
  const knownCount = localEntries.length - after;
  for (const [index, entry] of entries.slice(0, knownCount).entries()) {
    const known = localEntries[after + index];
    assert(known?.session === entry.session, "backup log diverges from the primary's");
    assert(known.request === entry.request, "backup log diverges from the primary's");
  }
  return entries.slice(knownCount);
}
