/** A cluster, its remote, and the users whose work the models record. */
import { randomBytes } from "node:crypto";
import { writeSync } from "node:fs";
import { expect } from "vitest";
import { runBackups } from "../../../admin/backup/run.ts";
import type { BackupRun } from "../../../admin/backup/scheduler.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { S3Store } from "../../../admin/repository/s3-store.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import {
  createPrng,
  type Prng,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { type Client, connectS3, PAGE_BYTES, PAGE_COUNT, withClient } from "./clients.ts";
import { digestOf, Model } from "./model.ts";
import { Site } from "./site.ts";
import { replace, SkippingTime } from "./time.ts";

const { KELP_YEAR_TRACE } = process.env;
const DISK_BYTES = 96 << 20;
const REMOTE_DISK_BYTES = 4 * 2 ** 30;
const [LOG_DAYS, VERSION_DAYS] = [14, 10];
/** Lifecycle rules round up to midnight, and run hourly. */
const LIFECYCLE_DELAY_DAYS = 2;
const MAX_TRACE_LINES = 60;
/** The large items with which users fill the cluster have this prefix. */
export const BULK = "bulk";

/** Bypasses `process.stdout`, which a command may be using. */
export const print = (text: string): void => void writeSync(2, `${text}\n`);

export interface Subject {
  readonly target: string;
  readonly model: Model;
  /** Users choose among this many names. Without it, each item has a new name and expires. */
  readonly nameCount?: number;
  readonly maxBytes: number;
  /** Whether users have stopped working on it, because it is lost or encrypted. */
  isAbandoned?: boolean;
}

export class World {
  readonly prng: Prng;
  readonly time = new SkippingTime();
  readonly startMs = Date.now();
  readonly photos: Subject = {
    target: "s3://photos",
    model: new Model(),
    nameCount: 40,
    maxBytes: 60_000,
  };
  readonly logs: Subject = { target: "s3://logs", model: new Model(), maxBytes: 20_000 };
  readonly volume: Subject = {
    target: "volume:db",
    model: new Model(),
    nameCount: PAGE_COUNT,
    maxBytes: PAGE_BYTES,
  };
  readonly share: Subject = {
    target: "fs:share",
    model: new Model(),
    nameCount: 40,
    maxBytes: 60_000,
  };
  readonly subjects = [this.photos, this.logs, this.volume, this.share];
  readonly counts = new Map<string, number>();
  /** The fatal errors of daemons. */
  readonly failures: unknown[] = [];
  readonly recentLines: string[] = [];
  site!: Site;
  remote!: Site;
  #itemCount = 0;

  constructor(seed: number) {
    this.prng = createPrng(seed);
    // Node ignores the skipped time in Date headers.
    replace(S3Store.prototype, { readClock: async () => Date.now() });
  }

  get day(): number {
    return (Date.now() - this.startMs) / DAY_MS;
  }

  get isRemoteUp(): boolean {
    return this.remote.daemonNames.includes("gateway");
  }

  readonly trace = (text: string): void => {
    const line = `day ${this.day.toFixed(2)}: ${text}`;
    if (KELP_YEAR_TRACE) print(line);
    if (this.recentLines.push(line) > MAX_TRACE_LINES) this.recentLines.shift();
  };

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  async start(): Promise<void> {
    const remote = { name: "remote", hostCount: 1, diskBytes: REMOTE_DISK_BYTES };
    this.remote = await Site.create({ ...this.#siteOptions, ...remote, services: ["gateway"] });
    await this.buildSite();
    await this.#createBucket("logs", `<Expiration><Days>${LOG_DAYS}</Days></Expiration>`);
    const days = `<NoncurrentDays>${VERSION_DAYS}</NoncurrentDays>`;
    await this.#createBucket(
      "photos",
      `<NoncurrentVersionExpiration>${days}</NoncurrentVersionExpiration>`,
      true,
    );
    await this.site.run(`volume create db --size ${PAGE_COUNT * PAGE_BYTES}`);
    await this.site.run("fs create share");
    await this.site.run("backup enable vault/backups --yes");
  }

  /** Replaces the cluster with an empty one that knows the remote. */
  async buildSite(): Promise<void> {
    const main = { name: "main", hostCount: 3, diskBytes: DISK_BYTES };
    this.site = await Site.create({
      ...this.#siteOptions,
      ...main,
      services: ["gateway", "block", "nfs"],
    });
    const { addresses, key } = this.remote;
    await this.site.run(
      `remote create vault http://${addresses.gateway} --access-key=${key.accessKey} --secret-key=${key.secretKey}`,
    );
  }

  /** Makes a few changes to each subject. */
  async work(): Promise<void> {
    for (const subject of this.subjects) {
      if (subject.isAbandoned) continue;
      const { nameCount, maxBytes, model } = subject;
      const isVolume = subject === this.volume;
      await withClient(this.site, subject.target, async (client) => {
        const names = nameCount
          ? model.listNames(Date.now()).filter((name) => !name.startsWith(BULK))
          : [];
        if (names.length > 0 && randomChance(this.prng, 0.3))
          await this.change(subject, client, randomPick(this.prng, names), 0);
        for (let count = isVolume ? 4 : 1; count > 0; count--) {
          const name = `${nameCount ? randomInt(this.prng, nameCount) : this.#itemCount++}`;
          await this.change(
            subject,
            client,
            name,
            isVolume ? maxBytes : 1 + randomInt(this.prng, maxBytes),
          );
        }
      });
    }
  }

  /** Writes an item, or deletes it if `size` is 0. Only a full cluster may refuse a write. */
  async change(subject: Subject, client: Client, name: string, size: number): Promise<void> {
    const data = size > 0 ? randomBytes(size) : undefined;
    const fromMs = Date.now();
    const digest = data && digestOf(data);
    try {
      await (data ? client.put(name, data) : client.remove(name));
      this.count("changes");
    } catch (error) {
      // Zeroing a page that a snapshot shares needs space too.
      if (!this.site.wasFull || (!data && subject !== this.volume)) throw error;
      this.count("refused writes");
      if ((await client.readAll()).get(name) !== digest) return;
    }
    subject.model.record(name, { fromMs, untilMs: Date.now(), digest });
    if (subject.nameCount) return;
    const expiryMs = fromMs + LOG_DAYS * DAY_MS;
    subject.model.record(name, {
      fromMs: expiryMs,
      untilMs: expiryMs + LIFECYCLE_DELAY_DAYS * DAY_MS,
      digest: undefined,
    });
  }

  /** Reads a subject or its copy, and expects what the subject contained between the two times. */
  async expectContents(
    { target, model }: Subject,
    fromMs: number,
    untilMs?: number,
    copy = target,
  ) {
    const contents = await withClient(this.site, copy, (client) => client.readAll());
    const description = `${copy} against ${target} on day ${((fromMs - this.startMs) / DAY_MS).toFixed(4)}`;
    expect(model.listMismatches(contents, fromMs, untilMs ?? Date.now()), description).toEqual([]);
    return contents;
  }

  get #siteOptions() {
    return {
      time: this.time,
      startBackup: () => this.#startBackup(),
      trace: this.trace,
      fail: (error: unknown) => void this.failures.push(error),
    };
  }

  async #createBucket(bucket: string, action: string, isVersioned = false): Promise<void> {
    const s3 = connectS3(this.site);
    const set = (name: string, xml: string) =>
      s3.send({ method: "PUT", bucket, query: { [name]: "" }, body: [utf8(xml)] });
    await s3.send({ method: "PUT", bucket });
    if (isVersioned)
      await set(
        "versioning",
        "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
      );
    await set(
      "lifecycle",
      `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>${action}</Rule></LifecycleConfiguration>`,
    );
    s3.close();
  }

  /** Runs a scheduled backup in this process, because a child would not see the skipped time. */
  #startBackup(): BackupRun {
    const stop = new AbortController();
    let isRunning = true;
    const run = this.site.withContext(
      (context) => runOperation(context, runBackups, { onlyIfDue: true }),
      stop.signal,
    );
    void this.time
      .track(run, stop.signal)
      .then(
        ({ problems }) => problems,
        (error: unknown) => [error],
      )
      .then((problems) => {
        this.count(problems.length > 0 ? "failed backups" : "backups");
        for (const problem of problems) this.trace(`backup: ${problem}`);
        isRunning = false;
      });
    return { isRunning: () => isRunning, stop: () => stop.abort() };
  }
}
