/**
 * Measures the iSCSI target. BENCH_PARTS=rate,scale selects the parts. `rate` runs qemu-img on one
 * volume over iSCSI and NBD in alternating rounds. `scale` attaches many volumes to one server.
 */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { runOperation } from "../../admin/core/operation.ts";
import { grantInitiator } from "../../admin/volumes/initiators.ts";
import { createVolume } from "../../admin/volumes/volumes.ts";
import type { IscsiAccess } from "../../block/volume/initiators.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { IscsiClient } from "../../test/block/iscsi/iscsi-client.ts";
import { startKelp } from "../load/ceph-comparison.ts";
import { withLocalContext } from "../load/local-context.ts";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import {
  peakResidentMiB,
  processesWith,
  totalCpuSeconds,
  waitUntilIdle,
} from "../load/processes.ts";
import { ratioOf } from "../load/turns.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  selectCases,
  summarize,
} from "../support/bench.ts";
import { debianVersion } from "../support/debian.ts";

const MIB = 1 << 20;
const PACKAGES = ["qemu-utils", "qemu-block-extra"];
const INITIATOR = "iqn.2026-01.test:bench";
const MIN_RATIO = 0.85;
const MAX_SERVER_MIB = 400;
const MAX_CONCURRENT_LOGINS = 16;

const { BENCH_PARTS } = process.env;
const SIZES = {
  full: { mib: 256, rounds: 5, fraction: 1, volumes: 1_000, idleMs: 30_000, maxWaitMs: 20_000 },
  tiny: { mib: 4, rounds: 1, fraction: 0.01, volumes: 4, idleMs: 100, maxWaitMs: 0 },
};
type Sizes = typeof SIZES.full;

/** The step sends consecutive small requests to different objects. */
const SMALL = ["-s", "4k", "-S", "1028k"];
const WRITE = ["-w", "--pattern=90"];
const LARGE_WRITE = [...WRITE, "-s", "1M"];
const WORKLOADS = [
  { title: "4 KiB read", count: 20_000, args: SMALL },
  { title: "1 MiB read", count: 1_000, args: ["-s", "1M"] },
  { title: "4 KiB write", count: 6_000, args: [...WRITE, ...SMALL] },
  { title: "1 MiB write", count: 250, args: LARGE_WRITE },
];

export const iscsiBench: Bench = {
  name: "iscsi",
  about: "iSCSI relative to NBD; memory and idle CPU with 1,000 attached volumes",
  unavailable: () =>
    PACKAGES.every(debianVersion) ? undefined : `apt-get install ${PACKAGES.join(" ")}`,
  async run(scale, progress) {
    const measurements: Measurement[] = [];
    for (const measure of selectCases({ rate: compareWithNbd, scale: attachMany }, BENCH_PARTS))
      measurements.push(...(await withLocalKelp((kelp) => measure(kelp, SIZES[scale], progress))));
    return measurements;
  },
};

async function compareWithNbd(
  kelp: LocalKelp,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const { nbd } = await startKelp(kelp);
  const [access] = await createTargets(kelp, 1, sizes.mib * MIB);
  const { portals, target, username, secret } = assertDefined(access, "a target");
  const file = {
    driver: "iscsi",
    transport: "tcp",
    portal: portals[0],
    target,
    "initiator-name": username,
    user: username,
    password: secret,
    "header-digest": "none",
  };
  const images = { iSCSI: `json:${JSON.stringify({ file })}`, NBD: `${nbd}/volume-0` };
  const pids = processesWith(kelp.directory);
  const measurements: Measurement[] = [];
  await runQemu(images.NBD, sizes.mib, LARGE_WRITE);
  for (const { title, count, args } of WORKLOADS) {
    const rates = { iSCSI: [] as number[], NBD: [] as number[] };
    for (let round = 0; round <= sizes.rounds; round++) {
      progress(`${title}, ${round === 0 ? "warming up" : `round ${round} of ${sizes.rounds}`}`);
      for (const protocol of ["iSCSI", "NBD"] as const) {
        await waitUntilIdle(pids, sizes.maxWaitMs);
        const rate = await runQemu(images[protocol], Math.ceil(count * sizes.fraction), args);
        if (round > 0) rates[protocol].push(rate);
      }
    }
    for (const [protocol, each] of Object.entries(rates))
      measurements.push({ what: `${title}, ${protocol}`, ...summarize(each), unit: "/s" });
    measurements.push({
      ...ratioOf(`${title}, iSCSI vs NBD`, rates.iSCSI, rates.NBD),
      atLeast: MIN_RATIO,
    });
  }
  return measurements;
}

/** Returns requests per second. */
async function runQemu(image: string, count: number, args: readonly string[]): Promise<number> {
  const all = ["bench", "-f", "raw", "-t", "none", "-d", "16", "-c", `${count}`, ...args, image];
  const { stdout } = await promisify(execFile)("qemu-img", all);
  return count / Number(/completed in ([\d.]+)/.exec(stdout)?.[1]);
}

async function attachMany(
  kelp: LocalKelp,
  { volumes, idleMs }: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  await startKelp(kelp);
  progress(`creating ${volumes} volumes`);
  const targets = await createTargets(kelp, volumes, 10 * 2 ** 30);
  const pids = processesWith(kelp.directory);
  const server = assertDefined(
    processesWith("nbd\0run").find((pid) => pids.includes(pid)),
    "the server's process",
  );
  const clients: IscsiClient[] = [];
  try {
    progress("attaching and writing");
    const attachMs = await elapsedMs(() =>
      forEachConcurrently(targets, new Semaphore(MAX_CONCURRENT_LOGINS), async (access) => {
        const client = await IscsiClient.connect(assertDefined(access.portals[0], "a portal"));
        clients.push(client);
        const status = await (await client.open(access)).write(0, randomBytes(4_096));
        assert(status === "good", `a write failed: ${status}`);
      }),
    );
    progress("idling");
    const measureCpu = async (what: string, group: readonly number[]) => {
      const before = totalCpuSeconds(group);
      await delay(idleMs);
      return { what, value: (1_000 * (totalCpuSeconds(group) - before)) / idleMs, unit: "cores" };
    };
    const cpu = await Promise.all([
      measureCpu("idle CPU of the server", [server]),
      measureCpu("idle CPU of the cluster", pids),
    ]);
    assert(
      clients.every(({ closed }) => !closed.isReleased),
      "a session was closed",
    );
    return [
      { what: "login and first write", value: (1_000 * volumes) / attachMs, unit: "volumes/s" },
      {
        what: `peak memory, ${volumes} attached`,
        value: peakResidentMiB(server),
        unit: "MiB",
        atMost: MAX_SERVER_MIB,
      },
      ...cpu,
    ];
  } finally {
    for (const client of clients) client.close();
  }
}

function createTargets(kelp: LocalKelp, count: number, size: number): Promise<IscsiAccess[]> {
  return withLocalContext(kelp.directory, async (context) => {
    const targets: IscsiAccess[] = [];
    while (targets.length < count) {
      const name = `volume-${targets.length}`;
      await runOperation(context, createVolume, { name, size });
      targets.push(
        await runOperation(context, grantInitiator, { volume: name, initiator: INITIATOR }),
      );
    }
    return targets;
  });
}
