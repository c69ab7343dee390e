/**
 * Start times of the servers for tests: `kelp up --single`, `kelp test`, `startCluster` and MinIO.
 * Every start is a new process with empty storage, and the servers take turns.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { startCluster } from "../../agent/testing/index.ts";
import { Daemon } from "../../test/harness/cluster/daemon.ts";
import { freePorts } from "../../test/harness/free-ports.ts";
import { cpuSeconds } from "../load/processes.ts";
import { median } from "../placement/statistics.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";
import {
  elapsedMs,
  type Measurement,
  type Progress,
  summarize,
  withDirectory,
} from "../support/bench.ts";

const HOST = "127.0.0.1";
const KEY = { accessKey: "minio", secretKey: "minio123" };
const BUCKETS = ["photos", "logs"];
const ENV = {
  KELP_ACCESS_KEY: KEY.accessKey,
  KELP_SECRET_KEY: KEY.secretKey,
  KELP_BUCKETS: BUCKETS.join(),
  MINIO_ROOT_USER: KEY.accessKey,
  MINIO_ROOT_PASSWORD: KEY.secretKey,
  MINIO_UPDATE: "off",
  MINIO_BROWSER: "off",
};
const PROBES = ["live", "ready", "cluster"];
const POLL_MS = 10;
const START_TIMEOUT_MS = 60_000;

interface Start {
  readonly seconds: number;
  readonly cpu: number;
  /** Whether the buckets were unusable when the first probe passed. */
  readonly wasEarly?: boolean;
}

interface Server {
  readonly name: string;
  readonly start: (probe: string) => Promise<Start>;
  readonly starts: Start[];
}

export const hasMinio = (): boolean => spawnSync("minio", ["--version"]).status === 0;

/** `own` and `baseline` are the roots of built checkouts. */
export async function measureTestServers(
  own: string,
  baseline: string | undefined,
  count: number,
  progress: Progress,
): Promise<Measurement[]> {
  const servers: Server[] = [];
  const add = (name: string, start: Server["start"]) => servers.push({ name, start, starts: [] });
  add("up --single", (probe) => startSingle(own, probe));
  if (baseline) add("baseline's up --single", (probe) => startSingle(baseline, probe));
  add("test", (probe) => startTest(own, probe));
  add("import and startCluster()", () => startLibrary(own));
  if (baseline) add("baseline's import and startCluster()", () => startLibrary(baseline));
  if (hasMinio()) add("MinIO", startMinio);
  for (let round = 0; round < count; round++) {
    progress(`start ${round + 1} of ${count}`);
    for (const { start, starts } of servers)
      starts.push(await start(`/minio/health/${PROBES[round % PROBES.length]}`));
  }
  return [...servers.flatMap(report), ...(await measureReset(count)), await measureRerun(own)];
}

function report({ name, starts }: Server, index: number): Measurement[] {
  const times = [
    { what: `${name}: start`, unit: "s", ...summarize(starts.map(({ seconds }) => seconds)) },
    { what: `${name}: CPU`, unit: "s", ...summarize(starts.map(({ cpu }) => cpu)) },
  ];
  if (starts[0]?.wasEarly === undefined) return times;
  const value = starts.filter(({ wasEarly }) => wasEarly).length;
  const target = index === 0 && { atMost: 0 };
  return [...times, { what: `${name}: probe passed early`, unit: "events", value, ...target }];
}

function startSingle(root: string, probe: string): Promise<Start> {
  const up = [process.execPath, join(root, "dist/cli/main.js"), "up", "--single"];
  return startServer((dir, port) => [...up, "--dir", dir, "--port", `${port}`], probe, "GET");
}

function startTest(root: string, probe: string): Promise<Start> {
  const test = [process.execPath, join(root, "dist/cli/main.js"), "test"];
  return startServer((_, port) => [...test, "--port", `${port}`], probe, "GET");
}

/** Measures the time from the end of one run of an exploration to the start of the next. */
function measureRerun(root: string): Promise<Measurement> {
  const script = `import { appendFileSync } from "node:fs";
    const put = (key) => fetch(process.env.AWS_ENDPOINT_URL + "/photos/" + key, { method: "PUT" });
    for (const key of [1, 2, 3, 4, 5]) await put(key).catch(() => {});
    appendFileSync("times", performance.timeOrigin + " " + Date.now() + "\\n");`;
  return withDirectory("kelp-bench-", async (cwd) => {
    const explore = ["test", "--bucket", "photos:public", "--explore"];
    const command = [process.execPath, "--input-type=module", "--eval", script];
    const kelp = join(root, "dist/cli/main.js");
    execFileSync(process.execPath, [kelp, ...explore, "--", ...command], { cwd, stdio: "pipe" });
    const lines = (await readFile(join(cwd, "times"), "utf8")).trim().split("\n");
    const runs = lines.map((line) => line.split(" ").map(Number) as [number, number]);
    const gaps = runs.slice(1).map(([startMs], index) => startMs - (runs[index]?.[1] ?? 0));
    return { what: "test --explore: between runs", unit: "ms", ...summarize(gaps), atMost: 300 };
  });
}

/** MinIO has no initial buckets, so its start includes their creation by the client. */
function startMinio(probe: string): Promise<Start> {
  const command = (dir: string, port: number) => [
    ...["minio", "server", join(dir, "data")],
    ...["--certs-dir", join(dir, "certs"), "--address", `${HOST}:${port}`],
  ];
  return startServer(command, probe, "PUT");
}

/** Measures until the probe has passed and `method` has succeeded on every bucket. */
function startServer(
  command: (directory: string, port: number) => string[],
  probe: string,
  method: "GET" | "PUT",
): Promise<Start> {
  return withDirectory("kelp-bench-", async (directory) => {
    const [port = 0] = await freePorts(1);
    const connection = new S3Connection({ host: HOST, port, ...KEY });
    const startMs = performance.now();
    const daemon = new Daemon(command(directory, port), { env: ENV });
    /** Resolves with the number of failed attempts. */
    const retry = async (send: () => Promise<{ status: number }>): Promise<number> => {
      for (let failures = 0; ; failures++, await delay(POLL_MS)) {
        if ((await send().catch(() => undefined))?.status === 200) return failures;
        if (!daemon.isRunning || performance.now() - startMs > START_TIMEOUT_MS)
          throw new Error(`the server did not start: ${daemon.outputTail}`);
      }
    };
    try {
      await retry(() => fetch(`http://${HOST}:${port}${probe}`));
      let failures = 0;
      for (const name of BUCKETS)
        failures += await retry(() => connection.send(method, `/${name}`));
      const seconds = (performance.now() - startMs) / 1_000;
      return { seconds, cpu: cpuSeconds(daemon.pid), wasEarly: failures > 0 };
    } finally {
      connection.close();
      await daemon.kill();
    }
  });
}

async function startLibrary(root: string): Promise<Start> {
  const script = `
    const { startCluster } = await import(${JSON.stringify(join(root, "dist/agent/testing/index.js"))});
    const cluster = await startCluster();
    const { user, system } = process.cpuUsage();
    console.log(JSON.stringify({ seconds: process.uptime(), cpu: (user + system) / 1e6 }));
    await cluster.stop();`;
  const child = new Daemon([process.execPath, "--input-type=module", "--eval", script]);
  const line = await child.waitForLine(/^\{/);
  await child.waitForExit();
  return JSON.parse(line);
}

/** Compares `reset()` with a new cluster in a process that has already loaded the library. */
async function measureReset(count: number): Promise<Measurement[]> {
  const starts: number[] = [];
  const resets: number[] = [];
  for (let round = 0; round < count; round++) {
    const startMs = performance.now();
    const cluster = await startCluster({ buckets: ["photos"], ...KEY });
    starts.push(performance.now() - startMs);
    const port = Number(new URL(cluster.endpoint).port);
    const connection = new S3Connection({ host: HOST, port, ...KEY });
    try {
      for (let key = 0; key < 100; key++)
        expectStatus(await connection.send("PUT", `/photos/${key}`, new Uint8Array(4_096)), 200);
      resets.push(await elapsedMs(cluster.reset));
    } finally {
      await cluster.stop();
    }
  }
  const value = median(resets) / median(starts);
  return [
    { what: "startCluster() with a bucket, warm", unit: "ms", ...summarize(starts), atMost: 2_000 },
    { what: "reset() after 100 objects", unit: "ms", ...summarize(resets) },
    { what: "reset() / startCluster()", unit: "x", value, atMost: 0.2 },
  ];
}
