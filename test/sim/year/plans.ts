/** Applies plans to a cluster with buckets, files, history and backups (docs/internals/controller.md). */
import { runBackups } from "../../../admin/backup/run.ts";
import { checkData } from "../../../admin/check/operations.ts";
import { changeMap } from "../../../admin/cluster/cluster.ts";
import {
  createFileSystem,
  removeFileSystem,
  updateFileSystem,
} from "../../../admin/files/file-systems.ts";
import { applyPlan, getPlanProgress, pausePlan } from "../../../admin/plan/operations.ts";
import { restore } from "../../../admin/restore/operations.ts";
import { setSetting } from "../../../admin/s3/config.ts";
import { parseTarget } from "../../../admin/view/history.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { HOUR_MS, MINUTE_MS } from "../../../cluster/base/units.ts";
import { isFormerPool } from "../../../cluster/map/applied-plan.ts";
import { pgsPerOsd } from "../../../controller/commands/pool.ts";
import { connectS3, withClient } from "./clients.ts";
import { TOLERANCE_MS } from "./drills.ts";
import { Model } from "./model.ts";
import { SILENT_CHECK } from "./owner.ts";
import { check, checkNone } from "./violation.ts";
import type { Subject, World } from "./world.ts";

const LAYOUTS = ["replicas", "2+2", "3+2", "3+3", "4+2"];
/** The fragments of two wide pools with the minimum of PGs. More PGs would only make a run longer. */
const NEW_PG_FRAGMENTS = 2 * 8 * 6;
/** The statistics round an erasure-coded object up to a multiple of k. */
const MAX_PADDING_BYTES = 1_000;
/** Smaller objects are stored in the index, and smaller files are not converted. */
const MIN_ITEM_BYTES = 70_000;
const MAX_ITEM_BYTES = 1_400_000;
/** Just above the default ratio. */
const BACKFILLFULL_RATIO = 0.91;
const NAME_COUNT = 4;
const MAX_STEPS = 60;
/** The longest time until a gateway or an NFS server starts to convert. */
const REACTION_MS = 7_000;
/** Long enough for an abandoned copy to be deleted twice (invariant G4). */
const GARBAGE_HOURS = 3;

/** A cluster of three hosts with two disks each, and the checks that every plan must pass. */
export class PlannedCluster {
  readonly world: World;
  /** A bucket without versioning, whose overwritten objects only the history keeps. */
  readonly plain: Subject = createSubject("s3://plain");
  /** These two are deleted before the first plan. */
  readonly deleted: Subject = createSubject("s3://deleted");
  readonly removed: Subject = createSubject("fs:removed");
  /** The sizes of all uploads, each of which a version or the history still has. */
  uploadedBytes = 0;
  /** A time before the first plan, at which every subject has history. */
  pastMs = 0;

  private constructor(world: World) {
    this.world = world;
  }

  static async start(world: World): Promise<PlannedCluster> {
    const cluster = new PlannedCluster(world);
    await world.start();
    const { site, time } = world;
    await site.addDisks();
    for (const bucket of ["plain", "deleted"]) await cluster.send("PUT", bucket);
    await site.run(createFileSystem, { name: "removed" });
    for (const subject of [
      cluster.deleted,
      cluster.removed,
      ...cluster.subjects,
      ...cluster.subjects,
    ])
      await cluster.write(subject);
    // A file system gets a snapshot every 15 minutes.
    for (let step = 0; step < 3; step++) await time.skip(10 * MINUTE_MS);
    cluster.pastMs = world.nowMs;
    await time.skip(2 * TOLERANCE_MS);
    await withClient(site, cluster.deleted.target, async (client) => {
      for (const name of cluster.deleted.model.listNames(world.nowMs))
        await world.change(cluster.deleted, client, name, 0);
    });
    await cluster.send("DELETE", "deleted");
    await site.run(removeFileSystem, { name: "removed" });
    await cluster.work();
    return cluster;
  }

  get subjects(): Subject[] {
    return [this.world.photos, this.plain, this.world.share];
  }

  /** The bytes on all disks. */
  get rawBytes(): number {
    return this.world.site.disks.reduce((sum, { ownBytes }) => sum + ownBytes, 0);
  }

  send(method: "PUT" | "DELETE", bucket: string) {
    return connectS3(this.world.site).send({ method, bucket });
  }

  async work(): Promise<void> {
    for (const subject of this.subjects) await this.write(subject);
  }

  async write(subject: Subject, name = `${randomInt(this.world.prng, NAME_COUNT)}`, size?: number) {
    const { world } = this;
    const bytes = size ?? MIN_ITEM_BYTES + randomInt(world.prng, MAX_ITEM_BYTES - MIN_ITEM_BYTES);
    await withClient(world.site, subject.target, (client) =>
      world.change(subject, client, name, bytes),
    );
    if (parseTarget(subject.target).kind === "bucket") this.uploadedBytes += bytes;
  }

  async apply(layout: string, remove: readonly string[] = []): Promise<void> {
    this.world.trace(`=== apply ${layout}`);
    // Without a host, the same PGs are on fewer OSDs.
    const perOsd = pgsPerOsd(await this.readMap(), NEW_PG_FRAGMENTS) * (1 + remove.length / 2);
    const text = `${Math.ceil(perOsd)}`;
    await this.world.site.run(setSetting, { who: "global", name: "pgs-per-osd-max", text });
    await this.world.time.wait(100);
    await this.world.site.run(applyPlan, { layout, remove });
    this.world.count("plans");
  }

  /** Returns the pools by their names. */
  readPools() {
    return this.world.site.withContext(async (context) => {
      const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
      return new Map(rows.map((row) => [row.name, row]));
    });
  }

  readMap() {
    return this.world.site.withContext((context) => context.map());
  }

  async readProgress() {
    return (await this.world.site.run(getPlanProgress, {})).conversion;
  }

  /** Lets a few minutes pass, with time for the jobs that run every few seconds. */
  async step(): Promise<void> {
    await this.world.time.skip(4 * MINUTE_MS);
    await this.world.time.wait(1_000);
  }

  async waitUntilDone(maxSteps = MAX_STEPS): Promise<void> {
    for (let step = 0; await this.readProgress(); step++) {
      const progress = JSON.stringify(await this.readProgress());
      this.world.trace(progress);
      check(step < maxSteps, `the plan does not finish: ${progress}`);
      await this.step();
    }
    check((await this.readMap()).plan?.state === "done", "an unfinished plan shows no progress");
  }

  /** Expects the uploads in the plan's pool, once each, and nothing in the former pools. */
  async expectConverted(): Promise<void> {
    for (let hour = 0; hour < GARBAGE_HOURS; hour++) await this.world.time.skip(HOUR_MS);
    await this.world.time.wait(REACTION_MS);
    const [map, pools] = [await this.readMap(), [...(await this.readPools()).values()]];
    const { objectPool, filePool } = assertDefined(map.plan, "the plan");
    const bytesOf = (id: number | undefined) => pools.find(({ pool }) => pool === id)?.storedBytes;
    const leftovers = pools.filter(
      ({ pool, name, objects }) =>
        isFormerPool(map, pool) && (objects > 0 || name !== "gateway.data"),
    );
    checkNone(
      leftovers.map(({ name, objects }) => `${name} with ${objects} objects`),
      "former pools remain",
    );
    const difference = (bytesOf(objectPool) ?? 0) - this.uploadedBytes;
    check(
      difference >= 0 && difference < MAX_PADDING_BYTES,
      `the pool of the objects has ${difference} bytes too many`,
    );
    check(filePool === undefined || Number(bytesOf(filePool)) > 0, "no file has been converted");
  }

  /** Reads everything, and restores the time before the first plan. */
  async expectIntact(): Promise<void> {
    const { world, pastMs } = this;
    const { site } = world;
    for (const subject of this.subjects) await world.expectContents(subject, world.nowMs);
    for (const subject of [...this.subjects, this.deleted, this.removed]) {
      const to = `${subject.target}-copy`;
      const input = { target: subject.target, atMs: pastMs, to, confirm: true };
      check((await site.run(restore, input)).failed === 0, `the restore of ${to} fails`);
      const clients = { clients: ["127.0.0.1"], trustsLoopback: true };
      const { kind, name } = parseTarget(to);
      if (kind === "fs") await site.run(updateFileSystem, { name, ...clients });
      await world.expectContents(subject, pastMs, pastMs, to);
    }
    const { isComplete, damaged } = await site.run(checkData, {}, SILENT_CHECK);
    check(isComplete && damaged === 0, "kelp check finds damage");
  }

  /** Returns the bytes by which a backup grows the remote. */
  async backUp(): Promise<number> {
    const { site, remote } = this.world;
    const measure = () => remote.disks.reduce((sum, { stores }) => sum + stores.extents.bytes, 0);
    const bytesBefore = measure();
    checkNone((await site.run(runBackups, {})).problems, "the backup has problems");
    this.world.trace(`the backup has added ${measure() - bytesBefore} bytes`);
    return measure() - bytesBefore;
  }
}

function createSubject(target: string): Subject {
  return { target, model: new Model(), nameCount: NAME_COUNT, maxBytes: MAX_ITEM_BYTES };
}

/** Interrupts conversions with crashes, a failed disk, full disks, pauses and new plans. */
export async function interruptPlans(world: World): Promise<void> {
  const cluster = await PlannedCluster.start(world);
  const { site, prng } = world;
  const faults = [crash, crash, crash, fillDisks, pause, failDisk];
  for (let round = 2 + randomInt(prng, 3); round > 0; round--) {
    await applyAny(cluster);
    await waitForCopies(cluster);
    await randomPick(prng, faults)(cluster);
    await cluster.work();
    // The garbage of a former pool is gone after some minutes, and its removal can begin.
    for (let step = randomPick(prng, [0, 0, 4, 5]); step > 0; step--) await cluster.step();
  }
  if ((await cluster.readProgress())?.isPaused) await site.run(applyPlan, {});
  await cluster.waitUntilDone();
  await cluster.expectConverted();
  await cluster.expectIntact();
}

/** After the loss of a disk, the widest layouts are refused, and all are until the PGs have peered. */
async function applyAny(cluster: PlannedCluster): Promise<void> {
  for (let attempt = 0; ; attempt++) {
    try {
      return await cluster.apply(randomPick(cluster.world.prng, LAYOUTS));
    } catch (error) {
      if (!isOperationError(error) || attempt === MAX_STEPS) throw error;
      cluster.world.trace(`refused: ${error.message}`);
      await cluster.world.time.wait(1_000);
    }
  }
}

/** Returns while the first copies are being written, if there are any. */
async function waitForCopies(cluster: PlannedCluster): Promise<void> {
  const { time, prng } = cluster.world;
  const untilBytes = cluster.rawBytes + MIN_ITEM_BYTES + randomInt(prng, 2 * MAX_ITEM_BYTES);
  const endMs = time.clock.nowMs() + REACTION_MS;
  while (cluster.rawBytes < untilBytes && time.clock.nowMs() < endMs) await time.wait(1);
  if (cluster.rawBytes >= untilBytes) cluster.world.count("faults during copies");
}

async function crash({ world }: PlannedCluster): Promise<void> {
  const { site, prng } = world;
  const running = site.cluster.daemons.filter(({ isRunning }) => isRunning);
  const converters = running.filter(({ name }) => /^(gateway|nfs|controller)/.test(name));
  const candidates = randomChance(prng, 0.6) ? converters : running;
  const daemons = randomChance(prng, 0.2) ? running : [randomPick(prng, candidates)];
  world.trace(`crash of ${daemons.map(({ name }) => name)}`);
  world.count("crashes");
  await Promise.all(daemons.map((daemon) => daemon.kill()));
  await site.resume(daemons);
}

async function pause(cluster: PlannedCluster): Promise<void> {
  cluster.world.count("pauses");
  await cluster.world.site.run(pausePlan, {});
}

/**
 * Other programs take the free space for a while. They take the last part only after the OSDs have
 * measured their disks: no OSD can stop in time if a whole disk fills in an instant.
 */
async function fillDisks(cluster: PlannedCluster): Promise<void> {
  const { site, prng, time } = cluster.world;
  cluster.world.count("full disks");
  const ratio = randomPick(prng, [BACKFILLFULL_RATIO, 0.955, 0.98]);
  cluster.world.trace(`the disks fill to ${ratio}`);
  for (const step of [BACKFILLFULL_RATIO, ratio]) {
    for (const disk of site.disks) disk.foreignBytes = step * disk.totalBytes - disk.ownBytes;
    await time.wait(REACTION_MS / 2);
  }
  await cluster.step();
  for (const disk of site.disks) disk.foreignBytes = 0;
  await time.wait(2 * REACTION_MS);
}

/** At most one disk fails for good. */
async function failDisk({ world }: PlannedCluster): Promise<void> {
  const { site, prng, time } = world;
  if (site.osds.some(({ isRunning }) => !isRunning)) return;
  const osd = osdId(randomInt(prng, site.osds.length));
  world.trace(`osd.${osd} fails`);
  world.count("failed disks");
  await site.osds[osd]?.kill();
  await time.wait(REACTION_MS);
  await site.run(changeMap, { command: { type: "osdOut", osds: [osd] }, force: true });
}
