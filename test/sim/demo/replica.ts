/**
 * Boots a primary or a backup: recovers its log and runs its state machine in the production Loop.
 */
import { assert, unreachable } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { OutboundMessage } from "../../../cluster/net/transport.ts";
import { Loop } from "../../../cluster/runtime/loop.ts";
import type { SimEnv } from "../engine/process.ts";
import { type BackupEffect, type BackupEvent, type BackupState, stepBackup } from "./backup.ts";
import type { CounterHistory } from "./counter-history.ts";
import {
  createPrimary,
  type PrimaryEffect,
  type PrimaryEvent,
  type PrimaryState,
  stepPrimary,
} from "./primary.ts";
import type { CounterMessage, InjectedBug } from "./protocol.ts";
import { readEntries } from "./protocol.ts";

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
  options.history.recovered(env.name, entries);
  const state = createPrimary({ ...options, entries });
  const calls = new PendingCalls();
  const transport = env.attach({
    receive({ from, message }) {
      if (message.type === "appended") {
        loop.submit({ type: "appended", from, count: message.count });
      }
    },
    handleRequest: ({ message }) =>
      calls.open((call) => {
        if (message.type === "read") return loop.submit({ type: "read", call });
        if (message.type !== "increment") return false;
        const { session, request } = message;
        return loop.submit({ type: "increment", call, entry: { session, request } });
      }),
  });
  for (const backup of options.backups) transport.route(backup, backup);
  const perform = (effect: PrimaryEffect): void => {
    switch (effect.type) {
      case "send":
        transport.send(effect.to, effect);
        return;
      case "reply":
        calls.reply(effect.call, effect.count);
        return;
      case "refuse":
        calls.refuse(effect.call);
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
  options.history.recovered(env.name, entries);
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
  readonly #waiting = new Map<number, PendingCall>();
  #lastCall = 0;

  /** `submit` passes the call to the state machine, and returns false if its queue is full. */
  open(submit: (call: number) => boolean): Promise<OutboundMessage<CounterMessage>> {
    return new Promise((resolve, reject) => {
      this.#lastCall += 1;
      if (this.#waiting.size >= MAX_PENDING_CALLS || !submit(this.#lastCall))
        reject(overloadedError());
      else this.#waiting.set(this.#lastCall, { resolve, reject });
    });
  }

  reply(call: number, count: number): void {
    this.#waiting.get(call)?.resolve({ message: { type: "counted", count } });
    this.#waiting.delete(call);
  }

  refuse(call: number): void {
    this.#waiting.get(call)?.reject(overloadedError());
    this.#waiting.delete(call);
  }
}

interface PendingCall {
  resolve(outgoing: OutboundMessage<CounterMessage>): void;
  reject(error: ClusterError): void;
}

function overloadedError(): ClusterError {
  return new ClusterError("OVERLOADED", "the counter is overloaded");
}
