/** The work that each process does for one 4 KiB PUT and GET, in Kelp and in the floor. */
import { once } from "node:events";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { pathToFileURL } from "node:url";
import { compiledPath } from "../../test/harness/kelp-script.ts";
import { COUNTERS, type Counts, PASSES } from "../budget/counters.ts";
import { type S3Server, startS3Cluster } from "../load/s3-cluster.ts";
import { startFloor } from "../s3/servers.ts";
import { WORKLOADS } from "../s3/workloads.ts";
import { LoadGenerator, type Workload, workloadName } from "../s3-load/load-generator.ts";
import { type Bench, type Measurement, type Progress, withDirectory } from "../support/bench.ts";
import { alignColumns, formatFigure } from "../support/report.ts";

const SIZES = {
  full: { warmUpMs: 12_000, passMs: 4_000, pgNum: 32, objectCount: undefined },
  tiny: { warmUpMs: 0, passMs: 200, pgNum: 2, objectCount: 8 },
};
type Sizes = (typeof SIZES)[keyof typeof SIZES];

const MEASURED: readonly Workload[] = [WORKLOADS["put-4k"], WORKLOADS["get-4k"]];
const ROLES = ["gateway", "primary", "replica"] as const;

interface Subject extends S3Server {
  readonly gatewayPid: number;
  /** The primary comes first. */
  readonly osdPids: readonly number[];
}

const SUBJECTS: Readonly<Record<string, (sizes: Sizes) => Promise<Subject>>> = {
  async Kelp({ pgNum }) {
    const cluster = await startS3Cluster(3, pgNum);
    try {
      // Make osd.0 the primary of every PG, so that each process has one role.
      for (const osd of ["1", "2"])
        await cluster.kelp("osd", "set", osd, "--primary-affinity", "0");
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  },
  async floor() {
    const floor = await startFloor();
    return { ...floor, gatewayPid: floor.pids.at(-1) as number, osdPids: floor.pids.slice(0, -1) };
  },
};

export const budgetBench: Bench = {
  name: "budget",
  about: "work per process for one 4 KiB PUT and GET, beside the floor's",
  run: (scale, progress) =>
    withDirectory("kelp-budget-", async (directory) => {
      const measurements: Measurement[] = [];
      for (const [name, start] of Object.entries(SUBJECTS)) {
        progress(`starting ${name}`);
        const subject = await withPreload(directory, () => start(SIZES[scale]));
        try {
          measurements.push(...(await measure(name, subject, directory, SIZES[scale], progress)));
        } finally {
          await subject.close();
        }
      }
      return measurements;
    }),
  format: (measurements) => MEASURED.map((each) => formatBudget(each, measurements)).join("\n"),
};

/** Processes that `start` spawns inherit the environment, and therefore load the counters. */
async function withPreload<T>(directory: string, start: () => Promise<T>): Promise<T> {
  const { NODE_OPTIONS = "" } = process.env;
  const preload = `--import=${pathToFileURL(compiledPath("bench/budget/preload.js"))}`;
  Object.assign(process.env, {
    NODE_OPTIONS: `${NODE_OPTIONS} ${preload}`,
    KELP_BUDGET_DIR: directory,
  });
  return await start().finally(() => Object.assign(process.env, { NODE_OPTIONS }));
}

async function measure(
  name: string,
  { endpoint, gatewayPid, osdPids }: Subject,
  directory: string,
  { warmUpMs, passMs, objectCount }: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const load = new LoadGenerator(endpoint, { objectCount });
  await load.createBucket();
  const pids = { gateway: [gatewayPid], primary: osdPids.slice(0, 1), replica: osdPids.slice(1) };
  const processes = ROLES.flatMap((role) => pids[role].map((pid) => ({ role, pid })));
  const values = new Map<string, number>();
  for (const pass of Object.keys(PASSES)) {
    for (const workload of MEASURED) {
      progress(`${name}, ${workloadName(workload)}: counting ${pass}`);
      await load.prepare(workload, 0);
      if (pass === "resources")
        await load.run(workload, workload.operation === "put" ? warmUpMs : warmUpMs / 3);
      const counting = await Promise.all(
        processes.map(async ({ role, pid }) => ({
          role,
          stop: await startPass(`${directory}/${pid}`, pass),
        })),
      );
      const { count } = await load.run(workload, pass === "calls" ? passMs / 4 : passMs);
      const stopped = counting.map(async ({ role, stop }) => ({ role, counts: await stop() }));
      for (const { role, counts } of await Promise.all(stopped)) {
        for (const [counter, total] of Object.entries(counts)) {
          const what = labelOf(workload, name, role, counter);
          values.set(what, (values.get(what) ?? 0) + total / count / pids[role].length);
        }
      }
    }
  }
  const labels = MEASURED.flatMap((workload) =>
    ROLES.flatMap((role) => COUNTERS.map((counter) => labelOf(workload, name, role, counter))),
  );
  return labels.map((what) => ({ what, value: values.get(what) ?? 0, unit: "/request" }));
}

/** Starts a pass in one process, and returns a function that stops it. */
async function startPass(path: string, pass: string): Promise<() => Promise<Counts>> {
  const socket = connect(path);
  socket.write(pass);
  await once(socket, "readable");
  socket.read();
  return async () => JSON.parse(await text(socket.end()));
}

function labelOf(workload: Workload, subject: string, role: string, counter: string): string {
  return [workloadName(workload), subject, role, counter.trim()].join(", ");
}

function formatBudget(workload: Workload, measurements: readonly Measurement[]): string {
  const values = new Map(measurements.map(({ what, value }) => [what, value]));
  const cells = ROLES.flatMap((role) =>
    Object.keys(SUBJECTS).map((subject) => ({ role, subject })),
  );
  const columns = cells.map(({ role, subject }) => ({
    title: subject === "Kelp" ? role : subject,
    minWidth: 7,
    align: "right" as const,
  }));
  const rows = COUNTERS.map((counter) => [
    counter,
    ...cells.map(({ role, subject }) => {
      const value = values.get(labelOf(workload, subject, role, counter)) ?? 0;
      return value < 1 ? String(Number(value.toFixed(2))) : formatFigure(value);
    }),
  ]);
  return `${alignColumns([{ title: workloadName(workload) }, ...columns], rows)}\n`;
}
