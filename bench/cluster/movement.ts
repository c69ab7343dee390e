/**
 * Compares the data that deliberate changes and failures move with a lower bound: on modelled maps, with and
 * without plans, and by the recovery counters of a real cluster.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Impact } from "../../cluster/message/command.ts";
import {
  ChangeSeries,
  type Movement,
  POOL,
  type SeriesOptions,
} from "../../test/cluster/balancer/change-series.ts";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { LoadGenerator } from "../s3-load/load-generator.ts";
import { type Bench, type Measurement, type Progress, selectCases } from "../support/bench.ts";

const { BENCH_PARTS, BENCH_CHANGES = "50" } = process.env;
const TARGET = 1.15;
/** Plain CRUSH is only the reference, and needs no long history. */
const MAX_PLAIN_CHANGES = 10;

type Shape = Omit<SeriesOptions, "isPlanned">;

export const movementBench: Bench = {
  name: "movement",
  about: "data moved by adding, removing and losing OSDs and hosts, against the minimum",
  async run(scale, progress) {
    const count = scale === "full" ? Number(BENCH_CHANGES) : 1;
    const model =
      (...shapes: Shape[]) =>
      async () =>
        shapes.flatMap((shape) => measureSeries(shape, count, progress));
    const cases = {
      12: model({ hosts: 3, osdsPerHost: 4 }, { hosts: 4, osdsPerHost: 3 }),
      100: model(
        { hosts: 10, osdsPerHost: 10 },
        { hosts: 10, osdsPerHost: 10, erasure: { k: 4, m: 2 } },
      ),
      120: model({ hosts: 12, osdsPerHost: 10 }),
      1000: model({ hosts: 100, osdsPerHost: 10 }),
      cluster: () => withLocalKelp((kelp) => measureCluster(kelp, progress)),
      failure: () => withLocalKelp((kelp) => measureFailure(kelp, progress)),
    };
    const measurements: Measurement[] = [];
    for (const measure of selectCases(cases, scale === "full" ? BENCH_PARTS : "12"))
      measurements.push(...(await measure()));
    return measurements;
  },
};

function ratioOf(...movements: Movement[]): number {
  const sum = (name: keyof Movement) => movements.reduce((total, each) => total + each[name], 0);
  return sum("moved") / sum("minimum");
}

function measureSeries(shape: Shape, count: number, progress: Progress): Measurement[] {
  const { hosts, osdsPerHost, erasure } = shape;
  const name = `${hosts} hosts of ${osdsPerHost}${erasure ? `, ${erasure.k}+${erasure.m}` : ""}`;
  progress(name);
  const run = (isPlanned: boolean, length: number) => {
    const series = new ChangeSeries({ ...shape, isPlanned });
    const changes = Array.from({ length }, () => series.next());
    const failures = Array.from({ length: 5 }, () => series.previewFailure());
    return { changes, failures, map: series.map };
  };
  const { changes, failures, map } = run(true, count);
  const plain = run(false, Math.min(count, MAX_PLAIN_CHANGES));
  const worst = Math.max(...changes.map((change) => ratioOf(change)));
  const upmapped = (map.pgUpmapItems.get(POOL)?.size ?? 0) / (map.pools.get(POOL)?.pgNum ?? 1);
  return [
    { what: `${name}: all changes`, value: ratioOf(...changes), unit: "x", atMost: TARGET },
    { what: `${name}: worst change`, value: worst, unit: "x", atMost: TARGET },
    { what: `${name}: without plans`, value: ratioOf(...plain.changes), unit: "x" },
    { what: `${name}: PGs with upmaps at the end`, value: 100 * upmapped, unit: "%" },
    {
      what: `${name}: a failure at the end`,
      value: ratioOf(...failures),
      unit: "x",
      atMost: TARGET,
    },
    { what: `${name}: a failure without plans`, value: ratioOf(...plain.failures), unit: "x" },
  ];
}

async function startWithData(kelp: LocalKelp, progress: Progress, layout: string[]): Promise<void> {
  progress("storing objects");
  const endpoint = await kelp.up(...layout, "--monitors", "1");
  await kelp.run("config", "set", "controller", "autoscaler", "off");
  await kelp.run("config", "set", "controller", "balancer-interval", "1s");
  const load = new LoadGenerator(endpoint, { objectCount: 1_024 });
  await load.createBucket();
  await load.prepare({ operation: "get", size: 128 << 10, concurrency: 8 }, 0);
  await waitUntilSettled(kelp);
}

/** Kills one of eight OSDs, and restarts it after the rebuild. */
async function measureFailure(kelp: LocalKelp, progress: Progress): Promise<Measurement[]> {
  await startWithData(kelp, progress, ["--osds", "8"]);
  const before = await kelp.pgs();
  const lost = before.filter(({ up }) => up.includes(1));
  const lostBytes = lost.reduce((sum, { bytes }) => sum + bytes, 0);
  const unprompted = await readCopiedBytes(kelp);
  progress("killing an OSD");
  await kelp.run("osd", "kill", "1");
  await waitUntilSettled(kelp);
  const ratio = (await readCopiedBytes(kelp, "osd.1")) / lostBytes;
  await kelp.run("osd", "start", "1");
  await waitUntilSettled(kelp);
  const changed = (await kelp.pgs()).filter(({ up }, at) =>
    up.some((osd) => !before[at]?.up.includes(osd)),
  );
  return [
    { what: "failure: copied before it", value: unprompted, unit: "bytes", atMost: 0 },
    { what: "failure: bytes copied, against those lost", value: ratio, unit: "x", atMost: TARGET },
    {
      what: "failure: placed differently after the return",
      value: changed.length,
      unit: "PGs",
      atMost: 0,
    },
  ];
}

/** Adds a seventh OSD to three hosts. It must receive a third of its host's data, and no more. */
async function measureCluster(kelp: LocalKelp, progress: Progress): Promise<Measurement[]> {
  await startWithData(kelp, progress, ["--osds", "6", "--hosts", "3"]);
  const storedBytes = (await kelp.pgs()).reduce((sum, { bytes }) => sum + bytes, 0);
  const copiedBefore = await readCopiedBytes(kelp);
  progress("adding an OSD");
  const preview: Impact = JSON.parse(await kelp.run("disk", "add", "h0", "--dry-run", "--json"));
  await kelp.run("disk", "add", "h0");
  await waitUntilSettled(kelp);
  const copied = (await readCopiedBytes(kelp)) - copiedBefore;
  return [
    {
      what: "cluster: bytes copied, against the new OSD's share",
      value: copied / (storedBytes / 3),
      unit: "x",
      atMost: TARGET,
    },
    {
      what: "cluster: preview, against the bytes copied",
      value: preview.bytes / copied,
      unit: "x",
      atLeast: 0.9,
      atMost: 1.1,
    },
  ];
}

/** Waits until all PGs are clean, and several rounds of the balancer have changed nothing. */
async function waitUntilSettled(kelp: LocalKelp): Promise<void> {
  for (let [attempt, previous] = [0, ""]; attempt < 60; attempt++) {
    await delay(5_000);
    const epoch = `${JSON.parse(await kelp.run("cluster", "info", "--json")).epoch}`;
    if (epoch === previous && (await kelp.pgs()).every(({ state }) => state.includes("clean")))
      return;
    previous = epoch;
  }
  throw new Error("the cluster did not settle");
}

async function readCopiedBytes(kelp: LocalKelp, killed?: string): Promise<number> {
  const headers = {
    authorization: `Bearer ${(await kelp.run("auth", "prometheus-token")).trim()}`,
  };
  const discovery = await fetch(new URL("/v1/prometheus/targets", kelp.adminUrl), { headers });
  let bytes = 0;
  const groups = (await discovery.json()) as { targets: string[]; labels: { daemon: string } }[];
  for (const { targets } of groups.filter(({ labels }) => labels.daemon !== killed)) {
    const metrics = await (await fetch(`http://${targets[0]}/metrics`)).text();
    const line = metrics
      .split("\n")
      .find((each) => each.startsWith("kelp_osd_recovered_bytes_total"));
    bytes += Number(line?.split(" ").at(-1) ?? 0);
  }
  return bytes;
}
