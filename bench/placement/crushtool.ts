/**
 * Compares Kelp's CRUSH mapper with Ceph's crushtool on the same map. The metric is CPU time per
 * mapping. The two run in alternating rounds, so that background load affects both equally.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { encodeBinary } from "../../crush/format/binary.ts";
import { chooseArgsFor, DEFAULT_CHOOSE_ARGS } from "../../crush/map/types.ts";
import { compile } from "../../crush/mapper/compiled.ts";
import { type BulkMapper, scalarMapper, simdMapper } from "../../crush/simd/simd.ts";
import type { Cluster } from "./cluster.ts";
import { type PeerComparison, type PeerRound, summarizeRounds } from "./report.ts";

export interface PeerRun {
  readonly mappingCount: number;
  readonly roundCount: number;
}

/** Throws OperationError if crushtool cannot be executed. */
export function requireCrushtool(): void {
  // Ignore the exit code: `crushtool --version` exits with 1.
  const { error } = spawnSync("crushtool", ["--version"], { stdio: "ignore" });
  if (error !== undefined) throw crushtoolError(error);
}

/** Throws OperationError if crushtool fails. */
export function compareWithCrushtool(
  cluster: Cluster,
  { mappingCount, roundCount }: PeerRun,
  progress: (round: number) => void,
): PeerComparison {
  const directory = mkdtempSync(join(tmpdir(), "kelp-bench-"));
  try {
    const file = join(directory, "map");
    writeFileSync(file, encodeBinary(cluster.map));
    const { scalar, vector } = createMappers(cluster);
    // Warm up, to keep JIT compilation out of the measurement.
    for (const mapper of [scalar, vector])
      mapper?.mapRange(0, Math.min(mappingCount, WARM_UP_COUNT));
    const rounds: PeerRound[] = [];
    for (let round = 0; round < roundCount; round++) {
      progress(round);
      rounds.push({
        peerNs: timeCrushtool(cluster, file, mappingCount),
        scalarNs: timeMapper(scalar, mappingCount),
        ...(vector !== undefined && { simdNs: timeMapper(vector, mappingCount) }),
      });
    }
    return summarizeRounds("crushtool", rounds);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

const WARM_UP_COUNT = 20_000;

/**
 * Returns nanoseconds per mapping. A run with one input measures startup time, which is subtracted.
 */
function timeCrushtool({ ruleId, replicas }: Cluster, file: string, mappingCount: number): number {
  const userSeconds = (maxX: number): number => {
    const args = ["-i", file, "--test", "--show-bad-mappings", "--rule", String(ruleId)];
    const range = ["--num-rep", String(replicas), "--min-x", "0", "--max-x", String(maxX)];
    return measureUserSeconds([...args, ...range]);
  };
  return ((userSeconds(mappingCount) - userSeconds(0)) * 1e9) / mappingCount;
}

/**
 * Uses the shell's `times` builtin, because Node does not report the CPU time of child processes.
 */
function measureUserSeconds(args: readonly string[]): number {
  const script = '"$@" >/dev/null && times';
  const shellArgs = ["-c", script, "sh", "crushtool", ...args];
  try {
    return parseTimes(execFileSync("/bin/sh", shellArgs, { encoding: "utf8", stdio: "pipe" }));
  } catch (error) {
    throw crushtoolError(error);
  }
}

function crushtoolError(cause: unknown): OperationError {
  const message = "cannot run crushtool; install it (Debian: ceph-base) or omit --peer";
  return new OperationError("FAILED", message, { cause });
}

/** Returns the children's user time in seconds: the first field on the second line of `times`. */
export function parseTimes(text: string): number {
  const [, minutes, seconds] = /\n(\d+)m([\d.]+)s/.exec(text) ?? [];
  if (minutes === undefined || seconds === undefined) {
    throw new Error(`cannot parse the output of times: ${JSON.stringify(text)}`);
  }
  return Number(minutes) * 60 + Number(seconds);
}

/** `vector` is undefined if the runtime lacks SIMD support or the SIMD mapper cannot run the rule. */
function createMappers({ map, ...cluster }: Cluster) {
  const { ruleId, replicas: maxResults, deviceWeights } = cluster;
  const chooseArgs = chooseArgsFor(map, DEFAULT_CHOOSE_ARGS);
  const request = { map, chooseArgs, ruleId, maxResults, deviceWeights };
  const compiled = compile(map, chooseArgs);
  return { scalar: scalarMapper(request, compiled), vector: simdMapper(request, compiled) };
}

function timeMapper(mapper: BulkMapper, mappingCount: number): number {
  const start = process.cpuUsage();
  mapper.mapRange(0, mappingCount);
  return (process.cpuUsage(start).user * 1000) / mappingCount;
}
