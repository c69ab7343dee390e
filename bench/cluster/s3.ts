/**
 * A gateway before three OSDs, each object on all of them. KELP_BENCH_PEER names another S3 server, which is then measured by turns with
 * it: "http://ACCESSKEY:SECRETKEY@127.0.0.1:7480", the keys as a URL spells them. KELP_BENCH_PEER_RUN is the folder of its processes'
 * *.pid files, for what both cost.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { median, spread } from "../../cli/placement-bench/statistics.ts";
import { present } from "../../cluster/base/assert.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import { Latencies } from "../load/latencies.ts";
import { cpuSeconds } from "../load/processes.ts";
import { type S3Server, startS3Cluster } from "../load/s3-cluster.ts";
import { expectStatus, S3Connection } from "../load/s3-connection.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";
import { type Comparison, compareTurns, timesOf } from "../support/comparison.ts";

const BUCKET = "/bench";
const PAGE = 1_000;
const FILLED_BYTES = 64 << 20;

interface Sizes {
  readonly turnCount: number;
  readonly turnMs: number;
  readonly warmUpMs: number;
  /** Until our daemons' code is compiled, which begins when they do: a server that has served for a day has that behind it. */
  readonly compileMs: number;
  readonly pgNum: number;
  /** Objects, unless they are large, before any is read or deleted. */
  readonly filledCount: number;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: {
    turnCount: 3,
    turnMs: 4_000,
    warmUpMs: 6_000,
    compileMs: 25_000,
    pgNum: 32,
    filledCount: 3_000,
  },
  tiny: { turnCount: 1, turnMs: 50, warmUpMs: 0, compileMs: 0, pgNum: 2, filledCount: 100 },
};

interface Step {
  readonly what: string;
  readonly method: "PUT" | "GET" | "LIST" | "DELETE";
  readonly size: number;
  readonly inFlight: number;
  /** To the peer's rate, and to its CPU per operation. */
  readonly rateMin: number;
  readonly cpuMax?: number;
}

const [SMALL, MIDDLE, LARGE] = [4 << 10, 64 << 10, 4 << 20];
const STEPS: readonly Step[] = [
  { what: "PUT 4 KiB", method: "PUT", size: SMALL, inFlight: 16, rateMin: 6, cpuMax: 0.15 },
  { what: "GET 4 KiB", method: "GET", size: SMALL, inFlight: 16, rateMin: 3, cpuMax: 0.3 },
  { what: "LIST 1000 keys", method: "LIST", size: SMALL, inFlight: 1, rateMin: 3 },
  { what: "DELETE 4 KiB", method: "DELETE", size: SMALL, inFlight: 16, rateMin: 6, cpuMax: 0.15 },
  { what: "PUT 64 KiB", method: "PUT", size: MIDDLE, inFlight: 16, rateMin: 2 },
  { what: "GET 64 KiB", method: "GET", size: MIDDLE, inFlight: 16, rateMin: 2 },
  { what: "PUT 4 MiB", method: "PUT", size: LARGE, inFlight: 4, rateMin: 0.4 },
  { what: "GET 4 MiB", method: "GET", size: LARGE, inFlight: 4, rateMin: 1, cpuMax: 1.3 },
];

interface Turn {
  readonly perSecond: number;
  readonly p99Ms: number;
  readonly cpuMs: number;
}

export const s3Bench: Bench = {
  name: "s3",
  about: "a gateway before three OSDs, beside another S3 server if there is one",
  async run(scale, progress) {
    const peer = peerOf(process.env);
    const measured = await measure({ steps: stepsOf(process.env), peer, scale, progress });
    return measured.flatMap(([step, turns]) => {
      const compared = peer === undefined ? [] : comparisonsOf(step, turns);
      return [...measurementsOf(step, turns), ...compared.map((each) => timesOf(each, "peer"))];
    });
  },
};

/** All steps, by turns with a server that runs. */
export async function compareWithS3Server(
  peer: S3Server,
  scale: Scale,
  progress: (step: string) => void,
): Promise<Comparison[]> {
  const measured = await measure({ steps: STEPS, peer, scale, progress });
  return measured.flatMap(([step, turns]) => comparisonsOf(step, turns));
}

/** Of the gateway, and of the peer if there is one. */
type Turns = readonly (readonly [Turn, Turn | undefined])[];

interface Request {
  readonly steps: readonly Step[];
  readonly peer: S3Server | undefined;
  readonly scale: Scale;
  readonly progress: (step: string) => void;
}

async function measure({ steps, peer, scale, progress }: Request): Promise<[Step, Turns][]> {
  const { pgNum, warmUpMs, compileMs, turnCount, turnMs, filledCount } = SIZES[scale];
  const kelp = await startS3Cluster(3, pgNum);
  try {
    const ours = await Load.start(kelp, filledCount);
    const [first] = steps;
    progress("warms up");
    if (first !== undefined) await ours.run(first, compileMs);
    // Not before: a server may close connections on which nothing comes for so long.
    const theirs = peer && (await Load.start(peer, filledCount));
    const measured: [Step, Turns][] = [];
    for (const step of steps) {
      progress(`${step.what}, warms up`);
      await ours.run(step, warmUpMs);
      await theirs?.run(step, warmUpMs);
      const turns: [Turn, Turn | undefined][] = [];
      for (let turn = 1; turn <= turnCount; turn++) {
        progress(`${step.what}, turn ${turn} of ${turnCount}`);
        turns.push([await ours.run(step, turnMs), await theirs?.run(step, turnMs)]);
      }
      measured.push([step, turns]);
    }
    return measured;
  } finally {
    await kelp.close();
  }
}

function measurementsOf({ what }: Step, turns: Turns): Measurement[] {
  const own = (name: string, unit: string, field: keyof Turn): Measurement => {
    const values = turns.map(([kelp]) => kelp[field]);
    return { what: name, value: median(values), unit, spread: spread(values) };
  };
  return [
    own(what, "/s", "perSecond"),
    own(`${what}, p99`, "ms", "p99Ms"),
    own(`${what}, CPU each`, "ms", "cpuMs"),
  ];
}

function comparisonsOf({ what, rateMin, cpuMax }: Step, turns: Turns): Comparison[] {
  const both = (field: keyof Turn) =>
    turns.map(([kelp, peer]) => [kelp[field], peer?.[field] ?? Number.NaN] as const);
  return [
    compareTurns({ what, unit: "/s", turns: both("perSecond"), atLeast: rateMin }),
    compareTurns({
      what: `${what}, CPU each`,
      unit: "ms",
      turns: both("cpuMs"),
      atLeast: cpuMax && 1 / cpuMax,
    }),
  ];
}

/** Requests of one kind after the other to a server, and what they cost it. */
class Load {
  readonly #connections: readonly S3Connection[];
  readonly #pids: readonly number[];
  readonly #filledCount: number;
  /** By size: how many objects there are to be read. */
  readonly #written = new Map<number, number>();
  #deleted = 0;
  #page = "";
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

  static async start({ place, pids }: S3Server, filledCount: number): Promise<Load> {
    const count = Math.max(...STEPS.map(({ inFlight }) => inFlight));
    const opening = Array.from({ length: count }, () => S3Connection.open(place));
    const load = new Load(await Promise.all(opening), pids, filledCount);
    const { status } = await present(load.#connections[0], "a connection").send("PUT", BUCKET);
    // A peer may have it of the run before.
    if (status !== 200 && status !== 409) throw new Error(`no bucket can be made: ${status}`);
    return load;
  }

  async run(step: Step, durationMs: number): Promise<Turn> {
    if (step.method !== "PUT") await this.#fill(step);
    const latencies = new Latencies();
    const body = randomBytes(createPrng(step.size), step.size);
    const cpuBefore = this.#cpuSeconds();
    const startMs = performance.now();
    const work = async (connection: S3Connection): Promise<void> => {
      do {
        const beganMs = performance.now();
        if (!(await this.#ask(connection, step, body))) return;
        latencies.add(performance.now() - beganMs);
      } while (performance.now() < startMs + durationMs);
    };
    await Promise.all(this.#connections.slice(0, step.inFlight).map(work));
    const seconds = (performance.now() - startMs) / 1_000;
    const { count, p99Ms } = latencies.summary();
    const cpuMs = ((this.#cpuSeconds() - cpuBefore) * 1_000) / count;
    return { perSecond: count / seconds, p99Ms, cpuMs };
  }

  /** Until there is enough to read, or to delete. */
  async #fill({ method, size }: Step): Promise<void> {
    const body = randomBytes(createPrng(size), size);
    const deleted = method === "DELETE" ? this.#deleted : 0;
    const count = deleted + Math.min(this.#filledCount, Math.ceil(FILLED_BYTES / size));
    const work = async (connection: S3Connection): Promise<void> => {
      while ((this.#written.get(size) ?? 0) < count) await this.#put(connection, body);
    };
    await Promise.all(this.#connections.map(work));
  }

  async #put(connection: S3Connection, body: Uint8Array): Promise<void> {
    const size = body.byteLength;
    const index = this.#written.get(size) ?? 0;
    this.#written.set(size, index + 1);
    expectStatus(await connection.send("PUT", nameOf(size, index), body), 200);
  }

  /** False if nothing is left to be asked for. */
  async #ask(connection: S3Connection, { method, size }: Step, body: Uint8Array): Promise<boolean> {
    const written = this.#written.get(size) ?? 0;
    if (method === "LIST") {
      await this.#list(connection);
    } else if (method === "PUT") {
      await this.#put(connection, body);
    } else if (method === "DELETE") {
      if (this.#deleted >= written) return false;
      this.#deleted += 1;
      expectStatus(await connection.send("DELETE", nameOf(size, this.#deleted - 1)), 204);
    } else {
      this.#next = (this.#next + 7) % written;
      const reply = await connection.send("GET", nameOf(size, this.#next));
      expectStatus(reply, 200);
      if (reply.length !== size) throw new Error(`an object of ${size} bytes has ${reply.length}`);
    }
    return true;
  }

  async #list(connection: S3Connection): Promise<void> {
    const from = this.#page === "" ? "" : `&start-after=${this.#page}`;
    const reply = await connection.send("GET", `${BUCKET}?list-type=2&max-keys=${PAGE}${from}`);
    expectStatus(reply, 200);
    const { text = "" } = reply;
    const keys = text.match(/<Key>[^<]*/g) ?? [];
    const isLast = text.includes("<IsTruncated>false");
    this.#page = isLast ? "" : encodeURIComponent(keys.at(-1)?.slice("<Key>".length) ?? "");
  }

  #cpuSeconds(): number {
    return this.#pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  }
}

function stepsOf({ BENCH_PARTS: parts }: NodeJS.ProcessEnv): readonly Step[] {
  return parts === undefined ? STEPS : STEPS.filter(({ what }) => parts.split(",").includes(what));
}

function nameOf(size: number, index: number): string {
  return `${BUCKET}/${size}-${String(index).padStart(8, "0")}`;
}

function peerOf(environment: NodeJS.ProcessEnv): S3Server | undefined {
  const { KELP_BENCH_PEER: text, KELP_BENCH_PEER_RUN: run } = environment;
  if (text === undefined) return undefined;
  const { hostname: host, port, username, password } = new URL(text);
  const [accessKey, secretKey] = [decodeURIComponent(username), decodeURIComponent(password)];
  const files = run === undefined ? [] : readdirSync(run).filter((name) => name.endsWith(".pid"));
  const pids = files.map((name) => Number(readFileSync(join(present(run, "a folder"), name))));
  return { place: { host, port: Number(port), accessKey, secretKey }, pids };
}
