/**
 * S3 throughput of one gateway and three OSDs with three replicas.
 *
 * To compare with another S3 server, set KELP_BENCH_PEER=http://ACCESSKEY:SECRETKEY@127.0.0.1:7480
 * (keys URL-encoded). To compare CPU cost too, set KELP_BENCH_PEER_RUN to the directory of its pid
 * files.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { median, spread } from "../../cli/placement-bench/statistics.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import { Latencies } from "../load/latencies.ts";
import { cpuSeconds } from "../load/processes.ts";
import { type S3Server, startS3Cluster } from "../load/s3-cluster.ts";
import { expectStatus, S3Connection } from "../load/s3-connection.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";
import { type Comparison, compareRounds, toRatioMeasurement } from "../support/comparison.ts";

const BUCKET = "/bench";
const PAGE = 1_000;
const PREFILL_BYTES = 64 << 20;

interface Sizes {
  readonly roundCount: number;
  readonly roundMs: number;
  readonly warmUpMs: number;
  /** Initial load that lets V8 optimise the daemons' code, as on a long-running server. */
  readonly compileMs: number;
  readonly pgNum: number;
  /** Maximum number of objects written before a read, list or delete workload. */
  readonly filledCount: number;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: {
    roundCount: 3,
    roundMs: 4_000,
    warmUpMs: 6_000,
    compileMs: 25_000,
    pgNum: 32,
    filledCount: 3_000,
  },
  tiny: { roundCount: 1, roundMs: 50, warmUpMs: 0, compileMs: 0, pgNum: 2, filledCount: 100 },
};

interface Workload {
  readonly what: string;
  readonly method: "PUT" | "GET" | "LIST" | "DELETE";
  readonly size: number;
  readonly inFlight: number;
  /** Minimum throughput relative to the peer. `cpuMax` bounds CPU per request in the same way. */
  readonly rateMin: number;
  readonly cpuMax?: number;
}

const [SMALL, MEDIUM, LARGE] = [4 << 10, 64 << 10, 4 << 20];
const WORKLOADS: readonly Workload[] = [
  { what: "PUT 4 KiB", method: "PUT", size: SMALL, inFlight: 16, rateMin: 6, cpuMax: 0.15 },
  { what: "GET 4 KiB", method: "GET", size: SMALL, inFlight: 16, rateMin: 3, cpuMax: 0.3 },
  { what: "LIST 1000 keys", method: "LIST", size: SMALL, inFlight: 1, rateMin: 3 },
  { what: "DELETE 4 KiB", method: "DELETE", size: SMALL, inFlight: 16, rateMin: 6, cpuMax: 0.15 },
  { what: "PUT 64 KiB", method: "PUT", size: MEDIUM, inFlight: 16, rateMin: 2 },
  { what: "GET 64 KiB", method: "GET", size: MEDIUM, inFlight: 16, rateMin: 2 },
  { what: "PUT 4 MiB", method: "PUT", size: LARGE, inFlight: 4, rateMin: 0.4 },
  { what: "GET 4 MiB", method: "GET", size: LARGE, inFlight: 4, rateMin: 1, cpuMax: 1.3 },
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
    const measured = await measure({ steps: selectWorkloads(process.env), peer, scale, progress });
    return measured.flatMap(([step, rounds]) => {
      const compared = peer === undefined ? [] : comparisonsOf(step, rounds);
      return [
        ...measurementsOf(step, rounds),
        ...compared.map((each) => toRatioMeasurement(each, "peer")),
      ];
    });
  },
};

/** Runs every workload against Kelp and a running server, in alternating rounds. */
export async function compareWithS3Server(
  peer: S3Server,
  scale: Scale,
  progress: (step: string) => void,
): Promise<Comparison[]> {
  const measured = await measure({ steps: WORKLOADS, peer, scale, progress });
  return measured.flatMap(([step, rounds]) => comparisonsOf(step, rounds));
}

/** Per round: Kelp's result and the peer's, if any. */
type Rounds = readonly (readonly [Round, Round | undefined])[];

interface Request {
  readonly steps: readonly Workload[];
  readonly peer: S3Server | undefined;
  readonly scale: Scale;
  readonly progress: (step: string) => void;
}

async function measure({ steps, peer, scale, progress }: Request): Promise<[Workload, Rounds][]> {
  const { pgNum, warmUpMs, compileMs, roundCount, roundMs, filledCount } = SIZES[scale];
  const kelp = await startS3Cluster(3, pgNum);
  try {
    const kelpLoad = await LoadGenerator.start(kelp, filledCount);
    const [first] = steps;
    progress("warming up");
    if (first !== undefined) await kelpLoad.run(first, compileMs);
    // Connect only now: the peer may close connections that idle through the warm-up.
    const peerLoad = peer && (await LoadGenerator.start(peer, filledCount));
    const measured: [Workload, Rounds][] = [];
    for (const step of steps) {
      progress(`${step.what}, warming up`);
      await kelpLoad.run(step, warmUpMs);
      await peerLoad?.run(step, warmUpMs);
      const rounds: [Round, Round | undefined][] = [];
      for (let round = 1; round <= roundCount; round++) {
        progress(`${step.what}, round ${round} of ${roundCount}`);
        rounds.push([await kelpLoad.run(step, roundMs), await peerLoad?.run(step, roundMs)]);
      }
      measured.push([step, rounds]);
    }
    return measured;
  } finally {
    await kelp.close();
  }
}

function measurementsOf({ what }: Workload, rounds: Rounds): Measurement[] {
  const summarize = (name: string, unit: string, field: keyof Round): Measurement => {
    const values = rounds.map(([kelp]) => kelp[field]);
    return { what: name, value: median(values), unit, spread: spread(values) };
  };
  return [
    summarize(what, "/s", "perSecond"),
    summarize(`${what}, p99`, "ms", "p99Ms"),
    summarize(`${what}, CPU per request`, "ms", "cpuMs"),
  ];
}

function comparisonsOf({ what, rateMin, cpuMax }: Workload, rounds: Rounds): Comparison[] {
  const both = (field: keyof Round) =>
    rounds.map(([kelp, peer]) => [kelp[field], peer?.[field] ?? Number.NaN] as const);
  return [
    compareRounds({ what, unit: "/s", rounds: both("perSecond"), atLeast: rateMin }),
    compareRounds({
      what: `${what}, CPU per request`,
      unit: "ms",
      rounds: both("cpuMs"),
      atLeast: cpuMax && 1 / cpuMax,
    }),
  ];
}

/** Runs workloads against one server and measures its CPU use. */
class LoadGenerator {
  readonly #connections: readonly S3Connection[];
  readonly #pids: readonly number[];
  readonly #filledCount: number;
  /** Number of objects written, by object size. */
  readonly #written = new Map<number, number>();
  #deleted = 0;
  #startAfter = "";
  #next = 0;

  private constructor(
    connections: readonly S3Connection[],
    pids: readonly number[],
    filledCount: number,
  ) {
    this.#connections = connections;
    this.#pids = pids;
    this.#filledCount = filledCount;
  }

  static async start({ endpoint, pids }: S3Server, filledCount: number): Promise<LoadGenerator> {
    const count = Math.max(...WORKLOADS.map(({ inFlight }) => inFlight));
    const opening = Array.from({ length: count }, () => S3Connection.open(endpoint));
    const load = new LoadGenerator(await Promise.all(opening), pids, filledCount);
    const { status } = await assertDefined(load.#connections[0], "a connection").send(
      "PUT",
      BUCKET,
    );
    // The peer may still have the bucket from an earlier run.
    if (status !== 200 && status !== 409)
      throw new Error(`CreateBucket failed with status ${status}`);
    return load;
  }

  async run(step: Workload, durationMs: number): Promise<Round> {
    if (step.method !== "PUT") await this.#fill(step);
    const latencies = new Latencies();
    const body = randomBytes(createPrng(step.size), step.size);
    const cpuBefore = this.#cpuSeconds();
    const startMs = performance.now();
    const work = async (connection: S3Connection): Promise<void> => {
      do {
        const requestStartMs = performance.now();
        if (!(await this.#sendRequest(connection, step, body))) return;
        latencies.add(performance.now() - requestStartMs);
      } while (performance.now() < startMs + durationMs);
    };
    await Promise.all(this.#connections.slice(0, step.inFlight).map(work));
    const seconds = (performance.now() - startMs) / 1_000;
    const { count, p99Ms } = latencies.summary();
    const cpuMs = ((this.#cpuSeconds() - cpuBefore) * 1_000) / count;
    return { perSecond: count / seconds, p99Ms, cpuMs };
  }

  /** Writes enough objects to read or delete. */
  async #fill({ method, size }: Workload): Promise<void> {
    const body = randomBytes(createPrng(size), size);
    const deleted = method === "DELETE" ? this.#deleted : 0;
    const count = deleted + Math.min(this.#filledCount, Math.ceil(PREFILL_BYTES / size));
    const work = async (connection: S3Connection): Promise<void> => {
      while ((this.#written.get(size) ?? 0) < count) await this.#put(connection, body);
    };
    await Promise.all(this.#connections.map(work));
  }

  async #put(connection: S3Connection, body: Uint8Array): Promise<void> {
    const size = body.byteLength;
    const index = this.#written.get(size) ?? 0;
    this.#written.set(size, index + 1);
    expectStatus(await connection.send("PUT", objectPath(size, index), body), 200);
  }

  /** Sends one request. Returns false if no object is left to delete. */
  async #sendRequest(
    connection: S3Connection,
    { method, size }: Workload,
    body: Uint8Array,
  ): Promise<boolean> {
    const written = this.#written.get(size) ?? 0;
    if (method === "LIST") {
      await this.#list(connection);
    } else if (method === "PUT") {
      await this.#put(connection, body);
    } else if (method === "DELETE") {
      if (this.#deleted >= written) return false;
      this.#deleted += 1;
      expectStatus(await connection.send("DELETE", objectPath(size, this.#deleted - 1)), 204);
    } else {
      this.#next = (this.#next + 7) % written;
      const reply = await connection.send("GET", objectPath(size, this.#next));
      expectStatus(reply, 200);
      if (reply.length !== size) throw new Error(`expected ${size} bytes, got ${reply.length}`);
    }
    return true;
  }

  async #list(connection: S3Connection): Promise<void> {
    const from = this.#startAfter === "" ? "" : `&start-after=${this.#startAfter}`;
    const reply = await connection.send("GET", `${BUCKET}?list-type=2&max-keys=${PAGE}${from}`);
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
