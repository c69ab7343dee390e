/** The sides of the volume and file system benchmarks: Kelp, its baseline and Ceph. */
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import { selectCases } from "../support/bench.ts";
import { type JoinedKelp, startJoinedKelp } from "./joined-kelp.ts";
import { findBaselineScript, type LocalKelp, withLocalKelp } from "./local-kelp.ts";
import { totalCpuSeconds } from "./processes.ts";
import { type Comparison, settle, type Turn } from "./turns.ts";

/** An OSD starts to reclaim overwritten data up to a second later. */
const RECLAIM_DELAY_MS = 1_000;

export type Titled<Server> = Server & { readonly title: string };

/** Only these sides need thousands of requests to warm up, because Ceph has no JIT compiler. */
export function runsOnNode({ title }: { readonly title: string }): boolean {
  return title !== "Ceph";
}

/** Starts the same daemons as `CephCluster` does. */
export async function startKelp(kelp: LocalKelp): Promise<ConnectionInfo> {
  const layout = ["--monitors=1", "--osds=3", "--hosts=3"];
  return JSON.parse(await kelp.run("up", "--detach", "--json", "--port=0", ...layout));
}

/** Runs `body` with the sides in BENCH_SIDES that are available. */
export function withSides<Server, T>(
  prepareKelp: (kelp: LocalKelp, info: ConnectionInfo) => Promise<Server>,
  startCeph: (() => Promise<NoInfer<Server> & { close(): Promise<void> }>) | undefined,
  body: (servers: readonly Titled<Server>[]) => Promise<T>,
): Promise<T> {
  const { BENCH_SIDES } = process.env;
  const scripts = { Kelp: KELP_SCRIPT, Baseline: findBaselineScript() };
  const sides = { kelp: "Kelp", baseline: "Baseline", ceph: "Ceph" } as const;
  const titles = selectCases(sides, BENCH_SIDES, "BENCH_SIDES");
  const startNext = async (servers: readonly Titled<Server>[]): Promise<T> => {
    const title = titles.shift();
    if (title === undefined) return await body(servers);
    const add = (server: Server) => startNext([...servers, { ...server, title }]);
    if (title === "Ceph") {
      const ceph = await startCeph?.();
      return await (ceph ? add(ceph).finally(() => ceph.close()) : startNext(servers));
    }
    if (scripts[title] === undefined) return await startNext(servers);
    const run = async (kelp: LocalKelp) => add(await prepareKelp(kelp, await startKelp(kelp)));
    return await withLocalKelp(run, scripts[title]);
  };
  return startNext([]);
}

/** Like `withSides`, but for BENCH_PROFILE=hosts, which Ceph does not run on. */
export async function withJoinedSides<Server, T>(
  prepare: (kelp: JoinedKelp) => Promise<Server>,
  body: (servers: readonly Titled<Server>[]) => Promise<T>,
): Promise<T> {
  const { BENCH_SIDES } = process.env;
  const sides = {
    kelp: { title: "Kelp", script: KELP_SCRIPT },
    baseline: { title: "Baseline", script: findBaselineScript() },
  };
  const clusters: JoinedKelp[] = [];
  const servers: Titled<Server>[] = [];
  try {
    for (const { title, script } of selectCases(sides, BENCH_SIDES, "BENCH_SIDES")) {
      if (script === undefined) continue;
      const kelp = await startJoinedKelp(script);
      clusters.push(kelp);
      servers.push({ ...(await prepare(kelp)), title });
    }
    return await body(servers);
  } finally {
    for (const { site } of clusters) site.remove();
  }
}

/** The targets assume release 0.3.0 as the baseline, and by default require no slowdown. */
export function withBaselineTarget({ title, targets }: Comparison): Comparison {
  return { title, targets: { Baseline: 1, ...targets } };
}

/** `freesData` says that the turn overwrites or deletes data, and so has late background work. */
export async function measureTurn<Result extends { count: number; perSecond: number }>(
  pids: readonly number[],
  { maxWaitMs, freesData }: { readonly maxWaitMs: number; readonly freesData: boolean },
  run: () => Promise<Result>,
): Promise<Result & Turn> {
  const before = totalCpuSeconds(pids);
  const result = await run();
  await settle(pids, maxWaitMs, freesData ? RECLAIM_DELAY_MS : undefined);
  return { ...result, cpuMs: (1_000 * (totalCpuSeconds(pids) - before)) / result.count };
}
