/** What the backup and the history schedule of many volumes cost the controller's thread. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { openVolumes } from "../../admin/volumes/volumes.ts";
import type { Catalog } from "../../block/volume/catalog.ts";
import { addPoint } from "../../block/volume/history.ts";
import { createRecord } from "../../block/volume/record.ts";
import { DAY_MS, HOUR_MS } from "../../cluster/base/units.ts";
import { HISTORY_IDLE_PATH } from "../../cluster/coordination/paths.ts";
import { compiledPath } from "../../test/harness/kelp-script.ts";
import { withLocalContext } from "../load/local-context.ts";
import { findBaselineScript, type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { type Bench, type Measurement, type Scale, withDirectory } from "../support/bench.ts";

const { BENCH_VOLUMES = "10000" } = process.env;
const SIZES = {
  full: { count: Number(BENCH_VOLUMES), turnMs: 30_000 },
  tiny: { count: 100, turnMs: 100 },
};
/** The default schedule keeps this many snapshots, and changes a busy volume at this interval. */
const [POINTS, CHANGE_INTERVAL_MS] = [49, 900_000];
const BATCH_SIZE = 100;
const MAX_STALL_MS = 20;
const MAX_WAIT_SECONDS = 90;

export const catalogBench: Bench = {
  name: "catalog",
  about: "stalls of the controller's thread with 10,000 volumes that have history",
  async run(scale, progress) {
    const baseline = findBaselineScript();
    const rows: Measurement[] = [];
    for (const script of baseline ? [undefined, baseline] : [undefined]) {
      const title = script ? "baseline" : "this build";
      progress(title);
      const measured = await withDirectory("kelp-stalls-", (directory) =>
        withLocalKelp((kelp) => measure(kelp, join(directory, "stalls"), scale), script),
      );
      rows.push(...measured.map((row) => ({ ...row, what: `${title}: ${row.what}` })));
    }
    return rows;
  },
};

async function measure(kelp: LocalKelp, file: string, scale: Scale): Promise<Measurement[]> {
  const { count, turnMs } = SIZES[scale];
  const NODE_OPTIONS = `--import=${compiledPath("bench/growth/stall-preload.js")}`;
  kelp.env = { ...process.env, NODE_OPTIONS, BENCH_STALLS_FILE: file };
  await kelp.up("--osds=1", "--hosts=1", "--monitors=1", "--no-nfs");
  await kelp.run("config", "set", "global", "default-history", "1h");
  return await withLocalContext(kelp.directory, async (context) => {
    const { catalog } = (await openVolumes(context)).volumes;
    const scheduleVolume = async (name: string) => {
      await kelp.run("volume", "create", name, "--size", "8M");
      const path = `${HISTORY_IDLE_PATH}/volume/${(await catalog.require({ name })).id}`;
      for (let second = 0; second < MAX_WAIT_SECONDS; second++) {
        if (await context.session.client.exists(path)) return 1;
        await delay(1_000);
      }
      return 0;
    };
    await scheduleVolume("first");
    let scheduled = 0;
    const loading = await measureStalls(file, "loading", async () => {
      await fabricate(catalog, count);
      scheduled = await scheduleVolume("last");
    });
    const steady = await measureStalls(file, "steady", async () => {
      await kelp.run("pool", "create", "new-epoch", "1");
      for (let index = 0, endMs = performance.now() + turnMs; performance.now() < endMs; index++) {
        await catalog.update({ name: `volume-${index}` }, (volume) => ({ ...volume }));
        await delay(Math.min(turnMs, CHANGE_INTERVAL_MS / count));
      }
    });
    const last = { what: "last volume is scheduled", value: scheduled, unit: "events", atLeast: 1 };
    return [...loading, ...steady, last];
  });
}

async function fabricate(catalog: Catalog, count: number): Promise<void> {
  const layout = { pool: catalog.requirePool(), objectSize: 1 << 20, size: 2 ** 30 };
  let volume = createRecord({ name: "", id: "", historyMs: 7 * DAY_MS, ...layout }, Date.now());
  for (let age = POINTS; age > 0; age--)
    volume = addPoint(volume, "saved", Date.now() - age * HOUR_MS);
  for (let from = 0; from < count; from += BATCH_SIZE) {
    await catalog.transact(async ({ put }) => {
      for (let index = from; index < from + BATCH_SIZE; index++)
        put({ ...volume, name: `volume-${index}`, id: index.toString(16).padStart(16, "0") });
    });
  }
}

async function measureStalls(file: string, phase: string, work: () => Promise<void>) {
  await writeFile(file, "");
  await work();
  const stalls = (await readFile(file, "utf8")).split("\n").map(Number);
  const longCount = stalls.filter((ms) => ms > MAX_STALL_MS).length;
  return [
    {
      what: `${phase}, longest stall`,
      value: Math.max(1, ...stalls),
      unit: "ms",
      atMost: MAX_STALL_MS,
    },
    { what: `${phase}, stalls over ${MAX_STALL_MS} ms`, value: longCount, unit: "events" },
  ];
}
