/**
 * Runs pgbench on the volumes of two clusters in turns, and takes a snapshot of one of them during
 * each of its turns. Clones of some snapshots must then recover to a consistent database.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { setTimeout as delay } from "node:timers/promises";
import { assertDefined } from "../../cluster/base/assert.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import {
  type ImageCluster,
  listDataObjects,
  MIB,
  takeNamedSnapshot,
} from "../../test/harness/image.ts";
import { startKelp } from "../load/ceph-comparison.ts";
import { findBaselineScript, withLocalKelp } from "../load/local-kelp.ts";
import { orderTurns, ratioOf, settle } from "../load/turns.ts";
import { type Bench, elapsedMs, type Measurement, summarize } from "../support/bench.ts";
import { debianVersion } from "../support/debian.ts";
import { Postgres } from "./postgres.ts";
import { type MeteredCluster, meterCluster } from "./space.ts";

export const NEEDS_DEVICES = "run as root, with /dev/fuse and loop devices";
const PACKAGES = ["postgresql-15", "libnbd-bin", "e2fsprogs"];
const CLIENTS = 8;
const COUNT_TRANSACTIONS = "SELECT count(*) FROM pgbench_history";
/** Each transaction adds the same amount to all four. */
const BALANCES = {
  accounts: "abalance",
  tellers: "tbalance",
  branches: "bbalance",
  history: "delta",
};

const { BENCH_SCALE = 5, BENCH_SECONDS = 2, BENCH_SIDES } = process.env;
const SIZES = {
  full: {
    scale: Number(BENCH_SCALE),
    turnMs: 1_000 * Number(BENCH_SECONDS),
    snapshots: 20,
    clones: 5,
    maxWaitMs: 30_000,
  },
  tiny: { scale: 1, turnMs: 0, snapshots: 1, clones: 1, maxWaitMs: 0 },
};
type Sizes = typeof SIZES.full;

interface Side extends MeteredCluster {
  readonly server: Postgres;
  /** Transactions per second in each turn. */
  readonly rates: number[];
}

export const pgbenchBench: Bench = {
  name: "pgbench",
  about: "PostgreSQL on a volume with and without snapshots, and recovery of their clones",
  unavailable() {
    if (spawnSync("sh", ["-c", ': </dev/fuse <"$(losetup --find)"']).status !== 0)
      return NEEDS_DEVICES;
    return PACKAGES.every(debianVersion) ? undefined : `apt-get install ${PACKAGES.join(" ")}`;
  },
  run(scale, progress) {
    const sizes = SIZES[scale];
    const compare = async (subject: Side, control: Side): Promise<Measurement[]> => {
      const sides = [subject, control];
      for (const side of sides) await runTurn(side, sizes);
      const [start, controlStart] = await Promise.all([
        measureBytes(subject),
        measureBytes(control),
      ]);
      const committed: number[] = [];
      for (let round = 1; round <= sizes.snapshots; round++) {
        progress(`round ${round} of ${sizes.snapshots}`);
        const takeSnapshot = async () => {
          committed[round] = await subject.server.queryNumber(COUNT_TRANSACTIONS);
          await takeNamedSnapshot(subject, "volume", "database", `${round}`);
        };
        for (const side of orderTurns(sides, round))
          side.rates.push(await runTurn(side, sizes, side === subject ? takeSnapshot : undefined));
      }
      const figures = await Promise.all([
        report("with snapshots", subject, start),
        report("without snapshots", control, controlStart),
      ]);
      for (let clone = 1; clone <= sizes.clones; clone++) {
        const round = (clone * sizes.snapshots) / sizes.clones;
        progress(`checking a clone of snapshot ${round}`);
        await checkClone(subject, round, committed[round] as number);
      }
      return [
        ...figures.flat(),
        ratioOf("transactions, with vs without snapshots", subject.rates, control.rates),
        {
          what: "clones that recovered and passed all checks",
          value: sizes.clones,
          unit: "clones",
        },
      ];
    };
    progress("creating the databases");
    return withSide(sizes, (subject) => withSide(sizes, (control) => compare(subject, control)));
  },
};

function withSide<T>({ scale }: Sizes, body: (side: Side) => Promise<T>): Promise<T> {
  const script =
    BENCH_SIDES === "baseline" ? assertDefined(findBaselineScript(), "BENCH_BASELINE") : undefined;
  return withLocalKelp(async (local) => {
    const cluster = await meterCluster(local, await startKelp(local));
    await cluster.kelp("volume", "create", "database", "--size=8G");
    return await Postgres.use(`${cluster.info.nbd}/database`, "create", async (server) => {
      await server.run("pgbench", "--initialize", `--scale=${scale}`);
      return await body({ ...cluster, server, rates: [] });
    });
  }, script);
}

/** Keeps pgbench running during a checkpoint and `action`. Returns the transactions per second. */
async function runTurn(
  { server, pids }: Side,
  sizes: Sizes,
  action?: () => Promise<void>,
): Promise<number> {
  const count = () => server.queryNumber(COUNT_TRANSACTIONS);
  const before = await count();
  const durationMs = await elapsedMs(async () => {
    const load = server.run("pgbench", "--no-vacuum", `--client=${CLIENTS}`, "--time=600");
    const work = async () => {
      await waitFor("pgbench commits", async () => (await count()) > before, { intervalMs: 100 });
      await waitForAll([server.run("psql", "-Xc", "CHECKPOINT"), action?.(), delay(sizes.turnMs)]);
    };
    await Promise.race([load, work()]).finally(() => load.child.kill());
  });
  await settle(pids, sizes.maxWaitMs);
  return (1_000 * ((await count()) - before)) / durationMs;
}

async function measureBytes(side: Side) {
  const disk = await side.measureDisk();
  const stored = (await listDataObjects(side, "volume")).reduce((sum, { size }) => sum + size, 0);
  return { disk, stored, written: await side.server.countWrittenBytes() };
}

async function report(
  title: string,
  side: Side,
  start: Awaited<ReturnType<typeof measureBytes>>,
): Promise<Measurement[]> {
  const end = await measureBytes(side);
  const sizes = {
    "written to the volume": end.written - start.written,
    "objects before": start.stored,
    "objects after": end.stored,
    "disk per replica before": start.disk,
    "disk per replica after": end.disk,
  };
  return [
    { what: `${title}, transactions`, ...summarize(side.rates), unit: "/s" },
    ...Object.entries(sizes).map(([what, bytes]) => ({
      what: `${title}, ${what}`,
      value: bytes / MIB,
      unit: "MiB",
    })),
  ];
}

/** `committed` transactions had been acknowledged before the snapshot was requested. */
async function checkClone(
  { kelp, info }: ImageCluster,
  snapshot: number,
  committed: number,
): Promise<void> {
  const name = `clone${snapshot}`;
  await kelp("volume", "clone", `database@${snapshot}`, name);
  await Postgres.use(`${info.nbd}/${name}`, "recover", async (server) => {
    await server.run("pg_amcheck", "--install-missing", "--heapallindexed", "--parent-check");
    const count = await server.queryNumber(COUNT_TRANSACTIONS);
    assert(count >= committed, `${name} has only ${count} of ${committed} transactions`);
    const sums = await Promise.all(
      Object.entries(BALANCES).map(([table, column]) =>
        server.queryNumber(`SELECT sum(${column}) FROM pgbench_${table}`),
      ),
    );
    assert(
      sums.every((sum) => sum === sums[0]),
      `the balances of ${name} differ: ${sums}`,
    );
  });
}
