/**
 * A run is everything that determines what the playground's cluster does: a seed, the hardware and
 * the user's actions. It is stored in the page's URL, so `parseRun` must expect hostile input.
 */
import { usageError } from "../../cluster/base/operation-error.ts";
import { changeHardware, type Inventory, listDisks } from "../../cluster/plan/inventory.ts";
import { type Coding, formatCoding, parseCoding, sizeOf } from "../../cluster/plan/layout.ts";
import { MAX_FILE_BYTES } from "./limits.ts";

/** Actions take effect at multiples of this time, and the page is updated as often. */
export const TICK_MS = 250;
export const MONITOR_COUNT = 3;
export const MAX_HOSTS = 12;
export const MAX_OSDS = 24;
export const MAX_ACTIONS = 200;
export const SCENE_NAMES = ["loseDisk", "addDisk", "loseMonitor", "compareLayouts"] as const;
export type SceneName = (typeof SCENE_NAMES)[number];
const MAX_LINK_LENGTH = 8_000;
/** An error quotes an invalid host or layout, so this also limits the text that a link can display. */
const MAX_HARDWARE_LENGTH = 300;
const MAX_DISK_BYTES = 1e15;
const MIN_DISK_BYTES = 1e11;

/** The largest argument of each action. */
const ACTIONS = {
  "kill-osd": MAX_OSDS - 1,
  "start-osd": MAX_OSDS - 1,
  "corrupt-osd": MAX_OSDS - 1,
  /** The argument is a host. The first unused number adds a host. */
  "add-osd": MAX_HOSTS - 1,
  "kill-host": MAX_HOSTS - 1,
  "start-host": MAX_HOSTS - 1,
  /** The hosts that are cut off reach only each other. */
  "cut-host": MAX_HOSTS - 1,
  "reconnect-host": MAX_HOSTS - 1,
  "kill-monitor": MONITOR_COUNT - 1,
  "start-monitor": MONITOR_COUNT - 1,
  /** The argument is the file's size. */
  "store-replicated": MAX_FILE_BYTES,
  "store-coded": MAX_FILE_BYTES,
  fetch: MAX_ACTIONS,
  /** The argument is 0 for the replicated pool, and 1 for the erasure-coded one. */
  follow: 1,
  /** The argument is an index into SCENE_NAMES. */
  scene: SCENE_NAMES.length - 1,
};

export type ActionType = keyof typeof ACTIONS;

export interface Action {
  readonly type: ActionType;
  readonly argument: number;
}

export interface TimedAction extends Action {
  readonly tick: number;
}

export interface Run {
  readonly seed: number;
  /** The disks of each host, as `kelp plan` takes them. */
  readonly hosts: readonly string[];
  /** A profile such as "3+2". With "replicas", there is no erasure-coded pool. */
  readonly layout: string;
  /** In the order of their ticks. */
  readonly actions: readonly TimedAction[];
}

export const DEFAULT_RUN: Run = {
  seed: 1,
  // 3+2 can still be rebuilt after the loss of two hosts.
  hosts: new Array<string>(7).fill("4TB"),
  layout: "3+2",
  actions: [],
};

export function formatRun({ seed, hosts, layout, actions }: Run): Record<string, string> {
  const steps = actions.map(({ tick, type, argument }) => `${tick}.${type}.${argument}`);
  return { seed: `${seed}`, hosts: hosts.join("_"), layout, do: steps.join("_") };
}

/** Omitted parameters have their defaults. Throws a usage error. */
export function parseRun(query: URLSearchParams): Run {
  if (`${query}`.length > MAX_LINK_LENGTH)
    throw usageError(`it is longer than ${MAX_LINK_LENGTH} characters`);
  const seed = query.get("seed") ?? `${DEFAULT_RUN.seed}`;
  if (!/^\d{1,9}$/.test(seed)) throw usageError("the seed must be a number of at most nine digits");
  const run = {
    seed: Number(seed),
    hosts: query.get("hosts")?.split("_") ?? DEFAULT_RUN.hosts,
    // The plus sign of a typed "3+2" is decoded as a space.
    layout: query.get("layout")?.replace(" ", "+") ?? DEFAULT_RUN.layout,
    actions: parseActions(query.get("do") ?? ""),
  };
  if (run.hosts.join().length + run.layout.length > MAX_HARDWARE_LENGTH)
    throw usageError(`its hosts and layout are longer than ${MAX_HARDWARE_LENGTH} characters`);
  readHardware(run);
  const isMisplaced = ({ type }: Action, index: number) =>
    type === "scene" && (index > 0 || !hasDefaultHardware(run));
  if (run.actions.some(isMisplaced))
    throw usageError("a scene must be the first action, on the default cluster");
  return run;
}

export function hasDefaultHardware({ hosts, layout }: Run): boolean {
  return hosts.join("_") === DEFAULT_RUN.hosts.join("_") && layout === DEFAULT_RUN.layout;
}

/** Throws a usage error if the playground cannot run such a cluster. */
export function readHardware({ hosts, layout }: Run): { inventory: Inventory; coding: Coding } {
  if (hosts.length > MAX_HOSTS) throw usageError(`use at most ${MAX_HOSTS} hosts`);
  const inventory = changeHardware([], { add: hosts, remove: [] });
  const disks = listDisks(inventory);
  if (disks.length > MAX_OSDS) throw usageError(`use at most ${MAX_OSDS} disks`);
  if (disks.some(({ bytes }) => bytes < MIN_DISK_BYTES || bytes > MAX_DISK_BYTES))
    throw usageError("each disk must have from 100 GB to 1 PB");
  const coding = parseCoding(layout);
  if (sizeOf(coding) > disks.length) throw usageError(`${layout} needs ${sizeOf(coding)} disks`);
  return { inventory, coding };
}

/** Returns a run on as much of the inventory as the playground can run. Throws a usage error. */
export function scaleDown(inventory: Inventory, coding: Coding): Run {
  const kept = inventory.slice(0, MAX_HOSTS);
  const disksPerHost =
    listDisks(kept).length <= MAX_OSDS ? MAX_OSDS : Math.floor(MAX_OSDS / kept.length);
  const hosts = kept.map(({ disks }) =>
    disks
      .slice(0, disksPerHost)
      .map(({ bytes }) => `${Math.round(bytes / 1e9)}GB`)
      .join(),
  );
  const run = { ...DEFAULT_RUN, hosts, layout: formatCoding(coding) };
  readHardware(run);
  return run;
}

function parseActions(text: string): TimedAction[] {
  const actions = text === "" ? [] : text.split("_").map(parseAction);
  if (actions.length > MAX_ACTIONS) throw usageError(`it has more than ${MAX_ACTIONS} actions`);
  if (actions.some(({ tick }, index) => tick < (actions[index - 1]?.tick ?? 0)))
    throw usageError("its actions are out of order");
  return actions;
}

function parseAction(text: string, index: number): TimedAction {
  const [, tick, name = "", argument] = /^(\d{1,9})\.([a-z-]+)\.(\d{1,9})$/.exec(text) ?? [];
  const type = name as ActionType;
  if (!Object.hasOwn(ACTIONS, type) || Number(argument) > ACTIONS[type])
    throw usageError(`action ${index + 1} is invalid`);
  return { tick: Number(tick), type, argument: Number(argument) };
}
