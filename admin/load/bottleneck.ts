/**
 * Names the resource that limits the cluster, and the consumer (a user, a volume, background work
 * and so on) that causes most of the load.
 *
 * Load is compared by cost, which is the bytes transferred plus a fixed amount for each request
 * (see `costOf`).
 */
import { formatBytes, formatPercent, shellQuote } from "../../cluster/base/format.ts";
import {
  type Consumer,
  costOf,
  type DaemonLoad,
  type Frame,
  type Mark,
} from "../../cluster/message/load.ts";
import { formatLatency, formatUsage } from "../view/load.ts";
import { keepLargest } from "./frames.ts";

/** The cost per second below which the cluster is idle: 16 requests, or 1 MiB. */
const MIN_LOAD = 1 << 20;
/** The utilization from which a link, a CPU or a thread counts as saturated. */
const SATURATED = 0.85;
/**
 * An interface that exceeds its nominal speed by more than this is virtual, so that speed is
 * ignored.
 */
const MAX_LINK_USAGE = 1.05;
/**
 * The heartbeat delay that indicates a full network queue. The threshold is higher on a host with
 * busy CPUs, because they also delay heartbeats.
 */
const MIN_QUEUE_DELAY_MS = { idleCpus: 15, busyCpus: 50 };
/** A queue is blamed on the link only if the host has this much traffic, in bytes per second. */
const MIN_QUEUED_TRAFFIC = 256 << 10;
/** The mean request latency from which a disk counts as saturated: several seeks of a hard disk. */
const BUSY_DISK_MS = 100;
const MIN_DISK_REQUESTS = 10;

export interface SlowDisk {
  readonly name: string;
  readonly host: string;
  readonly serviceMs: number;
  /** The median of its device class. */
  readonly typicalMs: number;
}

export interface Evidence {
  readonly frame: Frame;
  readonly daemons: readonly DaemonLoad[];
  readonly slowDisk?: SlowDisk | undefined;
  /** An OSD that is up, but has not reported. The absence of a bottleneck is then unproven. */
  readonly silentOsd?: string | undefined;
}

export type Finding = Pick<Mark, "id" | "text" | "advice" | "weight">;
type Cause = Omit<Finding, "weight">;

/** Returns undefined for an idle cluster without a slow disk, a saturated link or a silent OSD. */
export function findBottleneck(evidence: Evidence): Finding | undefined {
  const { frame } = evidence;
  const weight = totalCostOf(frame) / frame.seconds;
  const { readBytes = 0, writtenBytes = 0 } = frame.storage ?? {};
  const isActive = Math.max(weight, readBytes + writtenBytes) >= MIN_LOAD;
  const resource = findLimitingResource(evidence, isActive);
  const consumer = weight >= MIN_LOAD ? findBusiest(frame) : undefined;
  if (resource === undefined && consumer === undefined) return undefined;
  const clauses = [resource?.text ?? "No disk, link or CPU is saturated", consumer?.text];
  return {
    id: [resource?.id, consumer?.id].filter(Boolean).join(" "),
    text: `${clauses.filter(Boolean).join("; ")}.`,
    advice: resource?.advice ?? consumer?.advice,
    weight,
  };
}

/** Checks the resources in order of precedence. */
function findLimitingResource(evidence: Evidence, isActive: boolean): Cause | undefined {
  const { daemons, slowDisk, silentOsd } = evidence;
  if (slowDisk !== undefined) return describeSlowDisk(slowDisk);
  const link = findSaturatedLink(daemons);
  if (link !== undefined) return link;
  // Ignore CPUs and disks while the cluster is idle, because other programs can keep them busy.
  if (isActive) {
    const busy = findBusyCpu(daemons) ?? findBusyDisk(daemons);
    if (busy !== undefined) return busy;
  }
  if (silentOsd === undefined) return undefined;
  const text = `The bottleneck is unknown: ${silentOsd} does not report its load`;
  return { id: "unknown", text };
}

/** The cost of all requests and all background work. */
export function totalCostOf({ protocols, consumers }: Frame): number {
  const background = consumers.filter(({ kind }) => kind === "background");
  return [...protocols, ...background].reduce((sum, usage) => sum + costOf(usage), 0);
}

function describeSlowDisk({ name, host, serviceMs, typicalMs }: SlowDisk): Cause {
  const evidence = `a write takes ${formatLatency(serviceMs)}, against ${formatLatency(typicalMs)} on similar disks`;
  return {
    id: `disk:${name}`,
    text: `The disk of ${name} on ${host} is slow: ${evidence}`,
    advice: "To check the drive, run kelp disk ls.",
  };
}

function findSaturatedLink(daemons: readonly DaemonLoad[]): Cause | undefined {
  const trafficOf = ({ machine }: DaemonLoad) =>
    Math.max(machine?.receivedBytes ?? 0, machine?.sentBytes ?? 0);
  for (const daemon of keepLargest(daemons, trafficOf, Infinity)) {
    const { host, machine, delayMs = 0 } = daemon;
    const traffic = trafficOf(daemon);
    const usage = traffic / (machine?.linkBytes ?? Infinity);
    const describe = (evidence: string) => ({
      id: `link:${host}`,
      text: `The network link of ${host} is saturated: it carries ${formatBytes(traffic)}/s, ${evidence}`,
    });
    if (usage >= SATURATED && usage <= MAX_LINK_USAGE)
      return describe(`${formatPercent(usage)} of its speed`);
    if (traffic >= MIN_QUEUED_TRAFFIC && isBehindFullQueue(daemon, daemons))
      return describe(`and heartbeats are ${formatLatency(delayMs)} late`);
  }
  return undefined;
}

/**
 * Detects a limit that the host cannot see, as in a switch or a cloud. A full queue delays all of the
 * host's heartbeats, whereas a busy process delays only its own.
 */
function isBehindFullQueue(daemon: DaemonLoad, daemons: readonly DaemonLoad[]): boolean {
  const { host, machine, utilization, delayMs = 0 } = daemon;
  const hasIdleCpus = (machine?.cpu ?? 0) < SATURATED;
  const minMs = hasIdleCpus ? MIN_QUEUE_DELAY_MS.idleCpus : MIN_QUEUE_DELAY_MS.busyCpus;
  const isQueued = delayMs >= minMs && utilization < SATURATED;
  if (!isQueued) return false;
  const neighbors = daemons.filter((other) => other.host === host);
  return neighbors.every((other) => other.delayMs === undefined || other.delayMs >= minMs);
}

function findBusyCpu(daemons: readonly DaemonLoad[]): Cause | undefined {
  const hostCpuOf = ({ machine }: DaemonLoad) => machine?.cpu ?? 0;
  const [onBusiestHost] = keepLargest(daemons, hostCpuOf, 1);
  if (onBusiestHost !== undefined && hostCpuOf(onBusiestHost) >= SATURATED) {
    const usage = formatPercent(hostCpuOf(onBusiestHost));
    return { id: "cpu", text: `The CPUs of ${onBusiestHost.host} are ${usage} busy` };
  }
  const [daemon] = keepLargest(daemons, ({ utilization }) => utilization, 1);
  if (daemon === undefined || daemon.utilization < SATURATED) return undefined;
  const text = `The single thread of ${daemon.name} on ${daemon.host} is ${formatPercent(daemon.utilization)} busy`;
  return { id: "cpu", text };
}

function findBusyDisk(daemons: readonly DaemonLoad[]): Cause | undefined {
  const latencyOf = ({ disk }: DaemonLoad) =>
    disk !== undefined && disk.requests >= MIN_DISK_REQUESTS ? disk.durationMs / disk.requests : 0;
  const [daemon] = keepLargest(daemons, latencyOf, 1);
  if (daemon === undefined || latencyOf(daemon) < BUSY_DISK_MS) return undefined;
  const text = `Disks are saturated: on ${daemon.name} of ${daemon.host}, a read or write takes ${formatLatency(latencyOf(daemon))}`;
  return { id: "disks", text };
}

/**
 * The subject and advice for the kinds of consumer that are preferred as the busiest. Clients and
 * buckets are left out, because each of their requests also counts for one of these kinds.
 */
const DESCRIPTIONS: Partial<
  Record<Consumer["kind"], (name: string) => [subject: string, advice?: string]>
> = {
  user: (name) => [
    `user ${name}`,
    `To limit the user, run kelp user set ${shellQuote(name)} --request-rate N --bandwidth SIZE.`,
  ],
  volume: (name) => [
    `volume ${name}`,
    `To limit the volume, run kelp volume set ${shellQuote(name)} --request-rate N --bandwidth SIZE.`,
  ],
  fs: (name) => [`file system ${name}`],
  background: (name) => [name],
};

function findBusiest(frame: Frame): Cause | undefined {
  const total = totalCostOf(frame);
  const candidates = frame.consumers.filter(({ kind }) => kind in DESCRIPTIONS);
  const namedCost = candidates.reduce((sum, each) => sum + costOf(each), 0);
  // If these kinds explain less than half of the load, consider clients and buckets too. Anonymous
  // requests have no user, so they show only there.
  if (namedCost < total / 2)
    candidates.push(...frame.consumers.filter(({ kind }) => !(kind in DESCRIPTIONS)));
  const [busiest] = keepLargest(candidates, costOf, 1);
  if (busiest === undefined) return undefined;
  const { kind, name } = busiest;
  const [subject, advice] = DESCRIPTIONS[kind]?.(name) ?? [`${kind} ${name}`];
  const share = Math.min(1, costOf(busiest) / total);
  const text = `${subject} causes ${formatPercent(share)} of the load (${formatUsage(busiest, frame.seconds)})`;
  // Limiting a consumer with a small share would not help.
  return { id: `${kind}:${name}`, text, advice: share >= 0.5 ? advice : undefined };
}
