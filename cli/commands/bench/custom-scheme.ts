/**
 * Loads a placement scheme from a user's module, and checks its results. The module runs with the
 * privileges of this process, so only `kelp bench placement` may import this file.
 */
import { parse } from "node:path";
import { pathToFileURL } from "node:url";
import { inspect, isDeepStrictEqual } from "node:util";
import type { Cluster, Device } from "../../../bench/placement/cluster.ts";
import type { Placement, Pool, Scheme } from "../../../bench/placement/scheme.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { readInput } from "../../args/map-file.ts";

/** The result of a module's `create`, as documented in docs/how-to/benchmarks.md. */
interface Layout {
  place(pg: number): number[];
  readonly mapBytes?: number;
}

/** Throws OperationError if the module is invalid, as does the scheme if a placement is. */
export async function loadScheme(file: string, nowMs: () => number): Promise<Scheme> {
  // Node's own error for a missing module names Kelp's bundle.
  readInput(file);
  const { create, name = parse(file).name } = await import(pathToFileURL(file).href).catch(
    (error) => {
      throw errorWithHint("FAILED", `cannot load ${file}`, describeException(error, file));
    },
  );
  if (typeof create !== "function") throw usageError(`${file} must export a function "create"`);
  if (typeof name !== "string" || !/^[\w.+-]{1,24}$/.test(name)) {
    throw usageError(`${file}: invalid name ${show(name)}; export a "name" of one short word`);
  }

  function build(cluster: Cluster, pool: Pool, stage: string, previous?: () => Layout): Placement {
    const { devices, replicas } = cluster;
    const input = `Input: ${devices.length} OSDs, ${pool.pgCount} PGs, ${replicas} replicas, ${stage}.`;
    const fail = (problem: string) => errorWithHint("FAILED", `${file}: ${problem}`, input);
    const call = <T>(body: () => T, pg?: number): T => {
      let problem = "returned a promise, but must be synchronous";
      try {
        const result = body();
        if (!(result instanceof Promise)) return result;
        result.catch(() => undefined);
      } catch (error) {
        problem = `threw ${describeException(error, file)}`;
      }
      throw fail(`${pg === undefined ? "create()" : `place(${pg})`} ${problem}`);
    };
    let planningMs = 0;
    // Each call gets its own arguments, so that a scheme may modify them.
    const createLayout = (old = previous?.()): Layout => {
      const osds = devices.map((osd) => ({ ...osd, weight: osd.weight / WEIGHT_ONE }));
      const startMs = nowMs();
      const layout = call(() => create({ osds, replicas, pgCount: pool.pgCount }, old));
      planningMs = nowMs() - startMs;
      if (typeof layout?.place === "function" && Number.isFinite(layout.mapBytes ?? 0))
        return layout;
      throw fail(`create() returned ${show(layout)}; expected { place(pg), mapBytes?: number }`);
    };
    const findProblem = createChecker(cluster);
    const placeChecked = (layout: Layout, pg: number, earlier?: number[]): number[] => {
      const osds = call(() => layout.place(pg), pg);
      const problem = findProblem(osds, earlier);
      if (problem === undefined) return [...osds];
      throw fail(`place(${pg}) returned ${show(osds)}: ${problem}`);
    };
    const first = createLayout();
    const results = Array.from({ length: pool.pgCount }, (_, pg) => placeChecked(first, pg));
    // Another client, which looks up the PGs in another order, must find the same OSDs.
    const second = createLayout();
    for (let pg = pool.pgCount - 1; pg >= 0; pg--) placeChecked(second, pg, results[pg]);
    return {
      planningMs,
      mapBytes: () => second.mapBytes,
      mapInto(_x, result, at, pg) {
        // This call is only timed. Checking its result again would distort the lookup rate.
        call(() => second.place(pg), pg);
        const osds = results[pg] ?? [];
        result.set(osds, at);
        return osds.length;
      },
      withCluster: (changed, change) =>
        build(changed, pool, `after "${change?.name}" with ${change?.itemName}`, createLayout),
    };
  }

  const createPlacement = (cluster: Cluster, pool: Pool) => build(cluster, pool, "no change yet");
  return { name, description: `Loaded from ${file}.`, ignoresWeights: false, createPlacement };
}

function createChecker({ devices, replicas }: Cluster) {
  const byId = new Map<unknown, Device>(devices.map((device) => [device.id, device]));
  const domains = new Set(devices.filter(({ weight }) => weight > 0).map(({ domain }) => domain));
  const count = Math.min(replicas, domains.size);
  return (osds: unknown, earlier?: number[]): string | undefined => {
    if (!Array.isArray(osds) || osds.length !== count)
      return `expected an array of ${count} OSD IDs`;
    for (const [index, id] of osds.entries()) {
      const device = byId.get(id);
      if (device === undefined) return `${show(id)} is not the ID of an OSD in the cluster`;
      if (device.weight === 0) return `osd.${id} has weight 0, because it has failed or is out`;
      if (osds.indexOf(id) < index) return `osd.${id} appears twice`;
      const other = osds.find((each) => byId.get(each)?.domain === device.domain);
      if (other !== id) return `osd.${other} and osd.${id} share a failure domain`;
    }
    if (earlier === undefined || isDeepStrictEqual(osds, earlier)) return undefined;
    return `the same input gave ${show(earlier)} before, so the scheme is not deterministic`;
  };
}

/** Includes the innermost stack frame in the user's file. */
function describeException(error: unknown, file: string): string {
  if (!(error instanceof Error)) return show(error);
  const frame = error.stack?.split("\n").find((line) => line.includes(`/${parse(file).base}:`));
  return `${error} ${frame?.trim() ?? ""}`.trim();
}

function show(value: unknown): string {
  return inspect(value, { depth: 1, maxArrayLength: 20, compact: true, breakLength: Infinity });
}
