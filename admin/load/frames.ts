/**
 * The tracks of recorded load, and the merging of their frames.
 *
 * A frame holds the load of one step of time. Its figures are sums, so frames merge by addition
 * (see cluster/message/load.ts). A track is a series of frames with a fixed step, such as that
 * behind the chart of the last day. A mark in a frame notes an event, such as an incident or a
 * bottleneck.
 */
import { DAY_MS, HOUR_MS, MINUTE_MS } from "../../cluster/base/units.ts";
import {
  CONSUMER_KINDS,
  type Consumer,
  costOf,
  type Frame,
  type HostLoad,
  MAX_AMOUNT,
  MAX_CONSUMERS_PER_KIND,
  MAX_DISKS,
  MAX_HOSTS,
  MAX_MARKS,
  type Mark,
  type ProtocolLoad,
} from "../../cluster/message/load.ts";
import type { ChartRange } from "../view/load.ts";

/** A ring of `length` frames. A new frame replaces the one that is `length` steps older. */
export interface Track {
  readonly name: string;
  readonly stepMs: number;
  readonly length: number;
  /** Returns the parts of a frame that the track keeps. */
  select(frame: Frame): Partial<Frame>;
}

const RANGES: Record<ChartRange, Pick<Track, "stepMs" | "length">> = {
  hour: { stepMs: 10_000, length: 360 },
  day: { stepMs: 5 * MINUTE_MS, length: 288 },
  month: { stepMs: 2 * HOUR_MS, length: 360 },
  year: { stepMs: DAY_MS, length: 366 },
};

const isBottleneck = ({ kind }: Mark): boolean => kind === "bottleneck";

/** Hosts have their own tracks, because their frames grow with the cluster. */
const CHART_PARTS = {
  cluster: ({ protocols, storage, marks }: Frame) => ({
    protocols,
    storage,
    marks: marks.filter((mark) => !isBottleneck(mark)),
  }),
  host: ({ hosts }: Frame) => ({ hosts }),
};

export function chartTrack(part: keyof typeof CHART_PARTS, range: ChartRange): Track {
  return { name: `${part}/${range}`, ...RANGES[range], select: CHART_PARTS[part] };
}

/** The busiest consumers and the bottlenecks, for the current hour and the 24 before it. */
export const TOP_TRACK: Track = {
  name: "top",
  stepMs: HOUR_MS,
  length: 25,
  select: ({ protocols, consumers, marks }) => ({
    protocols,
    consumers,
    marks: marks.filter(isBottleneck),
  }),
};

export const TRACKS: readonly Track[] = [
  TOP_TRACK,
  ...(Object.keys(RANGES) as ChartRange[]).flatMap((range) => [
    chartTrack("cluster", range),
    chartTrack("host", range),
  ]),
];

/** The track name of the latest recording interval, which is kept only in memory. */
export const NOW = "now";

export const EMPTY_FRAME: Frame = {
  track: NOW,
  startMs: 0,
  seconds: 0,
  protocols: [],
  consumers: [],
  hosts: [],
  marks: [],
};

export function alignToStep({ stepMs }: Track, wallMs: number): number {
  return wallMs - (wallMs % stepMs);
}

/**
 * Returns the parts of `frame` that `track` keeps, aligned to the step in which the frame starts.
 */
export function toTrackFrame(track: Track, frame: Frame): Frame {
  const { seconds } = frame;
  const startMs = alignToStep(track, frame.startMs);
  return { ...EMPTY_FRAME, track: track.name, startMs, seconds, ...track.select(frame) };
}

/** Merges the frames of one track that have the same start. */
export function mergeFrames(frames: readonly Frame[]): Frame[] {
  return mergeBy(frames, ({ startMs }) => startMs, addFrame);
}

/**
 * Returns the sum, with the track and start of `frame`. Each list of the result is bounded, and
 * keeps its largest entries.
 */
export function addFrame(frame: Frame, added: Partial<Frame>): Frame {
  const { seconds = 0, protocols = [], consumers = [], storage, hosts = [], marks = [] } = added;
  const allHosts = mergeBy([...frame.hosts, ...hosts], nameOf, addHost);
  const allMarks = mergeBy([...frame.marks, ...marks], ({ id }) => id, addMark);
  return {
    ...frame,
    seconds: add(frame.seconds, seconds),
    protocols: mergeBy([...frame.protocols, ...protocols], nameOf, addProtocol),
    consumers: mergeConsumers([...frame.consumers, ...consumers]),
    storage: addStorage(frame.storage, storage),
    hosts: limitDisks(keepLargest(allHosts, ({ samples }) => samples, MAX_HOSTS)),
    marks: keepLargest(allMarks, (mark) => mark.seconds, MAX_MARKS),
  };
}

const nameOf = ({ name }: { readonly name: string }): string => name;
const add = (left: number, right: number): number => Math.min(left + right, MAX_AMOUNT);

/** Adds the numeric fields. The others are those of `left`. */
export function addNumbers<T extends object>(left: T, right: T): T {
  const sum = { ...left };
  for (const field of Object.keys(left) as (keyof T)[]) {
    if (typeof left[field] === "number")
      sum[field] = add(left[field], right[field] as number) as T[keyof T];
  }
  return sum;
}

function addStorage(left: Frame["storage"], right: Frame["storage"]): Frame["storage"] {
  if (left === undefined || right === undefined) return left ?? right;
  return addNumbers(left, right);
}

function addProtocol(left: ProtocolLoad, right: ProtocolLoad): ProtocolLoad {
  const latencies = left.latencies.map((count, at) => add(count, right.latencies[at] ?? 0));
  return { ...addNumbers(left, right), latencies };
}

function addHost(left: HostLoad, right: HostLoad): HostLoad {
  const disks = mergeBy([...left.disks, ...right.disks], nameOf, addNumbers);
  return { ...addNumbers(left, right), disks };
}

/** Keeps the first MAX_DISKS disks of all hosts together. */
function limitDisks(hosts: readonly HostLoad[]): HostLoad[] {
  let room = MAX_DISKS;
  return hosts.map((host) => {
    const disks = host.disks.slice(0, room);
    room -= disks.length;
    return { ...host, disks };
  });
}

function addMark(left: Mark, right: Mark): Mark {
  const fromMs = Math.min(left.fromMs, right.fromMs);
  const untilMs = Math.max(left.untilMs, right.untilMs);
  const seconds = add(left.seconds, right.seconds);
  return { ...(right.weight > left.weight ? right : left), fromMs, untilMs, seconds };
}

function mergeConsumers(consumers: readonly Consumer[]): Consumer[] {
  return CONSUMER_KINDS.flatMap((kind) => {
    const ofKind = consumers.filter((each) => each.kind === kind);
    return keepLargest(mergeBy(ofKind, nameOf, addNumbers), costOf, MAX_CONSUMERS_PER_KIND);
  });
}

function mergeBy<T>(items: readonly T[], keyOf: (item: T) => unknown, merge: (a: T, b: T) => T) {
  const merged = new Map<unknown, T>();
  for (const item of items) {
    const earlier = merged.get(keyOf(item));
    merged.set(keyOf(item), earlier === undefined ? item : merge(earlier, item));
  }
  return [...merged.values()];
}

/** Returns the `count` largest items, in descending order. */
export function keepLargest<T>(items: readonly T[], sizeOf: (item: T) => number, count: number) {
  return items.toSorted((left, right) => sizeOf(right) - sizeOf(left)).slice(0, count);
}
