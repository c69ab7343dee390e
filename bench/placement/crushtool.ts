/**
 * Compares Kelp's CRUSH mapper with Ceph's crushtool on the same map. The metric is CPU time per
 * mapping. The two run in alternating rounds, so that background load affects both equally.
 */
import { encodeBinary } from "../../crush/format/binary.ts";
import { chooseArgsFor, DEFAULT_CHOOSE_ARGS } from "../../crush/map/types.ts";
import { compile } from "../../crush/mapper/compiled.ts";
import { type BulkMapper, scalarMapper, simdMapper } from "../../crush/simd/simd.ts";
import { runCephTool } from "./ceph-tool.ts";
import type { Cluster } from "./cluster.ts";
import { type PeerComparison, type PeerRound, summarizeRounds } from "./report.ts";

export interface PeerRun {
  readonly mappingCount: number;
  readonly roundCount: number;
}

/** Throws OperationError if crushtool fails. */
export function compareWithCrushtool(
  cluster: Cluster,
  { mappingCount, roundCount }: PeerRun,
  progress: (round: number) => void,
): PeerComparison {
  const { scalar, vector } = createMappers(cluster);
  // Warm up, to keep JIT compilation out of the measurement.
  for (const mapper of [scalar, vector]) mapper?.mapRange(0, Math.min(mappingCount, WARM_UP_COUNT));
  const rounds: PeerRound[] = [];
  for (let round = 0; round < roundCount; round++) {
    progress(round);
    rounds.push({
      peerNs: timeCrushtool(cluster, mappingCount),
      scalarNs: timeMapper(scalar, mappingCount),
      ...(vector !== undefined && { simdNs: timeMapper(vector, mappingCount) }),
    });
  }
  return summarizeRounds("crushtool", rounds);
}

const WARM_UP_COUNT = 20_000;

/** Returns nanoseconds per mapping, without the startup time of a run with one input. */
function timeCrushtool({ map, ruleId, replicas }: Cluster, mappingCount: number): number {
  const userSeconds = (maxX: number): number => {
    const args = ["--test", "--show-bad-mappings", "--rule", String(ruleId)];
    const range = ["--num-rep", String(replicas), "--min-x", "0", "--max-x", String(maxX)];
    return runCephTool("crushtool", [...args, ...range, "-i"], encodeBinary(map)).userSeconds;
  };
  return ((userSeconds(mappingCount) - userSeconds(0)) * 1e9) / mappingCount;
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
