/**
 * Fixture for testing `Loop`: a scripted core, a manual clock and a manual store. Every step,
 * effect and batch is appended to one trace.
 */
import { expect } from "vitest";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { decodeUtf8, utf8 } from "../../cluster/base/bytes.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import type { Persist, Tick } from "../../cluster/runtime/core.ts";
import { Loop } from "../../cluster/runtime/loop.ts";

export interface Say {
  readonly type: "say";
  readonly name: string;
}

/** A test event. It carries the effects that the scripted core returns for it. */
export interface Script {
  readonly type: "script";
  readonly name: string;
  readonly effects: readonly (Say | Persist<Say>)[];
}

export const script = (name: string, ...effects: (Say | Persist<Say>)[]): Script => ({
  type: "script",
  name,
  effects,
});

export const say = (name: string): Say => ({ type: "say", name });

/** Creates one write per key. `then` may contain nested persists. */
export function persist(keys: string, ...then: (Say | Persist<Say>)[]): Persist<Say> {
  const writes = keys.split(" ").filter((key) => key !== "");
  return { type: "persist", writes: writes.map((key) => put(key, 0)), then: then as Say[] };
}

export function put(key: string, size: number): Write {
  return { type: "put", key: utf8(key), value: new Uint8Array(size) };
}

/** A clock that advances only when the test advances it. */
class ManualClock implements Clock {
  #nowMs = 0;
  #soon: (() => void)[] = [];
  #timers: { readonly dueMs: number; readonly latestMs: number; readonly callback: () => void }[] =
    [];

  nowMs(): number {
    return this.#nowMs;
  }

  wallMs(): number {
    throw new Error("the loop must not read the wall clock");
  }

  after(delayMs: number, callback: () => void, slackMs = 0): Timer {
    const dueMs = this.#nowMs + delayMs;
    const timer = { dueMs, latestMs: dueMs + slackMs, callback };
    this.#timers.push(timer);
    return {
      cancel: () => {
        this.#timers = this.#timers.filter((other) => other !== timer);
      },
    };
  }

  soon(callback: () => void): void {
    this.#soon.push(callback);
  }

  get timerCount(): number {
    return this.#timers.length;
  }

  /** The latest deadline of any timer, including slack. */
  get latestMs(): number {
    return Math.max(...this.#timers.map((timer) => timer.latestMs));
  }

  get isTimerDue(): boolean {
    return this.#timers.some((timer) => timer.dueMs <= this.#nowMs);
  }

  get hasPendingCallbacks(): boolean {
    return this.#soon.length > 0;
  }

  /** Advances time without running callbacks, as in a paused process. */
  advance(ms: number): void {
    this.#nowMs += ms;
  }

  /** Runs the callbacks that were scheduled with `soon` before this call. */
  turn(): void {
    const callbacks = this.#soon;
    this.#soon = [];
    for (const callback of callbacks) callback();
  }

  /** Fires each timer that is due. */
  fireTimers(): void {
    const due = this.#timers.filter((timer) => timer.dueMs <= this.#nowMs);
    this.#timers = this.#timers.filter((timer) => timer.dueMs > this.#nowMs);
    for (const { callback } of due) callback();
  }
}

/** A store whose batches complete or fail only when the test says so. */
class ManualStore {
  readonly #trace: string[];
  readonly durableKeys = new Set<string>();
  #running: { keys: string[]; settle: (error?: Error) => Promise<void> } | undefined;

  constructor(trace: string[]) {
    this.#trace = trace;
  }

  get isBusy(): boolean {
    return this.#running !== undefined;
  }

  batch(writes: readonly Write[], options: { readonly durable: boolean }): Promise<void> {
    assert(options.durable, "batches must be durable");
    assert(this.#running === undefined, "only one batch may be in flight");
    assert(writes.length > 0, "batches must not be empty");
    const keys = writes.map((write) => decodeUtf8(write.key));
    this.#trace.push(`batch ${keys.join(" ")}`);
    const done = new Promise<void>((resolve, reject) => {
      // The loop attached its handler to `done` first, so it has run by the time this promise
      // resolves.
      const settle = (error?: Error): Promise<void> => {
        if (error === undefined) resolve();
        else reject(error);
        return done.catch(() => {});
      };
      this.#running = { keys, settle };
    });
    return done;
  }

  async finish(): Promise<void> {
    const { keys, settle } = this.#take();
    for (const key of keys) this.durableKeys.add(key);
    this.#trace.push("durable");
    await settle();
  }

  async fail(error: Error): Promise<void> {
    await this.#take().settle(error);
  }

  #take() {
    const running = assertDefined(this.#running, "the batch in flight");
    this.#running = undefined;
    return running;
  }
}

interface ScriptedLoopOptions {
  readonly queueCapacity?: number;
  /** Called after the step or effect has been appended to the trace. */
  readonly onStep?: (name: string, fixture: ScriptedLoop) => void;
  readonly onPerform?: (name: string, fixture: ScriptedLoop) => void;
  readonly tickEffects?: Script["effects"];
  readonly tickSlackMs?: number;
  readonly deadlineMs?: () => number;
  readonly idleUntilMs?: () => number;
}

export type ScriptedLoop = ReturnType<typeof scriptedLoop>;

export function scriptedLoop({
  queueCapacity = 5000,
  onStep,
  onPerform,
  tickEffects = [],
  ...timing
}: ScriptedLoopOptions = {}) {
  const trace: string[] = [];
  const clock = new ManualClock();
  const store = new ManualStore(trace);
  const failures: unknown[] = [];
  const loop = new Loop<undefined, Script, Say>({
    state: undefined,
    step(_, event: Script | Tick, nowMs) {
      const name = event.type === "tick" ? `tick ${event.lateMs}` : event.name;
      trace.push(`${name} @${nowMs}`);
      onStep?.(name, fixture);
      return event.type === "tick" ? tickEffects : event.effects;
    },
    perform({ name }) {
      trace.push(name);
      onPerform?.(name, fixture);
    },
    store: store as unknown as KvStore,
    clock,
    fail: (error) => failures.push(error),
    queueCapacity,
    ...timing,
  });
  /** Returns and clears the trace. */
  const takeTrace = (): string[] => trace.splice(0);
  const run = (...events: Script[]): string[] => {
    for (const event of events) expect(loop.submit(event)).toBe(true);
    clock.turn();
    return takeTrace();
  };
  const fixture = { clock, store, failures, loop, trace, takeTrace, run };
  return fixture;
}

export function startedLoop(options?: ScriptedLoopOptions): ScriptedLoop {
  const fixture = scriptedLoop(options);
  fixture.loop.start();
  fixture.clock.turn();
  return fixture;
}
