/**
 * What is to run, and what is done when something ends. Pure: the shell (supervisor.ts) tells what happened, and does what
 * comes out. Handlers note facts; `decide` looks at the whole and says what is missing.
 *
 * - Whatever ends without having been told to starts again: at once, and later each time that it ends soon after.
 * - What an operator stopped or killed stays down until it is started.
 * - At the end the layers close from the top: whoever closes may still need those below.
 * - Whoever does not close in time is killed.
 */
import { assert } from "../../cluster/base/assert.ts";
import { SHUTDOWN_MS } from "../../cluster/runtime/shutdown.ts";

const PAUSE_MS = 500;
const PAUSE_MS_MAX = 30_000;
/** Who ran for so long has recovered from whatever it was. */
const STEADY_MS = 60_000;
/** A daemon gives itself so long to close; one that was stopped by a signal does not even hear that it should. */
const CLOSE_MS_MAX = SHUTDOWN_MS + 2_000;

interface Watched {
  readonly layer: number;
  isWanted: boolean;
  isRunning: boolean;
  startedMs: number;
  /** Not started before. */
  dueMs: number;
  /** Of endings, each soon after a start, that nobody had asked for. */
  endingCount: number;
  /** Since when it has been told to close. */
  closingMs: number | undefined;
}

export interface Supervision {
  readonly daemons: Map<string, Watched>;
  isClosing: boolean;
}

export type SupervisionEvent =
  | { readonly type: "wanted"; readonly name: string; readonly layer: number }
  /** By an operator: told to close, or ended at once. */
  | { readonly type: "stopped" | "killed"; readonly name: string }
  /** `how` as in "SIGKILL" or "exit code 1". */
  | { readonly type: "ended"; readonly name: string; readonly how: string }
  | { readonly type: "closing" }
  | { readonly type: "tick" };

export type SupervisionEffect =
  | { readonly type: "start"; readonly name: string }
  | { readonly type: "signal"; readonly name: string; readonly signal: "SIGTERM" | "SIGKILL" }
  | { readonly type: "tell"; readonly text: string };

export function createSupervision(): Supervision {
  return { daemons: new Map(), isClosing: false };
}

export function stepSupervision(
  state: Supervision,
  event: SupervisionEvent,
  nowMs: number,
): SupervisionEffect[] {
  const effects = note(state, event, nowMs);
  return [...effects, ...starting(state, nowMs), ...closing(state, nowMs)];
}

/** When there is something to do although nothing happens. */
export function nextDueMs({ daemons, isClosing }: Supervision): number | undefined {
  const times = [...daemons.values()].flatMap(({ isWanted, isRunning, dueMs, closingMs }) => {
    if (isRunning) return closingMs === undefined ? [] : [closingMs + CLOSE_MS_MAX];
    return isWanted && !isClosing ? [dueMs] : [];
  });
  return times.length === 0 ? undefined : Math.min(...times);
}

export function isAnyRunning({ daemons }: Supervision): boolean {
  return [...daemons.values()].some(({ isRunning }) => isRunning);
}

function note(state: Supervision, event: SupervisionEvent, nowMs: number): SupervisionEffect[] {
  switch (event.type) {
    case "wanted":
      want(state, event, nowMs);
      return [];
    case "stopped":
      watched(state, event.name).isWanted = false;
      return [];
    case "killed": {
      const daemon = watched(state, event.name);
      daemon.isWanted = false;
      daemon.closingMs = nowMs;
      return daemon.isRunning ? [{ type: "signal", name: event.name, signal: "SIGKILL" }] : [];
    }
    case "ended":
      return ended(state, event, nowMs);
    case "closing":
      state.isClosing = true;
      return [];
    case "tick":
      return [];
  }
}

function want(
  { daemons }: Supervision,
  { name, layer }: { readonly name: string; readonly layer: number },
  nowMs: number,
): void {
  const { isRunning = false, startedMs = nowMs } = daemons.get(name) ?? {};
  const fresh = { isWanted: true, dueMs: nowMs, endingCount: 0, closingMs: undefined };
  daemons.set(name, { layer, isRunning, startedMs, ...fresh });
}

function ended(
  state: Supervision,
  { name, how }: { readonly name: string; readonly how: string },
  nowMs: number,
): SupervisionEffect[] {
  const daemon = watched(state, name);
  assert(daemon.isRunning, `${name} ends once for each start`);
  daemon.isRunning = false;
  if (!daemon.isWanted || state.isClosing) return [];
  if (nowMs - daemon.startedMs >= STEADY_MS) daemon.endingCount = 0;
  const pauseMs = pauseAfter(daemon.endingCount);
  daemon.endingCount += 1;
  daemon.dueMs = nowMs + pauseMs;
  const when = pauseMs === 0 ? "" : ` in ${pauseMs / 1_000} s`;
  return [{ type: "tell", text: `${name} ended by ${how} and starts again${when}` }];
}

function pauseAfter(endingCount: number): number {
  return endingCount === 0 ? 0 : Math.min(PAUSE_MS * 2 ** (endingCount - 1), PAUSE_MS_MAX);
}

function starting({ daemons, isClosing }: Supervision, nowMs: number): SupervisionEffect[] {
  const effects: SupervisionEffect[] = [];
  if (isClosing) return effects;
  for (const [name, daemon] of daemons) {
    if (!daemon.isWanted || daemon.isRunning || nowMs < daemon.dueMs) continue;
    daemon.isRunning = true;
    daemon.startedMs = nowMs;
    effects.push({ type: "start", name });
  }
  return effects;
}

function closing({ daemons, isClosing }: Supervision, nowMs: number): SupervisionEffect[] {
  const running = [...daemons].filter(([, { isRunning }]) => isRunning);
  const top = Math.max(...running.map(([, { layer }]) => layer));
  const effects: SupervisionEffect[] = [];
  for (const [name, daemon] of running) {
    if (daemon.isWanted && !(isClosing && daemon.layer === top)) continue;
    if (daemon.closingMs === undefined) {
      daemon.closingMs = nowMs;
      effects.push({ type: "signal", name, signal: "SIGTERM" });
    } else if (nowMs - daemon.closingMs >= CLOSE_MS_MAX) {
      daemon.closingMs = nowMs;
      effects.push({ type: "signal", name, signal: "SIGKILL" });
    }
  }
  return effects;
}

function watched({ daemons }: Supervision, name: string): Watched {
  const daemon = daemons.get(name);
  assert(daemon !== undefined, `${name} is watched`);
  return daemon;
}
