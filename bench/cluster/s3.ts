/**
 * S3 throughput of one gateway and three OSDs with three replicas.
 *
 * To compare with another S3 server, set KELP_BENCH_PEER=http://ACCESSKEY:SECRETKEY@127.0.0.1:7480
 * (keys URL-encoded). To compare CPU cost too, set KELP_BENCH_PEER_RUN to the directory of its pid
 * files.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { assertDefined } from "../../cluster/base/assert.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import { Latencies } from "../load/latencies.ts";
import { cpuSeconds } from "../load/processes.ts";
import { type S3Server, startS3Cluster } from "../load/s3-cluster.ts";
import { expectStatus, S3Connection } from "../load/s3-connection.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  summarize,
} from "../support/bench.ts";
import { type Comparison, compareRounds, toRatioMeasurement } from "../support/comparison.ts";

const BUCKET = "/bench";
const KEYS_PER_PAGE = 1_000;
const PREFILL_BYTES = 64 << 20;

const SIZES = {
  full: {
    roundCount: 3,
    roundMs: 4_000,
    warmUpMs: 6_000,
    // Initial load that lets V8 optimise the daemons' code, as on a long-running server.
    jitWarmUpMs: 25_000,
    pgNum: 32,
    // Maximum number of objects written before a read, list or delete workload.
    prefillCount: 3_000,
  },
  tiny: { roundCount: 1, roundMs: 50, warmUpMs: 0, jitWarmUpMs: 0, pgNum: 2, prefillCount: 100 },
};

interface Workload {
  readonly what: string;
  readonly method: "PUT" | "GET" | "LIST" | "DELETE";
  readonly size: number;
  readonly inFlight: number;
  /** Targets for throughput and CPU per request, relative to the peer. */
  readonly minRatio: number;
  readonly maxCpu?: number;
}

const [SMALL, MEDIUM, LARGE] = [4 << 10, 64 << 10, 4 << 20];
const WORKLOADS: readonly Workload[] = [
  { what: "PUT 4 KiB", method: "PUT", size: SMALL, inFlight: 16, minRatio: 6, maxCpu: 0.15 },
  { what: "GET 4 KiB", method: "GET", size: SMALL, inFlight: 16, minRatio: 3, maxCpu: 0.3 },
  { what: "LIST 1000 keys", method: "LIST", size: SMALL, inFlight: 1, minRatio: 3 },
  { what: "DELETE 4 KiB", method: "DELETE", size: SMALL, inFlight: 16, minRatio: 6, maxCpu: 0.15 },
  { what: "PUT 64 KiB", method: "PUT", size: MEDIUM, inFlight: 16, minRatio: 2 },
  { what: "GET 64 KiB", method: "GET", size: MEDIUM, inFlight: 16, minRatio: 2 },
  { what: "PUT 4 MiB", method: "PUT", size: LARGE, inFlight: 4, minRatio: 0.4 },
  { what: "GET 4 MiB", method: "GET", size: LARGE, inFlight: 4, minRatio: 1, maxCpu: 1.3 },
];

interface Round {
  readonly perSecond: number;
  readonly p99Ms: number;
  readonly cpuMs: number;
}

export const s3Bench: Bench = {
  name: "s3",
  about: "S3 throughput with three OSDs, optionally compared with another server",
  async run(scale, progress) {
    const peer = parsePeer(process.env);
    const measured = await measure({
      workloads: selectWorkloads(process.env),
      peer,
      scale,
      progress,
    });
    return measured.flatMap(([workload, rounds]) => {
      const compared = peer === undefined ? [] : comparisonsOf(workload, rounds);
      return [
        ...measurementsOf(workload, rounds),
        ...compared.map((each) => toRatioMeasurement(each, "peer")),
      ];
    });
  },
};

/** Runs every workload against Kelp and a running server, in alternating rounds. */
export async function compareWithS3Server(
  peer: S3Server,
  scale: Scale,
  progress: Progress,
): Promise<Comparison[]> {
  const measured = await measure({ workloads: WORKLOADS, peer, scale, progress });
  return measured.flatMap(([workload, rounds]) => comparisonsOf(workload, rounds));
}

/** Per round: Kelp's result and the peer's, if any. */
type Rounds = readonly (readonly [Round, Round | undefined])[];

interface Request {
  readonly workloads: readonly Workload[];
  readonly peer: S3Server | undefined;
  readonly scale: Scale;
  readonly progress: Progress;
}

async function measure({
  workloads,
  peer,
  scale,
  progress,
}: Request): Promise<[Workload, Rounds][]> {
  const { pgNum, warmUpMs, jitWarmUpMs, roundCount, roundMs, prefillCount } = SIZES[scale];
  const kelp = await startS3Cluster(3, pgNum);
  try {
    const kelpLoad = await LoadGenerator.start(kelp, prefillCount);
    const [first] = workloads;
    progress("warming up");
    if (first !== undefined) await kelpLoad.run(first, jitWarmUpMs);
    // Connect only now: the peer may close connections that idle through the warm-up.
    const peerLoad = peer && (await LoadGenerator.start(peer, prefillCount));
    const measured: [Workload, Rounds][] = [];
    for (const workload of workloads) {
      progress(`${workload.what}, warming up`);
      await kelpLoad.run(workload, warmUpMs);
      await peerLoad?.run(workload, warmUpMs);
      const rounds: [Round, Round | undefined][] = [];
      for (let round = 1; round <= roundCount; round++) {
        progress(`${workload.what}, round ${round} of ${roundCount}`);
        rounds.push([
          await kelpLoad.run(workload, roundMs),
          await peerLoad?.run(workload, roundMs),
        ]);
      }
      measured.push([workload, rounds]);
    }
    return measured;
  } finally {
    await kelp.close();
  }
}

function measurementsOf({ what }: Workload, rounds: Rounds): Measurement[] {
  const summarizeField = (field: keyof Round) => summarize(rounds.map(([kelp]) => kelp[field]));
  return [
    { what, ...summarizeField("perSecond"), unit: "/s" },
    { what: `${what}, p99`, ...summarizeField("p99Ms"), unit: "ms" },
    { what: `${what}, CPU per request`, ...summarizeField("cpuMs"), unit: "ms" },
  ];
}

function comparisonsOf({ what, minRatio, maxCpu }: Workload, rounds: Rounds): Comparison[] {
  const both = (field: keyof Round) =>
    rounds.map(([kelp, peer]) => [kelp[field], peer?.[field] ?? Number.NaN] as const);
  return [
    compareRounds({ what, unit: "/s", rounds: both("perSecond"), atLeast: minRatio }),
    compareRounds({
      what: `${what}, CPU per request`,
      unit: "ms",
      rounds: both("cpuMs"),
      atLeast: maxCpu && 1 / maxCpu,
    }),
  ];
}

/** Runs workloads against one server and measures its CPU use. */
class LoadGenerator {
  readonly #connections: readonly S3Connection[];
  readonly #pids: readonly number[];
  readonly #prefillCount: number;
  /** Number of objects written, by object size. */
  readonly #writtenCounts = new Map<number, number>();
  #deletedCount = 0;
  #startAfter = "";
  #next = 0;

  private constructor(
    connections: readonly S3Connection[],
    pids: readonly number[],
    prefillCount: number,
  ) {
    this.#connections = connections;
    this.#pids = pids;
    this.#prefillCount = prefillCount;
  }

  static async start({ endpoint, pids }: S3Server, prefillCount: number): Promise<LoadGenerator> {
    const count = Math.max(...WORKLOADS.map(({ inFlight }) => inFlight));
    const connections = await S3Connection.openMany(endpoint, count);
    const { status } = await connections[0].send("PUT", BUCKET);
    // The peer may still have the bucket from an earlier run.
    if (status !== 200 && status !== 409)
      throw new Error(`CreateBucket failed with status ${status}`);
    return new LoadGenerator(connections, pids, prefillCount);
  }

  async run(workload: Workload, durationMs: number): Promise<Round> {
    if (workload.method !== "PUT") await this.#fill(workload);
    const latencies = new Latencies();
    const body = randomBytes(createPrng(workload.size), workload.size);
    const cpuBefore = this.#cpuSeconds();
    const startMs = performance.now();
    const work = async (connection: S3Connection): Promise<void> => {
      do {
        const requestStartMs = performance.now();
        if (!(await this.#sendRequest(connection, workload, body))) return;
        latencies.add(performance.now() - requestStartMs);
      } while (performance.now() < startMs + durationMs);
    };
    await Promise.all(this.#connections.slice(0, workload.inFlight).map(work));
    const seconds = (performance.now() - startMs) / 1_000;
    const { count, p99Ms } = latencies.summary();
    const cpuMs = ((this.#cpuSeconds() - cpuBefore) * 1_000) / count;
    return { perSecond: count / seconds, p99Ms, cpuMs };
  }

  /** Writes enough objects to read or delete. */
  async #fill({ method, size }: Workload): Promise<void> {
    const body = randomBytes(createPrng(size), size);
    const deletedCount = method === "DELETE" ? this.#deletedCount : 0;
    const count = deletedCount + Math.min(this.#prefillCount, Math.ceil(PREFILL_BYTES / size));
    const work = async (connection: S3Connection): Promise<void> => {
      while ((this.#writtenCounts.get(size) ?? 0) < count) await this.#put(connection, body);
    };
    await Promise.all(this.#connections.map(work));
  }

  async #put(connection: S3Connection, body: Uint8Array): Promise<void> {
    const size = body.byteLength;
    const index = this.#writtenCounts.get(size) ?? 0;
    this.#writtenCounts.set(size, index + 1);
    expectStatus(await connection.send("PUT", objectPath(size, index), body), 200);
  }

  /** Sends one request. Returns false if no object is left to delete. */
  async #sendRequest(
    connection: S3Connection,
    { method, size }: Workload,
    body: Uint8Array,
  ): Promise<boolean> {
    const writtenCount = this.#writtenCounts.get(size) ?? 0;
    if (method === "LIST") {
      await this.#list(connection);
    } else if (method === "PUT") {
      await this.#put(connection, body);
    } else if (method === "DELETE") {
      if (this.#deletedCount >= writtenCount) return false;
      this.#deletedCount += 1;
      expectStatus(await connection.send("DELETE", objectPath(size, this.#deletedCount - 1)), 204);
    } else {
      this.#next = (this.#next + 7) % writtenCount;
      const reply = await connection.send("GET", objectPath(size, this.#next));
      expectStatus(reply, 200);
      if (reply.length !== size) throw new Error(`expected ${size} bytes, got ${reply.length}`);
    }
    return true;
  }

  async #list(connection: S3Connection): Promise<void> {
    const from = this.#startAfter === "" ? "" : `&start-after=${this.#startAfter}`;
    const reply = await connection.send(
      "GET",
      `${BUCKET}?list-type=2&max-keys=${KEYS_PER_PAGE}${from}`,
    );
    expectStatus(reply, 200);
    const { text = "" } = reply;
    const keys = text.match(/<Key>[^<]*/g) ?? [];
    const isLast = text.includes("<IsTruncated>false");
    this.#startAfter = isLast ? "" : encodeURIComponent(keys.at(-1)?.slice("<Key>".length) ?? "");
  }

  #cpuSeconds(): number {
    return this.#pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  }
}

function selectWorkloads({ BENCH_PARTS: parts }: NodeJS.ProcessEnv): readonly Workload[] {
  return parts === undefined
    ? WORKLOADS
    : WORKLOADS.filter(({ what }) => parts.split(",").includes(what));
}

function objectPath(size: number, index: number): string {
  return `${BUCKET}/${size}-${String(index).padStart(8, "0")}`;
}

function parsePeer(environment: NodeJS.ProcessEnv): S3Server | undefined {
  const { KELP_BENCH_PEER: text, KELP_BENCH_PEER_RUN: run } = environment;
  if (text === undefined) return undefined;
  const { hostname: host, port, username, password } = new URL(text);
  const [accessKey, secretKey] = [decodeURIComponent(username), decodeURIComponent(password)];
  const files = run === undefined ? [] : readdirSync(run).filter((name) => name.endsWith(".pid"));
  const pids = files.map((name) =>
    Number(readFileSync(join(assertDefined(run, "a folder"), name))),
  );
  return { endpoint: { host, port: Number(port), accessKey, secretKey }, pids };
}
