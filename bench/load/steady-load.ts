/**
 * A steady ZooKeeper workload of creates, sets or gets. Each session keeps `window` requests in
 * flight. Requests sent during the warm-up are not measured.
 */
import { setTimeout as delay } from "node:timers/promises";
import { assertDefined } from "../../cluster/base/assert.ts";
import { createPrng, type Prng, randomInt } from "../../cluster/base/prng.ts";
import { Latencies, type LatencySummary } from "../s3-load/latencies.ts";
import { createFrame, deleteFrame, type Frame, getFrame, setFrame, syncFrame } from "./frames.ts";
import {
  type Address,
  CONNECTION_LOSS,
  LoadSession,
  openSessions,
  REPLY_BODY_OFFSET,
  sendMany,
} from "./load-session.ts";
import { residentMiB } from "./processes.ts";

export type SteadyMode = "create" | "set" | "get";

export interface SteadyOptions {
  readonly servers: readonly Address[];
  readonly mode: SteadyMode;
  readonly sessionCount: number;
  readonly window: number;
  readonly dataBytes: number;
  readonly measuredMs: number;
  readonly warmUpMs: number;
  /** Number of znodes for sets and gets. */
  readonly keyCount: number;
  /** Server processes whose memory use is reported. */
  readonly pids: readonly number[];
}

export interface SteadyResult extends LatencySummary {
  readonly operationsPerSecond: number;
  readonly errorCount: number;
  readonly residentMiBOfServers: readonly number[];
}

const SESSION_TIMEOUT_MS = 10_000;
const DRAIN_TIMEOUT_MS = 15_000;
const EMPTY = new Uint8Array(0);

export async function steadyLoad(options: SteadyOptions): Promise<SteadyResult> {
  const { servers, sessionCount } = options;
  const common = { servers, timeoutMs: SESSION_TIMEOUT_MS };
  const control = new LoadSession({ ...common, first: 0 });
  await control.open();
  const sessions = await openSessions(sessionCount, common);
  const dataset = new Dataset(options, control, sessions);
  await dataset.prepare();
  const result = await new SteadyRun(options, dataset, sessions).measure();
  await dataset.clear();
  await Promise.all([...sessions, control].map((session) => session.close()));
  return result;
}

/** The znodes that a run operates on. */
class Dataset {
  readonly #options: SteadyOptions;
  readonly #control: LoadSession;
  readonly #sessions: readonly LoadSession[];
  readonly #root = `/load-${process.pid}-${Date.now().toString(36)}`;
  readonly #data: Uint8Array;
  readonly #prng: Prng = createPrng(process.pid);
  readonly #createdCounts: number[];
  /** Pre-encoded requests by key. Encoding each one would double the client's cost. */
  readonly #gets: Frame[] = [];
  readonly #sets: Frame[] = [];

  constructor(options: SteadyOptions, control: LoadSession, sessions: readonly LoadSession[]) {
    this.#options = options;
    this.#control = control;
    this.#sessions = sessions;
    this.#data = new Uint8Array(options.dataBytes).fill(0x61);
    this.#createdCounts = sessions.map(() => 0);
    for (let key = 0; key < options.keyCount; key++) {
      this.#gets.push(getFrame(this.#path(key), false));
      this.#sets.push(setFrame(this.#path(key), this.#data));
    }
  }

  async prepare(): Promise<void> {
    await this.#control.call(createFrame(this.#root, EMPTY));
    const { mode, keyCount } = this.#options;
    const count = mode === "create" ? this.#sessions.length : keyCount;
    await sendMany(this.#control, count, (index) => createFrame(this.#path(index), this.#data));
    // Make the znodes visible on every session's server.
    await Promise.all(this.#sessions.map((session) => session.call(syncFrame(this.#root))));
  }

  /** Returns a session's next request. */
  next(session: number): { readonly packet: Frame; readonly isRead: boolean } {
    const { mode, keyCount } = this.#options;
    if (mode === "create") {
      const index = this.#createdCounts[session] ?? 0;
      this.#createdCounts[session] = index + 1;
      return { packet: createFrame(`${this.#path(session)}/${index}`, this.#data), isRead: false };
    }
    const isRead = mode === "get";
    const packet = (isRead ? this.#gets : this.#sets)[randomInt(this.#prng, keyCount)];
    // Copy the packet: an unsent request may still use it with another xid.
    return { packet: Buffer.from(assertDefined(packet, "the request frame")), isRead };
  }

  async clear(): Promise<void> {
    for (const [session, count] of this.#createdCounts.entries()) {
      await sendMany(this.#control, count, (each) => deleteFrame(`${this.#path(session)}/${each}`));
    }
    const { mode, keyCount } = this.#options;
    const count = mode === "create" ? this.#sessions.length : keyCount;
    await sendMany(this.#control, count, (index) => deleteFrame(this.#path(index)));
    await this.#control.call(deleteFrame(this.#root));
  }

  #path(index: number): string {
    return `${this.#root}/${index}`;
  }
}

class SteadyRun {
  readonly #options: SteadyOptions;
  readonly #dataset: Dataset;
  readonly #sessions: readonly LoadSession[];
  readonly #latencies = new Latencies();
  #isMeasuring = false;
  #isStopped = false;
  #errorCount = 0;
  #inFlight = 0;
  #drained: () => void = () => {};

  constructor(options: SteadyOptions, dataset: Dataset, sessions: readonly LoadSession[]) {
    this.#options = options;
    this.#dataset = dataset;
    this.#sessions = sessions;
  }

  async measure(): Promise<SteadyResult> {
    const { warmUpMs, measuredMs, pids, window } = this.#options;
    const drained = new Promise<void>((resolve) => {
      this.#drained = resolve;
    });
    for (const [index, session] of this.#sessions.entries()) {
      for (let sent = 0; sent < window; sent++) this.#send(index, session);
    }
    await delay(warmUpMs);
    const startMs = performance.now();
    this.#isMeasuring = true;
    await delay(measuredMs);
    this.#isMeasuring = false;
    const seconds = (performance.now() - startMs) / 1000;
    this.#isStopped = true;
    await Promise.race([drained, delay(DRAIN_TIMEOUT_MS, undefined, { ref: false })]);
    return {
      ...this.#latencies.summary(),
      operationsPerSecond: this.#latencies.count / seconds,
      errorCount: this.#errorCount,

      residentMiBOfServers: pids.map(residentMiB),
    };
  }

  #send(index: number, session: LoadSession): void {
    const { packet, isRead } = this.#dataset.next(index);
    const sentAtMs = performance.now();
    const isMeasured = this.#isMeasuring;
    this.#inFlight += 1;
    session.send(packet, (err, reply) => {
      this.#inFlight -= 1;
      if (err !== 0 || (isRead && !this.#hasFullData(reply))) this.#errorCount += 1;
      else if (isMeasured && this.#isMeasuring) this.#latencies.add(performance.now() - sentAtMs);
      if (!this.#isStopped && err !== CONNECTION_LOSS) this.#send(index, session);
      else if (this.#inFlight === 0) this.#drained();
    });
  }

  #hasFullData(reply: Buffer | undefined): boolean {
    return reply?.readInt32BE(REPLY_BODY_OFFSET) === this.#options.dataBytes;
  }
}
