/**
 * Records the cluster's load for as long as its controller is the active one.
 *
 * Each interval's reports become one frame, which is added to the current step of every track. The
 * recorder holds only what it has not saved yet, so a failover loses at most SAVE_INTERVAL_MS.
 */
import type { ClusterClient } from "../../client/cluster-client.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { ControllerMessage } from "../../cluster/message/controller.ts";
import {
  type DaemonLoad,
  type Frame,
  type HostLoad,
  LOAD_INTERVAL_MS,
  type LoadReport,
  MAX_AMOUNT,
  MAX_DISKS_PER_HOST,
  MAX_UNSAVED_FRAMES,
  type Mark,
  toLoadText,
} from "../../cluster/message/load.ts";
import type { LeaderState } from "../../controller/core/controller-state.ts";
import type { LeaderJobContext } from "../../controller/daemon/controller-process.ts";
import { deviceClassOf } from "../../controller/stats/osd-df.ts";
import { clusterCapacity, clusterRates, findDiskSample } from "../../controller/stats/osd-stats.ts";
import type { Incident } from "../view/incidents.ts";
import { type Finding, findBottleneck, type SlowDisk } from "./bottleneck.ts";
import { FRAMES_PER_OPERATION, FrameStore, findLoadPool } from "./frame-store.ts";
import {
  addFrame,
  EMPTY_FRAME,
  mergeFrames,
  NOW,
  TRACKS,
  type Track,
  toTrackFrame,
} from "./frames.ts";

const SAVE_INTERVAL_MS = 30_000;
/** Daemons report this long before the end of an interval. */
const REPORT_LEAD_MS = 1_000;
const MAX_DAEMONS = 8_192;

export interface RecorderOptions
  extends Pick<LeaderJobContext, "client" | "controller" | "jobs" | "log" | "map"> {
  readonly openOsds: () => Promise<Pick<ClusterClient, "operate">>;
  readonly readIncidents: () => Promise<readonly Incident[]>;
}

export class LoadRecorder {
  readonly #options: RecorderOptions;
  /** The requests and the daemons that have been reported in this interval. */
  #reported = EMPTY_FRAME;
  readonly #daemons = new Map<string, DaemonLoad>();
  #startedAtMs: number;
  #latest: Frame | undefined;
  readonly #unsaved = new Map<Track, Frame[]>(TRACKS.map((track) => [track, []]));
  /** The unsaved frames that are being written. Nothing is added to them meanwhile. */
  #saving = new Set<Frame>();

  constructor(options: RecorderOptions) {
    this.#options = options;
    const { client, jobs } = options;
    this.#startedAtMs = client.clock.nowMs();
    const record = { name: "load record", deletesData: false, intervalMs: LOAD_INTERVAL_MS };
    jobs.start({ ...record, isPunctual: true, run: () => this.#endInterval() }, LOAD_INTERVAL_MS);
    const save = { name: "load storage", deletesData: false, intervalMs: SAVE_INTERVAL_MS };
    jobs.start({ ...save, run: () => this.#save() }, SAVE_INTERVAL_MS);
  }

  record(from: string, { protocols, consumers, daemon }: LoadReport): ControllerMessage {
    this.#reported = addFrame(this.#reported, { protocols, consumers });
    if (daemon !== undefined && this.#daemons.size < MAX_DAEMONS) this.#daemons.set(from, daemon);
    const elapsedMs = this.#options.client.clock.nowMs() - this.#startedAtMs;
    // A daemon that reports early in this interval must not report again before the next one.
    const nextInMs = 2 * LOAD_INTERVAL_MS - REPORT_LEAD_MS - (elapsedMs % LOAD_INTERVAL_MS);
    const isEarly = nextInMs >= 1.5 * LOAD_INTERVAL_MS;
    return { type: "loadRecorded", nextInMs: isEarly ? nextInMs - LOAD_INTERVAL_MS : nextInMs };
  }

  query(name: string): ControllerMessage {
    const { client, map } = this.#options;
    const track = TRACKS.find((each) => each.name === name);
    const latest = name === NOW && this.#latest ? [this.#latest] : [];
    const frames = (track && this.#unsaved.get(track)) ?? latest;
    const current = map();
    const pool = current && findLoadPool(current);
    return { type: "load", wallMs: Math.floor(client.clock.wallMs()), pool, frames };
  }

  async #endInterval(): Promise<void> {
    const { client, controller, readIncidents } = this.#options;
    const { leader } = controller.state;
    const nowMs = client.clock.nowMs();
    const seconds = (nowMs - this.#startedAtMs) / 1_000;
    const startMs = Math.floor(client.clock.wallMs() - 1_000 * seconds);
    const daemons = [...this.#daemons.values()];
    const reported = { ...this.#reported, startMs, seconds };
    this.#startedAtMs = nowMs;
    this.#reported = EMPTY_FRAME;
    this.#daemons.clear();
    if (!leader?.pipeline.published.features.has("insight")) return;

    const storage = measureStorage(leader, nowMs);
    const measured = addFrame(reported, { storage, hosts: summarizeHosts(daemons) });
    const slowDisk = findSlowDisk(leader, nowMs);
    const finding = findBottleneck({ frame: measured, daemons, slowDisk });
    const incidents = leader.health.checks.length > 0 ? await readIncidents() : [];
    const toMark = (kind: Mark["kind"], { id, text, advice, weight }: Finding): Mark => {
      const texts = {
        id: toLoadText(id),
        text: toLoadText(text),
        advice: advice && toLoadText(advice),
      };
      return { kind, ...texts, weight: Math.min(weight, MAX_AMOUNT), fromMs: startMs, seconds };
    };
    const marks = listEvents(measured, incidents).map(({ kind, ...event }) =>
      toMark(kind, { ...event, weight: 0 }),
    );
    if (finding !== undefined) marks.unshift(toMark("bottleneck", finding));
    const frame = addFrame(measured, { marks });
    const silence = finding === undefined ? describeSilence(leader, daemons) : undefined;
    this.#latest = silence ? { ...frame, marks: [toMark("bottleneck", silence)] } : frame;
    for (const [track, frames] of this.#unsaved) {
      const sealed = frames.filter((each) => this.#saving.has(each));
      const open = frames.filter((each) => !this.#saving.has(each));
      const merged = mergeFrames([...open, toTrackFrame(track, frame)]);
      this.#unsaved.set(track, [...sealed, ...merged].slice(-MAX_UNSAVED_FRAMES));
    }
  }

  async #save(): Promise<void> {
    const { map, openOsds, log } = this.#options;
    const current = map();
    const pool = current?.features.has("insight") ? findLoadPool(current) : undefined;
    if (pool === undefined) return;
    try {
      const store = new FrameStore(await openOsds(), pool);
      for (let isFull = true; isFull; ) {
        const batch = [...this.#unsaved]
          .flatMap(([track, frames]) => frames.map((frame) => ({ track, frame })))
          .slice(0, FRAMES_PER_OPERATION);
        this.#saving = new Set(batch.map(({ frame }) => frame));
        await store.add(batch);
        for (const [track, frames] of this.#unsaved)
          this.#unsaved.set(
            track,
            frames.filter((frame) => !this.#saving.has(frame)),
          );
        isFull = batch.length === FRAMES_PER_OPERATION;
      }
    } catch (error) {
      // A full or unavailable pool has its own incident, and a gap in the charts needs none.
      if (!isClusterError(error)) throw error;
      log.debug("cannot save the load", { error });
    } finally {
      this.#saving = new Set();
    }
  }
}

/** Returns undefined until a new controller has heard from the OSDs, so that capacity has no dip. */
function measureStorage({ osds, pipeline }: LeaderState, nowMs: number): Frame["storage"] {
  for (const [osd, { up }] of pipeline.published.osds) if (up && !osds.entries.has(osd)) return;
  if (osds.entries.size === 0) return undefined;
  const { readBytes, writtenBytes, recoveredBytes } = clusterRates(osds, nowMs);
  return { samples: 1, readBytes, writtenBytes, recoveredBytes, ...clusterCapacity(osds) };
}

/** Containers on one host have their own interfaces, so the busiest daemon represents the host. */
function summarizeHosts(daemons: readonly DaemonLoad[]): HostLoad[] {
  const hosts = new Map<string, HostLoad>();
  for (const { name, host, machine, disk } of daemons) {
    const known = hosts.get(host);
    const peak = (field: "cpu" | "memory" | "receivedBytes" | "sentBytes") =>
      Math.max(known?.[field] ?? 0, machine?.[field] ?? 0);
    const disks = [...(known?.disks ?? []), ...(disk ? [{ name, ...disk }] : [])];
    hosts.set(host, {
      name: host,
      samples: machine ? 1 : (known?.samples ?? 0),
      cpu: peak("cpu"),
      memory: peak("memory"),
      receivedBytes: peak("receivedBytes"),
      sentBytes: peak("sentBytes"),
      disks: disks.slice(0, MAX_DISKS_PER_HOST),
    });
  }
  return [...hosts.values()];
}

/** Uses the samples behind the slow-disk mark (invariant C27), without waiting for that mark. */
function findSlowDisk({ osds, pipeline }: LeaderState, nowMs: number): SlowDisk | undefined {
  const map = pipeline.published;
  const samples = [...map.osds]
    .flatMap(([osd, { up }]) => (up && findDiskSample(osds, osd, nowMs)) || [])
    .sort((left, right) => right.serviceMs - left.serviceMs);
  const slowest = samples.find(({ slowSinceMs }) => slowSinceMs !== undefined);
  if (slowest === undefined) return undefined;
  const { osd, serviceMs } = slowest;
  const deviceClass = deviceClassOf(map.crush, osd);
  const similar = samples.filter((each) => deviceClassOf(map.crush, each.osd) === deviceClass);
  const typicalMs = similar[similar.length >> 1]?.serviceMs ?? 0;
  return { name: `osd.${osd}`, host: map.osds.get(osd)?.host ?? "", serviceMs, typicalMs };
}

function listEvents({ consumers }: Frame, incidents: readonly Incident[]) {
  const isRunning = (work: string) =>
    consumers.some(({ kind, name }) => kind === "background" && name === work);
  const events: Pick<Mark, "kind" | "id" | "text">[] = incidents
    .filter(({ isExpected }) => !isExpected)
    .map(({ id, headline }) => ({ kind: "incident", id: `incident:${id}`, text: headline }));
  if (isRunning("recovery"))
    events.push({ kind: "rebuild", id: "rebuild", text: "Rebuild or rebalancing" });
  if (isRunning("backup")) events.push({ kind: "backup", id: "backup", text: "Off-site backup" });
  return events;
}

/** The absence of a bottleneck is proven only if every OSD has reported. */
function describeSilence(leader: LeaderState, daemons: readonly DaemonLoad[]): Finding | undefined {
  const reported = new Set(daemons.map(({ name }) => name));
  for (const [osd, { up, host }] of leader.pipeline.published.osds) {
    if (!up || reported.has(`osd.${osd}`)) continue;
    const text = `The bottleneck is unknown: osd.${osd} on ${host} has not reported its load.`;
    return { id: "unknown", text, weight: 0 };
  }
  return undefined;
}
