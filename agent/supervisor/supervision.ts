/**
 * Restart and shutdown policy for the daemons of an agent, as a pure state machine. supervisor.ts
 * feeds it events and performs the effects.
 *
 * - A daemon that exits unexpectedly is restarted, with exponential backoff if it keeps crashing.
 * - A daemon that an operator stopped or killed stays down until it is started again.
 * - Shutdown proceeds from the highest layer down, because a stopping daemon may need those below.
 * - A daemon that does not stop in time is killed.
 */
import { assert } from "../../cluster/base/assert.ts";
import { exponentialBackoffMs } from "../../cluster/base/clock.ts";
import { SHUTDOWN_TIMEOUT_MS } from "../../cluster/runtime/shutdown.ts";

const INITIAL_BACKOFF_MS = 500;
const MAX_BACKOFF_MS = 30_000;
/** The backoff resets after a daemon has run this long. */
const BACKOFF_RESET_MS = 60_000;
/**
 * Time from SIGTERM to SIGKILL. Slightly longer than a daemon's own shutdown deadline, which a
 * suspended process cannot enforce.
 */
const STOP_TIMEOUT_MS = SHUTDOWN_TIMEOUT_MS + 2_000;

interface DaemonState {
  /** The position in the shutdown order (see LAYER in layout/daemons.ts). */
  readonly layer: number;
  shouldRun: boolean;
  isRunning: boolean;
  startedAtMs: number;
  nextStartAtMs: number;
  /** Consecutive unexpected exits, for backoff. */
  crashCount: number;
  /** When the last signal was sent to stop the daemon. */
  signalledAtMs: number | undefined;
}

export interface Supervision {
  readonly daemons: Map<string, DaemonState>;
  isClosing: boolean;
}

export type SupervisionEvent =
  | { readonly type: "startRequested"; readonly name: string; readonly layer: number }
  /** Operator requests: SIGTERM for "stopped", SIGKILL for "killed". */
  | { readonly type: "stopped" | "killed"; readonly name: string }
  /** `reason` is e.g. "SIGKILL" or "exit code 1". */
  | { readonly type: "exited"; readonly name: string; readonly reason: string }
  | { readonly type: "closing" }
  | { readonly type: "tick" };

export type SupervisionEffect =
  | { readonly type: "start"; readonly name: string }
  | { readonly type: "signal"; readonly name: string; readonly signal: "SIGTERM" | "SIGKILL" }
  | { readonly type: "notify"; readonly text: string };

export function createSupervision(): Supervision {
  return { daemons: new Map(), isClosing: false };
}

/** Applies the event to `state` in place, and returns the effects that the caller must perform. */
export function stepSupervision(
  state: Supervision,
  event: SupervisionEvent,
  nowMs: number,
): SupervisionEffect[] {
  const effects = applyEvent(state, event, nowMs);
  return [...effects, ...startDueDaemons(state, nowMs), ...signalDaemons(state, nowMs)];
}

/** Returns the time at which the next tick is needed, if any. */
export function nextDeadlineMs({ daemons, isClosing }: Supervision): number | undefined {
  const times = [...daemons.values()].flatMap(
    ({ shouldRun, isRunning, nextStartAtMs, signalledAtMs }) => {
      if (isRunning) return signalledAtMs === undefined ? [] : [signalledAtMs + STOP_TIMEOUT_MS];
      return shouldRun && !isClosing ? [nextStartAtMs] : [];
    },
  );
  return times.length === 0 ? undefined : Math.min(...times);
}

export function isAnyRunning({ daemons }: Supervision): boolean {
  return [...daemons.values()].some(({ isRunning }) => isRunning);
}

function applyEvent(
  state: Supervision,
  event: SupervisionEvent,
  nowMs: number,
): SupervisionEffect[] {
  switch (event.type) {
    case "startRequested":
      handleStartRequest(state, event, nowMs);
      return [];
    case "stopped":
      requireDaemon(state, event.name).shouldRun = false;
      return [];
    case "killed": {
      const daemon = requireDaemon(state, event.name);
      daemon.shouldRun = false;
      daemon.signalledAtMs = nowMs;
      return daemon.isRunning ? [{ type: "signal", name: event.name, signal: "SIGKILL" }] : [];
    }
    case "exited":
      return handleExit(state, event, nowMs);
    case "closing":
      state.isClosing = true;
      return [];
    case "tick":
      return [];
  }
}

/** Resets the backoff. A process that is still stopping is not replaced until it has exited. */
function handleStartRequest(
  { daemons }: Supervision,
  { name, layer }: { readonly name: string; readonly layer: number },
  nowMs: number,
): void {
  const { isRunning = false, startedAtMs = nowMs } = daemons.get(name) ?? {};
  const reset = { shouldRun: true, nextStartAtMs: nowMs, crashCount: 0, signalledAtMs: undefined };
  daemons.set(name, { layer, isRunning, startedAtMs, ...reset });
}

function handleExit(
  state: Supervision,
  { name, reason }: { readonly name: string; readonly reason: string },
  nowMs: number,
): SupervisionEffect[] {
  const daemon = requireDaemon(state, name);
  assert(daemon.isRunning, `${name} must be running when it exits`);
  daemon.isRunning = false;
  if (!daemon.shouldRun || state.isClosing) return [];
  if (nowMs - daemon.startedAtMs >= BACKOFF_RESET_MS) daemon.crashCount = 0;
  const backoffMs = backoffFor(daemon.crashCount);
  daemon.crashCount += 1;
  daemon.nextStartAtMs = nowMs + backoffMs;
  const when = backoffMs === 0 ? "" : ` in ${backoffMs / 1_000} s`;
  return [{ type: "notify", text: `${name} exited with ${reason}; restarting${when}` }];
}

function backoffFor(crashCount: number): number {
  if (crashCount === 0) return 0;
  return exponentialBackoffMs(crashCount - 1, INITIAL_BACKOFF_MS, MAX_BACKOFF_MS);
}

function startDueDaemons({ daemons, isClosing }: Supervision, nowMs: number): SupervisionEffect[] {
  const effects: SupervisionEffect[] = [];
  if (isClosing) return effects;
  for (const [name, daemon] of daemons) {
    if (!daemon.shouldRun || daemon.isRunning || nowMs < daemon.nextStartAtMs) continue;
    daemon.isRunning = true;
    daemon.startedAtMs = nowMs;
    effects.push({ type: "start", name });
  }
  return effects;
}

/** Sends SIGTERM to each daemon that must stop, and then SIGKILL after every STOP_TIMEOUT_MS. */
function signalDaemons({ daemons, isClosing }: Supervision, nowMs: number): SupervisionEffect[] {
  const running = [...daemons].filter(([, { isRunning }]) => isRunning);
  const topLayer = Math.max(...running.map(([, { layer }]) => layer));
  const effects: SupervisionEffect[] = [];
  for (const [name, daemon] of running) {
    const mustStop = !daemon.shouldRun || (isClosing && daemon.layer === topLayer);
    if (!mustStop) continue;
    if (daemon.signalledAtMs === undefined) {
      daemon.signalledAtMs = nowMs;
      effects.push({ type: "signal", name, signal: "SIGTERM" });
    } else if (nowMs - daemon.signalledAtMs >= STOP_TIMEOUT_MS) {
      daemon.signalledAtMs = nowMs;
      effects.push({ type: "signal", name, signal: "SIGKILL" });
    }
  }
  return effects;
}

function requireDaemon({ daemons }: Supervision, name: string): DaemonState {
  const daemon = daemons.get(name);
  assert(daemon !== undefined, `${name} must be supervised`);
  return daemon;
}
