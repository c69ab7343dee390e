/**
 * Draws the fault configuration of a run: which faults are enabled, and at what rates.
 *
 * Each kind of fault is disabled in half of the seeds, because one fault can mask others. For
 * example, processes that crash every second never run long enough to reach other bugs. See Groce
 * et al., "Swarm Testing" (2012).
 */
import {
  type Prng,
  randomBetween,
  randomChance,
  randomFloat,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { type NetworkFaults, NO_NETWORK_FAULTS } from "./channel.ts";
import { type DiskFaults, NO_DISK_FAULTS } from "./disk.ts";

/**
 * Discrete faults that the nemesis schedules. Ambient faults, in contrast, apply to every
 * operation.
 */
export const FAULT_EVENTS = [
  "crash",
  "power-loss",
  "pause",
  "partition",
  "clog",
  "reset",
  "full-disk",
  "lost-record",
  "wall-jump",
] as const;
export type FaultEvent = (typeof FAULT_EVENTS)[number];

const AMBIENT_FAULTS = [
  "slow-network",
  "loss",
  "duplication",
  "reordering",
  "slow-disk",
  "disk-errors",
  "bit-flips",
  "bit-rot",
  "clock-drift",
] as const;

export const FAULTS = [...FAULT_EVENTS, ...AMBIENT_FAULTS] as const;
export type Fault = (typeof FAULTS)[number];

export const FAULTS_EXCEPT_CORRUPTION: readonly Fault[] = FAULTS.filter(
  (fault) => fault !== "bit-flips" && fault !== "bit-rot" && fault !== "lost-record",
);

/** The faults that affect processes and byte streams. Streams never drop or reorder data. */
export const PROCESS_AND_STREAM_FAULTS: readonly Fault[] = [
  "crash",
  "pause",
  "partition",
  "clog",
  "reset",
  "wall-jump",
  "slow-network",
  "clock-drift",
];

export interface SwarmConfig {
  readonly faults: ReadonlySet<Fault>;
  readonly network: NetworkFaults;
  readonly disk: DiskFaults;
  /** Maximum clock drift in either direction. */
  readonly maxDriftPpm: number;
  /** Mean interval between occurrences of each enabled fault event. */
  readonly intervalMs: ReadonlyMap<FaultEvent, number>;
  /** Duration of the fault phase. */
  readonly faultPhaseMs: number;
}

export interface Range {
  readonly min: number;
  readonly max: number;
}

/** Per-scenario overrides for the duration and intensity of faults. */
export interface SwarmScale {
  readonly faultPhaseMs?: Range;
  /** Range of the mean interval between fault events of one kind. */
  readonly intervalMs?: Range;
  /** Candidates for the maximum drift, when clock drift is enabled. */
  readonly driftPpm?: readonly [number, number, number];
}

/** Default duration of the fault phase, suited to protocols with sub-second timeouts. */
const FAULT_PHASE_MS: Range = { min: 2_000, max: 8_000 };
const INTERVAL_MS: Range = { min: 300, max: 6_000 };
const DRIFT_PPM = [50, 500, 5_000] as const;
const FAULT_CHANCE = 0.5;

export function drawSwarm(
  prng: Prng,
  tolerated: readonly Fault[],
  {
    faultPhaseMs = FAULT_PHASE_MS,
    intervalMs = INTERVAL_MS,
    driftPpm = DRIFT_PPM,
  }: SwarmScale = {},
): SwarmConfig {
  const faults = new Set(tolerated.filter(() => randomChance(prng, FAULT_CHANCE)));
  return {
    faults,
    network: drawNetwork(prng, faults),
    disk: drawDisk(prng, faults),
    maxDriftPpm: faults.has("clock-drift") ? randomPick(prng, driftPpm) : 0,
    intervalMs: new Map(
      FAULT_EVENTS.filter((fault) => faults.has(fault)).map((fault) => [
        fault,
        randomBetween(prng, intervalMs.min, intervalMs.max),
      ]),
    ),
    faultPhaseMs: randomBetween(prng, faultPhaseMs.min, faultPhaseMs.max),
  };
}

/** Formats the configuration for a failure report. */
export function describeSwarm(config: SwarmConfig): string[] {
  const events = [...config.intervalMs].map(([fault, ms]) => `${fault} every ${ms} ms`);
  return [
    `faults   ${[...config.faults].join(", ") || "none"}`,
    `events   ${events.join(", ") || "none"}`,
    `network  ${formatFields(config.network)}`,
    `disk     ${formatFields(config.disk)}`,
    `clocks   drift up to ${config.maxDriftPpm} ppm`,
    `length   ${config.faultPhaseMs} ms of faults`,
  ];
}

function drawNetwork(prng: Prng, faults: ReadonlySet<Fault>): NetworkFaults {
  const isSlow = faults.has("slow-network");
  return {
    ...NO_NETWORK_FAULTS,
    delayMsMean: isSlow ? randomPick(prng, [1, 5, 20]) : NO_NETWORK_FAULTS.delayMsMean,
    tailChance: isSlow ? randomFloat(prng) * 0.02 : 0,
    tailMsMean: isSlow ? randomBetween(prng, 50, 500) : 0,
    lossChance: faults.has("loss") ? randomFloat(prng) * 0.1 : 0,
    duplicateChance: faults.has("duplication") ? randomFloat(prng) * 0.1 : 0,
    inOrder: !faults.has("reordering"),
  };
}

function drawDisk(prng: Prng, faults: ReadonlySet<Fault>): DiskFaults {
  const isSlow = faults.has("slow-disk");
  const errorChance = faults.has("disk-errors") ? 0.0005 : 0;
  return {
    ...NO_DISK_FAULTS,
    syncMsMean: isSlow ? randomPick(prng, [1, 5, 20]) : 0.5,
    slowSyncChance: isSlow ? randomFloat(prng) * 0.05 : 0,
    slowSyncMsMean: isSlow ? randomBetween(prng, 20, 500) : 0,
    stallChance: isSlow ? randomFloat(prng) * 0.001 : 0,
    stallMsMean: isSlow ? randomBetween(prng, 50, 1_000) : 0,
    readErrorChance: errorChance,
    writeErrorChance: errorChance,
    syncErrorChance: errorChance,
    bitFlipChance: faults.has("bit-flips") ? 0.002 : 0,
    bitRotChance: faults.has("bit-rot") ? 0.002 : 0,
  };
}

function formatFields(values: object): string {
  return Object.entries(values)
    .map(([name, value]) => `${name}=${String(value)}`)
    .join(" ");
}
