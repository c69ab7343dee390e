/** Connects the page to the worker that runs its cluster, and keeps the run in the URL. */
import type { LiveTopics } from "../../admin/view/live.ts";
import {
  describeError,
  RequestError,
  redirectRequests,
  session,
} from "../../dashboard/client/api.ts";
import { live } from "../../dashboard/client/live.ts";
import { linkTo, route } from "../../dashboard/client/route.ts";
import { Store } from "../../dashboard/client/store.ts";
import { showToast } from "../../dashboard/ui/overlays.tsx";
import type { Upload } from "../cluster/files.ts";
import type { PageMessage, WorkerMessage } from "../cluster/messages.ts";
import type { Frame } from "../cluster/player.ts";
import {
  type ActionType,
  DEFAULT_RUN,
  formatRun,
  hasDefaultHardware,
  parseRun,
  type Run,
} from "../cluster/run.ts";
import { startWorker } from "./start-worker.ts";

const DOWNLOAD_MS = 60_000;

/** Undefined while the cluster starts. */
export const frame = new Store<Frame | undefined>(undefined);
/** Why no cluster is running. */
export const failure = new Store<string | undefined>(undefined);
export const speed = new Store(1);

let run = DEFAULT_RUN;
/** Marks the entries of the browser's history that belong to the current run. */
let runId = 0;
/** Unlike `run.actions`, this does not wait for the worker. */
let hasActed = false;
let worker: Worker | undefined;

const send = (message: PageMessage): void => worker?.postMessage(message);

export function connect(): void {
  // In this role, the dashboard's components hide their buttons. The playground has its own.
  const user = {
    name: "you",
    id: "you",
    tenant: "",
    displayName: "You",
    role: "read-only",
  } as const;
  session.set({ user, dashboards: [], canManageOsds: false });
  redirectRequests(answerRequest);
  speed.subscribe((value) => send({ type: "speed", speed: value }));
  route.subscribe(({ query }) => {
    if (history.state !== runId && hasRun(query)) openLink(query);
    else writeLink();
  });
  openLink(route.value.query);
}

/** The browser's Back button returns to the previous run. */
export function startRun(next: Run): void {
  history.pushState(undefined, "");
  open(next);
}

function open(next: Run): void {
  stop();
  run = next;
  runId = performance.timeOrigin + performance.now();
  hasActed = next.actions.length > 0;
  failure.set(undefined);
  worker = startWorker("cluster-worker");
  worker.onmessage = ({ data }: MessageEvent<WorkerMessage>) => receive(data);
  worker.onerror = ({ message }) => receive({ type: "failed", text: message });
  send({ type: "speed", speed: speed.value });
  send({ type: "open", run });
  writeLink();
}

/** Starts the same cluster without any actions. */
export function restart(): void {
  startRun({ ...run, actions: [] });
}

export function act(type: ActionType, argument: number, upload?: Upload): void {
  hasActed = true;
  send({ type: "act", action: { type, argument }, upload });
}

export function step(): void {
  speed.set(0);
  send({ type: "step" });
}

export function playScene(index: number): void {
  speed.set(speed.value || 1);
  if (!hasActed && hasDefaultHardware(run) && frame.value !== undefined) act("scene", index);
  else startRun({ ...DEFAULT_RUN, actions: [{ tick: 0, type: "scene", argument: index }] });
}

function hasRun(query: URLSearchParams): boolean {
  return Object.keys(formatRun(run)).some((name) => query.has(name));
}

function openLink(query: URLSearchParams): void {
  try {
    open(parseRun(query));
  } catch (error) {
    stop();
    // The previous run has stopped, so the Back button must start it again.
    runId = 0;
    failure.set(`This link cannot be played. ${describeError(error)}`);
  }
}

function stop(): void {
  worker?.terminate();
  worker = undefined;
  frame.set(undefined);
  for (const topic of Object.values(live)) topic.set(undefined);
}

function writeLink(): void {
  history.replaceState(runId, "", linkTo(route.value.page, "", formatRun(run)));
}

function receive(message: WorkerMessage): void {
  if (message.type === "frame") show(message.frame);
  else if (message.type === "notice") showToast(message.text, message.isError ? "warning" : "good");
  else if (message.type === "fetched") download(message.file);
  else {
    const outcome = frame.value === undefined ? "could not start" : "has stopped";
    stop();
    failure.set(`The cluster ${outcome}. ${describeError(message.text)}`);
  }
}

function show(next: Frame): void {
  for (const [name, topic] of Object.entries(live)) {
    const value = next.topics[name as keyof LiveTopics];
    // Each frame is a copy. Keeping an equal value saves rendering its components again.
    if (JSON.stringify(value) !== JSON.stringify(topic.value)) topic.set(value as never);
  }
  frame.set(next);
  if (JSON.stringify(next.actions) === JSON.stringify(run.actions)) return;
  run = { ...run, actions: next.actions };
  writeLink();
}

function download({ name, data }: Upload): void {
  const href = URL.createObjectURL(new Blob([data as Uint8Array<ArrayBuffer>]));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_MS);
}

/** Answers the dashboard's components from the latest frame. */
async function answerRequest(name: string, input: object): Promise<unknown> {
  const { pgs = [], topics } = frame.value ?? {};
  if (name === "GET /log") return topics?.log ?? [];
  const { pool, seed } = input as { pool?: string; seed?: string };
  const row = pgs.find(({ pg }) => `${pg.pool}` === pool && `${pg.seed}` === seed);
  if (name === "GET /pools/:pool/pgs/:seed" && row !== undefined) return row;
  throw new RequestError({ code: "NOT_FOUND", message: "This is not part of the playground." });
}
