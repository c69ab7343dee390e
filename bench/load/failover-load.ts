/**
 * Creates znodes continuously while one server is killed and restarted. Reports the longest write
 * outage, and counts acknowledged znodes that were lost.
 */
import { setTimeout as delay } from "node:timers/promises";
import { ERRORS } from "../../cluster/zookeeper/protocol/errors.ts";
import { createFrame, deleteFrame, existsFrame, syncFrame } from "./frames.ts";
import {
  type Address,
  CONNECTION_LOSS,
  LoadSession,
  openSessions,
  sendMany,
} from "./load-session.ts";

export interface FailoverOptions {
  readonly servers: readonly Address[];
  readonly sessionCount: number;
  readonly window: number;
  readonly beforeMs: number;
  readonly downMs: number;
  readonly afterMs: number;
  readonly kill: () => Promise<void>;
  /** Resolves when the server is serving again. */
  readonly start: () => Promise<void>;
}

export interface FailoverResult {
  /** The longest interval without an acknowledged create after the kill. */
  readonly outageMs: number;
  /** Acknowledged creates that were lost. */
  readonly missingCount: number;
}

const SESSION_TIMEOUT_MS = 10_000;
const DRAIN_TIMEOUT_MS = 5_000;
const MAX_CONCURRENT_CHECKS = 256;
const DATA = new Uint8Array(100).fill(0x61);

export async function failoverLoad(options: FailoverOptions): Promise<FailoverResult> {
  const { servers, sessionCount, beforeMs, downMs, afterMs, kill, start } = options;
  const common = { servers, timeoutMs: SESSION_TIMEOUT_MS, reconnects: true };
  const sessions = await openSessions(sessionCount, common);
  const root = `/load-failover-${process.pid}-${Date.now().toString(36)}`;
  await sessions[0]?.call(createFrame(root, DATA));
  await Promise.all(sessions.map((session) => session.call(syncFrame(root))));
  const creates = new CreateWorkload(root, sessions, options.window);
  creates.start();
  await delay(beforeMs);
  const killedAtMs = performance.now();
  await kill();
  await delay(downMs);
  const restartedAtMs = performance.now();
  await start();
  await delay(afterMs);
  await creates.stop();
  const control = new LoadSession({ ...common, first: 0 });
  await control.open();
  const missingCount = await creates.countMissing(control);
  await creates.clear(control);
  await Promise.all([...sessions, control].map((session) => session.close()));
  return { outageMs: creates.longestGapMs(killedAtMs, restartedAtMs), missingCount };
}

class CreateWorkload {
  readonly #acknowledgedPaths: string[] = [];
  readonly #root: string;
  readonly #sessions: readonly LoadSession[];
  readonly #window: number;
  readonly #ackTimesMs: number[] = [];
  #count = 0;
  #inFlight = 0;
  #isStopped = false;
  #drained: () => void = () => {};

  constructor(root: string, sessions: readonly LoadSession[], window: number) {
    this.#root = root;
    this.#sessions = sessions;
    this.#window = window;
  }

  start(): void {
    for (const session of this.#sessions) {
      session.onUp = () => {
        for (let sent = 0; sent < this.#window; sent++) this.#send(session);
      };
      session.onUp();
    }
  }

  async stop(): Promise<void> {
    const drained = new Promise<void>((resolve) => {
      this.#drained = resolve;
    });
    this.#isStopped = true;
    if (this.#inFlight === 0) return;
    await Promise.race([drained, delay(DRAIN_TIMEOUT_MS, undefined, { ref: false })]);
  }

  /** Returns the longest interval without an acknowledgement that begins in the given range. */
  longestGapMs(fromMs: number, toMs: number): number {
    let longestMs = 0;
    let lastMs = fromMs;
    for (const timeMs of this.#ackTimesMs) {
      if (timeMs <= fromMs) continue;
      longestMs = Math.max(longestMs, timeMs - lastMs);
      lastMs = timeMs;
      if (lastMs >= toMs) return longestMs;
    }
    return Math.max(longestMs, toMs - lastMs);
  }

  async countMissing(control: LoadSession): Promise<number> {
    await control.call(syncFrame(this.#root));
    let missingCount = 0;
    for (let from = 0; from < this.#acknowledgedPaths.length; from += MAX_CONCURRENT_CHECKS) {
      const paths = this.#acknowledgedPaths.slice(from, from + MAX_CONCURRENT_CHECKS);
      const found = await Promise.all(paths.map((path) => exists(control, path)));
      missingCount += found.filter((isPresent) => !isPresent).length;
    }
    return missingCount;
  }

  /** Deletes every attempted znode, because unacknowledged creates may have committed. */
  async clear(control: LoadSession): Promise<void> {
    await sendMany(control, this.#count, (index) => deleteFrame(this.#path(index)));
    await control.call(deleteFrame(this.#root));
  }

  #send(session: LoadSession): void {
    if (this.#isStopped || !session.isUp) return;
    const path = this.#path(this.#count++);
    this.#inFlight += 1;
    session.send(createFrame(path, DATA), (err) => {
      this.#inFlight -= 1;
      if (err === 0) {
        this.#ackTimesMs.push(performance.now());
        this.#acknowledgedPaths.push(path);
      }
      if (this.#isStopped && this.#inFlight === 0) this.#drained();
      else if (err !== CONNECTION_LOSS) this.#send(session);
    });
  }

  #path(index: number): string {
    return `${this.#root}/${index}`;
  }
}

function exists(session: LoadSession, path: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    session.send(existsFrame(path), (err) => {
      if (err === 0 || err === ERRORS.NONODE) resolve(err === 0);
      else reject(new Error(`request failed with error ${err}`));
    });
  });
}
