/** Lets days pass, while a seed chooses what happens. See "A simulated year" in docs/internals/simulation.md. */
import { restoreBackup } from "../../../admin/backup/restore.ts";
import { checkData } from "../../../admin/check/operations.ts";
import { type OperationContext, openOsds } from "../../../admin/core/context.ts";
import { listAllSubjects } from "../../../admin/history/providers.ts";
import { restore } from "../../../admin/restore/operations.ts";
import { removeSetting, setSetting } from "../../../admin/s3/config.ts";
import { openIndex } from "../../../admin/s3/gateway.ts";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import {
  forkPrng,
  type Prng,
  randomChance,
  randomFloat,
  randomPick,
  randomShuffle,
} from "../../../cluster/base/prng.ts";
import { DAY_MS, HOUR_MS } from "../../../cluster/base/units.ts";
import { listOversizedTables } from "./census.ts";
import { type Client, withClient } from "./clients.ts";
import { Drills, TOLERANCE_MS } from "./drills.ts";
import { Media } from "./media.ts";
import { deleteBulk, Owner, SILENT_CHECK } from "./owner.ts";
import { HISTORY_DAYS } from "./site.ts";
import { check, checkNone, Violation } from "./violation.ts";
import { BACKUP_TARGET, BULK, type Subject, type World } from "./world.ts";

const STEP_HOURS = [1, 11] as const;
const STEPS_PER_RESTART = 60;
const STEPS_PER_DRILL = 12;
const OUTAGE_DAYS = 7;
const MAX_INCIDENT_DAYS = 40;
const MAX_FREEING_DAYS = 2;
/** The days that the end of a run takes, during which deleted data expires. */
const FINAL_DAYS = 22;
const GARBAGE_HOURS = 4;
/** A large item may be current for 40 days, and a locked backup of it lasts for up to 60 more. */
const MAX_REMOTE_MS = 100 * DAY_MS;
/** An alert's delays count at most this much of each step. */
const ALERT_STEP_MS = 25_000;
const BULK_BYTES = 512 << 10;
const FILL_RATIO_PER_STEP = 0.08;
/** The disks are so small that faster writes would fill them between two reports of their OSDs. */
const SLOW_WRITE_MS = 1_000;
/** The usual workload stays below this utilization. */
const FREED_RATIO = 0.6;
/** Deleting the contents of a real disk overruns the PG logs. With these, a few writes do so too. */
const SHORT_LOGS = [
  { who: "osd", name: "pg-log-entries", text: "50" },
  { who: "osd", name: "pg-log-extra-entries", text: "0" },
] as const;
const SCRATCH_OBJECTS_PER_PG = 80;

const randomReal = (prng: Prng, min: number, max: number) => min + randomFloat(prng) * (max - min);

export const EVENTS = ["growth", "full disk", "lost capacity", "lost shard", "ransomware"] as const;
export type YearEvent = (typeof EVENTS)[number];

export class Year {
  readonly #world: World;
  /** Chooses the events, so that a code change does not give a seed other ones. */
  readonly #prng: Prng;
  readonly #owner: Owner;
  readonly #drills: Drills;
  /** The day on which the remote next stops or returns. */
  #outageDay = Infinity;
  /** When each large item was written. */
  readonly #bulkTimes: number[] = [];
  /** The data of the versions in lost shards, which is never deleted (invariant G19). */
  #orphanBytes = 0;

  private constructor(world: World) {
    this.#world = world;
    this.#prng = forkPrng(world.prng);
    this.#owner = new Owner(world);
    this.#drills = new Drills(world);
  }

  /** Resolves when the cluster has its first backups. */
  static async start(world: World, { hasMedia = false } = {}): Promise<Year> {
    const year = new Year(world);
    await world.start();
    if (hasMedia) await world.addMedia(await Media.create(world));
    await year.#owner.subscribe();
    await year.#live(3);
    return year;
  }

  /** Each of `events` happens at least once. The restarts and the remote's outages overlap them. */
  async run(days: number, events: readonly YearEvent[] = EVENTS): Promise<void> {
    const world = this.#world;
    this.#outageDay = randomReal(this.#prng, world.day, Math.min(70, days - FINAL_DAYS));
    const lastDay = days - FINAL_DAYS;
    const pending = randomShuffle(this.#prng, [...events]);
    while (pending.length > 0 || world.day < lastDay - 20)
      await this.happen(pending.pop() ?? randomPick(this.#prng, events));
    await this.#live(lastDay - world.day);
    while (!world.isRemoteUp) await this.#step();
    this.#outageDay = Infinity;
    await deleteBulk(world);
    await this.#live(FINAL_DAYS);
    await this.#expectCalm();
    // The garbage collector has yet to free the copies that the drills have just removed.
    for (let hour = 0; hour < GARBAGE_HOURS; hour++) await world.time.skip(HOUR_MS);
    const recentBulk = this.#bulkTimes.filter((atMs) => world.nowMs - atMs < MAX_REMOTE_MS);
    const kept = { remoteBytes: recentBulk.length * BULK_BYTES, orphanBytes: this.#orphanBytes };
    checkNone(await listOversizedTables(world, kept), "tables have outgrown their bounds");
    await world.media?.expectConverted();
    await this.#expectEndsAnnounced();
    await this.#loseEverything();
    for (const drill of ["restored times", "restored backups"])
      check((world.counts.get(drill) ?? 0) > days / 10, `the run has too few ${drill}`);
  }

  async happen(event: YearEvent): Promise<void> {
    this.#world.trace(`=== ${event}`);
    this.#world.count(event);
    if (event === "growth") await this.#grow();
    else if (event === "full disk") await this.#stopFullDisk();
    else if (event === "lost capacity") await this.#loseCapacity();
    else if (event === "lost shard") await this.#loseShard();
    else await this.#encrypt();
    await this.#expectCalm();
  }

  async #step(): Promise<void> {
    const world = this.#world;
    const { prng, subjects } = world;
    await world.time.skip(randomReal(prng, ...STEP_HOURS) * HOUR_MS);
    this.#drills.quietTimes.push(world.nowMs);
    world.trace(`disks at ${world.site.disks.map((disk) => Math.round(100 * disk.usedRatio))} %`);
    await world.work();
    await this.#owner.act();
    const subject = randomPick(prng, subjects);
    if (randomChance(prng, 1 / STEPS_PER_DRILL) && !subject.isAbandoned)
      await this.#drills.run(subject);
    if (randomChance(prng, 1 / STEPS_PER_RESTART)) await this.#restart();
    if (world.day >= this.#outageDay) await this.#toggleRemote();
  }

  async #live(days: number): Promise<void> {
    for (const endDay = this.#world.day + days; this.#world.day < endDay;) await this.#step();
  }

  async #liveUntil(
    what: string,
    condition: () => Promise<boolean>,
    maxDays = MAX_INCIDENT_DAYS,
  ): Promise<void> {
    for (let days = 0; !(await condition()); days++) {
      if (days === maxDays) {
        const headlines = (await this.#owner.listIncidents()).map(({ headline }) => headline);
        throw new Violation(`waited ${days} days until ${what}; incidents: ${headlines}`);
      }
      await this.#live(1);
    }
  }

  #liveUntilCalm(): Promise<void> {
    const isCalm = async () => (await this.#owner.listIncidents()).length === 0;
    return this.#liveUntil("every incident ends", isCalm);
  }

  async #expectCalm(): Promise<void> {
    await this.#liveUntilCalm();
    for (const subject of this.#world.subjects) await this.#drills.run(subject);
  }

  /** The end of an incident that has returned often is announced only after an hour. */
  async #expectEndsAnnounced(): Promise<void> {
    const { alerted } = this.#owner;
    for (let waitedMs = 0; alerted.size > 0 && waitedMs < 2 * HOUR_MS; waitedMs += ALERT_STEP_MS) {
      await this.#world.time.skip(ALERT_STEP_MS);
      this.#owner.readAlerts();
    }
    checkNone([...alerted.values()], "alerts were never resolved");
  }

  async #restart(): Promise<void> {
    const { site, prng, time, trace } = this.#world;
    const isTotal = randomChance(prng, 0.3);
    const running = site.cluster.daemons.filter(({ isRunning }) => isRunning);
    const daemons = isTotal ? running : [randomPick(prng, running)];
    trace(`restart of ${daemons.map(({ name }) => name)}`);
    this.#world.count("restarts");
    if (isTotal) {
      await site.cluster.stop();
      await time.skip(randomReal(prng, 0, 12) * HOUR_MS);
    } else {
      for (const daemon of daemons) await daemon.stop();
    }
    await site.resume(daemons);
  }

  async #toggleRemote(): Promise<void> {
    const { remote, isRemoteUp, prng, trace } = this.#world;
    trace(`the remote ${isRemoteUp ? "stops" : "returns"}`);
    this.#outageDay += isRemoteUp ? OUTAGE_DAYS : randomReal(prng, 40, 120);
    await (isRemoteUp ? remote.gateway.stop() : remote.gateway.start());
  }

  /** Users fill the cluster within a few days, and the owner returns after more than a history period. */
  async #grow(): Promise<void> {
    const world = this.#world;
    const subject = randomPick(this.#prng, [world.share, world.logs]);
    this.#owner.awayUntilMs = Infinity;
    await this.#fill(subject, randomReal(this.#prng, 0.9, 0.92));
    await this.#live(12);
    for (const each of world.subjects) await this.#drills.run(each);
    this.#owner.awayUntilMs = 0;
  }

  /**
   * Users fill the cluster, an OSD stops, and the users delete their data. When the OSD returns, its
   * disk is still full, and must free itself without the owner (invariant O25).
   */
  async #stopFullDisk(): Promise<void> {
    const world = this.#world;
    const { site } = world;
    const subject = randomPick(this.#prng, [world.share, world.logs]);
    const needsBackfill = randomChance(this.#prng, 0.5);
    this.#owner.awayUntilMs = Infinity;
    for (const setting of SHORT_LOGS) await site.run(setSetting, setting);
    await this.#fillCompletely(subject);

    const index = site.disks.findIndex(({ usedRatio }) => usedRatio === site.usedRatio);
    const osd = assertDefined(site.osds[index], "the fullest OSD");
    const others = site.disks.toSpliced(index, 1);
    world.trace(`${osd.name} stops`);
    await osd.stop();
    await deleteBulk(world);
    // If the disks are uneven, the others can be below the ratio while the history has the data.
    const expiryDay = world.day + HISTORY_DAYS;
    const hasExpired = async () =>
      world.day >= expiryDay && others.every(({ usedRatio }) => usedRatio < FREED_RATIO);
    await this.#liveUntil("the deleted data expires", hasExpired);
    if (needsBackfill) await site.withContext(overrunLogs);

    world.trace(`${osd.name} returns${needsBackfill ? ", and needs backfill" : ""}`);
    await site.resume([osd]);
    const isFreed = async () => site.usedRatio < FREED_RATIO;
    await this.#liveUntil("the disk frees itself", isFreed, MAX_FREEING_DAYS);
    await this.#liveUntilCalm();
    for (const { who, name } of SHORT_LOGS) await site.run(removeSetting, { who, name });
    this.#owner.awayUntilMs = 0;
  }

  /** Writes large items until the cluster refuses one. */
  async #fillCompletely(subject: Subject): Promise<void> {
    const { site, counts, time } = this.#world;
    await this.#fill(subject, 0.9);
    const refusedCount = counts.get("refused writes");
    await withClient(site, subject.target, async (client) => {
      while (counts.get("refused writes") === refusedCount) {
        await this.#writeBulk(subject, client);
        await time.wait(SLOW_WRITE_MS);
      }
    });
  }

  /** Writes large items over some steps, until the fullest disk has reached the ratio. */
  async #fill(subject: Subject, ratio: number): Promise<void> {
    const { site } = this.#world;
    while (site.usedRatio < ratio) {
      await withClient(site, subject.target, async (client) => {
        const stepRatio = Math.min(ratio, site.usedRatio + FILL_RATIO_PER_STEP);
        while (site.usedRatio < stepRatio) await this.#writeBulk(subject, client);
      });
      await this.#step();
    }
  }

  async #writeBulk(subject: Subject, client: Client): Promise<void> {
    const count = this.#bulkTimes.push(this.#world.nowMs);
    await this.#world.change(subject, client, `${BULK}${count}`, BULK_BYTES);
  }

  /** Another program fills a disk for a while. */
  async #loseCapacity(): Promise<void> {
    const [{ site }, prng] = [this.#world, this.#prng];
    const disk = randomPick(prng, site.disks);
    disk.foreignBytes = randomReal(prng, 0.88, 0.98) * disk.totalBytes - disk.ownBytes;
    await this.#live(randomReal(prng, 2, 9));
    disk.foreignBytes = 0;
  }

  /** Only the changes since the last backup may be lost with the index of a bucket. */
  async #loseShard(): Promise<void> {
    const world = this.#world;
    const { site, photos } = world;
    await this.#liveUntil("the remote returns", async () => world.isRemoteUp);
    const [backup] = await this.#drills.listBackups(photos);
    await site.withContext(async (context) => {
      const { buckets, client, pools } = await openIndex(context);
      const bucket = await buckets.get({ tenant: "", name: "photos" });
      const [history] = await listAllSubjects(context, "bucket", "photos");
      this.#orphanBytes += (await buckets.usage(bucket)).bytes + (history?.bytes ?? 0);
      const object = await findObject(client, pools.index, `index.${bucket.id}.`);
      await client.operate({ pool: pools.index, object }, [{ type: "remove" }]);
    });
    photos.isAbandoned = true;
    const reactionCount = world.counts.get("reactions to loss");
    await this.#liveUntil(
      "an alert tells the owner of the loss",
      async () => world.counts.get("reactions to loss") !== reactionCount,
    );
    await this.#liveUntil("the loss ends", async () =>
      (await this.#owner.listIncidents()).every(({ id }) => id !== "loss"),
    );
    await this.#adopt(photos, assertDefined(backup, "a backup").createdMs - TOLERANCE_MS);
    this.#drills.damagedUntilMs.set(photos, world.nowMs);
  }

  /** Ransomware overwrites or deletes every item. The users may notice only after the history has expired. */
  async #encrypt(): Promise<void> {
    const world = this.#world;
    const subject = randomPick(this.#prng, [world.photos, world.volume, world.share]);
    const unnoticedDays = randomPick(this.#prng, [1, 5, 12]);
    await this.#liveUntil("the remote returns", async () => world.isRemoteUp);
    await this.#live(2);
    const atMs = assertDefined(this.#drills.quietTimes.at(-1), "a time");
    await withClient(world.site, subject.target, async (client) => {
      for (const name of subject.model.listNames(world.nowMs))
        await world.change(
          subject,
          client,
          name,
          randomChance(world.prng, 0.8) ? subject.maxBytes : 0,
        );
    });
    subject.isAbandoned = true;
    await this.#live(unnoticedDays);
    await this.#liveUntil("the remote returns", async () => world.isRemoteUp);
    const startMs = world.nowMs;
    const input = { target: subject.target, atMs, deletesNewer: subject !== world.volume };
    const { usedMs, failed } = await world.site.run(restore, { ...input, confirm: true });
    check(failed === 0, `the restore of ${subject.target} fails for ${failed} items`);
    const changedMs = subject.model.findNextChange(usedMs + TOLERANCE_MS);
    check(atMs - changedMs < 2 * DAY_MS, `the restore of ${subject.target} loses days of changes`);
    await this.#adopt(
      subject,
      usedMs - TOLERANCE_MS,
      Math.min(atMs, usedMs + TOLERANCE_MS),
      startMs,
    );
  }

  /** Expects that the subject has returned to an earlier state, and lets its users continue. */
  async #adopt(
    subject: Subject,
    fromMs: number,
    untilMs?: number,
    startMs = this.#world.nowMs,
  ): Promise<void> {
    const contents = await this.#world.expectContents(subject, fromMs, untilMs);
    subject.model.adopt(contents, startMs, this.#world.nowMs);
    subject.isAbandoned = false;
    await this.#world.time.wait(2);
  }

  /** Follows "Recover from a lost cluster" in the manual. */
  async #loseEverything(): Promise<void> {
    const world = this.#world;
    world.trace("=== total loss");
    const newestMs = new Map<Subject, number>();
    for (const subject of world.subjects) {
      const [{ createdMs = 0 } = {}] = await this.#drills.listBackups(subject);
      check(world.nowMs - createdMs < 2 * DAY_MS, `the backup of ${subject.target} is stale`);
      newestMs.set(subject, createdMs);
    }
    const { key } = world.site;
    await world.site.cluster.stop();
    await world.buildSite("successor");
    const source = { from: BACKUP_TARGET, key: this.#owner.backupKey };
    checkNone((await world.site.run(restoreBackup, source)).problems, "the restore has problems");
    world.site.key = key;
    await world.time.skip(10_000);
    for (const [subject, atMs] of newestMs)
      await world.expectContents(
        subject,
        atMs - TOLERANCE_MS,
        subject.nameCount ? atMs + TOLERANCE_MS : undefined,
      );
    const { isComplete, damaged, losses = [] } = await world.site.run(checkData, {}, SILENT_CHECK);
    check(isComplete && damaged === 0 && losses.length === 0, "the restored cluster is damaged");
  }
}

/** Creates and removes enough objects to overrun SHORT_LOGS in every replicated PG. */
async function overrunLogs(context: OperationContext): Promise<void> {
  const client = await openOsds(context);
  for (const [pool, { pgNum }] of (await context.map()).pools) {
    // The erasure-coded pool is read-only while an OSD is down.
    if (client.isErasureCoded(pool)) continue;
    for (let index = 0; index < SCRATCH_OBJECTS_PER_PG * pgNum; index++) {
      const scratch = { pool, object: `scratch.${index}` };
      await client.operate(scratch, [{ type: "writeFull", length: 0 }]);
      await client.operate(scratch, [{ type: "remove" }]);
    }
  }
}

async function findObject(client: ClusterClient, pool: PoolId, prefix: string): Promise<string> {
  for (let page = await client.list(pool); ;) {
    const found = page.objects.find(({ name }) => name.startsWith(prefix));
    if (found !== undefined) return found.name;
    page = await client.list(pool, { cursor: assertDefined(page.cursor, `an object ${prefix}*`) });
  }
}
