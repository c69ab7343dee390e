/** Measures watch fan-out: many sessions watch one znode, which is then changed. */

import { EVENT_TYPES } from "../../cluster/zookeeper/protocol/records.ts";
import { median } from "../placement/statistics.ts";
import { createFrame, deleteFrame, getFrame, setFrame, syncFrame } from "./frames.ts";
import { type Address, LoadSession, openSessions } from "./load-session.ts";

export interface WatchOptions {
  readonly servers: readonly Address[];
  readonly watcherCount: number;
  readonly roundCount: number;
}

export interface WatchResult {
  /** Time from sending the change until the last watcher is notified; median over the rounds. */
  readonly lastNotifiedMs: number;
}

const SESSION_TIMEOUT_MS = 30_000;
const ROUND_TIMEOUT_MS = 20_000;
const DATA = new Uint8Array(100).fill(0x61);

export async function watchLoad(options: WatchOptions): Promise<WatchResult> {
  const { servers, watcherCount, roundCount } = options;
  const common = { servers, timeoutMs: SESSION_TIMEOUT_MS };
  const writer = new LoadSession({ ...common, first: 0 });
  await writer.open();
  const watchers = await openSessions(watcherCount, common);
  const path = `/load-watch-${process.pid}-${Date.now().toString(36)}`;
  await writer.call(createFrame(path, DATA));
  await Promise.all(watchers.map((watcher) => watcher.call(syncFrame(path))));
  const rounds: number[] = [];
  for (let round = 0; round < roundCount; round++)
    rounds.push(await measureRound(path, writer, watchers));
  await writer.call(deleteFrame(path));
  await Promise.all([...watchers, writer].map((session) => session.close()));
  return { lastNotifiedMs: median(rounds) };
}

/** Returns the time until the last watcher is notified. */
async function measureRound(
  path: string,
  writer: LoadSession,
  watchers: readonly LoadSession[],
): Promise<number> {
  await Promise.all(watchers.map((watcher) => watcher.call(getFrame(path, true))));
  const notifiedMs: number[] = [];
  const startMs = performance.now();
  const allNotified = new Promise<void>((resolve, reject) => {
    const timer = setTimeout(
      () =>
        reject(new Error(`only ${notifiedMs.length} of ${watchers.length} watchers were notified`)),
      ROUND_TIMEOUT_MS,
    );
    for (const watcher of watchers) {
      watcher.onEvent = (type) => {
        if (type !== EVENT_TYPES.nodeDataChanged)
          reject(new Error(`unexpected event type ${type}`));
        notifiedMs.push(performance.now() - startMs);
        if (notifiedMs.length < watchers.length) return;
        clearTimeout(timer);
        resolve();
      };
    }
  });
  await writer.call(setFrame(path, DATA));
  await allNotified;
  return notifiedMs.at(-1) ?? 0;
}
