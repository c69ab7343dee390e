/** A cluster, its remote, and the users whose work the models record. */
import type { Notice } from "../../../admin/alerts/alert-state.ts";
import { enableBackups } from "../../../admin/backup/enable.ts";
import { createFileSystem } from "../../../admin/files/file-systems.ts";
import { createRemote } from "../../../admin/s3/remotes.ts";
import { createVolume } from "../../../admin/volumes/volumes.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { type Prng, randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import type { Simulation } from "../engine/simulation.ts";
import { NO_STREAM_FAULTS, type SimStreamNetwork } from "../engine/stream-network.ts";
import { type Client, connectS3, PAGE_BYTES, PAGE_COUNT, S3_URL, withClient } from "./clients.ts";
import { digestOf, generateData, Model } from "./model.ts";
import { Site, type SiteOptions } from "./site.ts";
import { SkippingTime } from "./time.ts";
import { checkNone } from "./violation.ts";

const DISK_BYTES = 96 << 20;
const REMOTE_DISK_BYTES = 4 * 2 ** 30;
const [LOG_DAYS, VERSION_DAYS] = [14, 10];
/** Lifecycle rules round up to midnight, and run hourly. */
const LIFECYCLE_DELAY_DAYS = 2;
const MAX_SEGMENT_BYTES = 1 << 20;
export const BACKUP_TARGET = "vault/backups";
/** The large items with which users fill the cluster have this prefix. */
export const BULK = "bulk";

export interface Subject {
  readonly target: string;
  readonly model: Model;
  /** Users choose among this many names. Without it, each item has a new name and expires. */
  readonly nameCount?: number;
  readonly maxBytes: number;
  /** Whether users have stopped working on it, because it is lost or encrypted. */
  isAbandoned?: boolean;
}

/** An erasure-coded file system with a workload of its own. */
export interface CodedShare {
  readonly subject: Subject;
  work(): Promise<void>;
  expectConverted(): Promise<void>;
}

export class World {
  readonly prng: Prng;
  readonly time: SkippingTime;
  readonly startMs: number;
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
  /** The notices that the owner has been sent, and has not read yet. */
  readonly inbox: Notice[] = [];
  site!: Site;
  remote!: Site;
  /** Only the long runs have an erasure-coded file system. */
  media: CodedShare | undefined;
  readonly #simulation: Simulation;
  readonly #streams: SimStreamNetwork;
  #itemCount = 0;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    this.#streams = simulation.streamNetwork({ maxSegmentBytes: MAX_SEGMENT_BYTES });
    this.#streams.setFaults(NO_STREAM_FAULTS);
    this.prng = simulation.prng;
    this.time = new SkippingTime(simulation.scheduler);
    this.startMs = this.nowMs;
  }

  /** The wall time. */
  get nowMs(): number {
    return this.time.clock.wallMs();
  }

  get day(): number {
    return (this.nowMs - this.startMs) / DAY_MS;
  }

  get isRemoteUp(): boolean {
    return this.remote.gateway.isRunning;
  }

  readonly trace = (text: string): void => {
    const { trace, scheduler } = this.#simulation;
    trace.record(scheduler.nowMs, "year", `day ${this.day.toFixed(2)}`, text);
  };

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  async start(): Promise<void> {
    const remote = { name: "remote", hostCount: 1, diskBytes: REMOTE_DISK_BYTES };
    this.remote = await this.#startSite({ ...remote, remote: undefined });
    await this.buildSite("main");
    await this.#createBucket("logs", `<Expiration><Days>${LOG_DAYS}</Days></Expiration>`);
    const days = `<NoncurrentDays>${VERSION_DAYS}</NoncurrentDays>`;
    await this.#createBucket(
      "photos",
      `<NoncurrentVersionExpiration>${days}</NoncurrentVersionExpiration>`,
      true,
    );
    await this.site.run(createVolume, { name: "db", size: PAGE_COUNT * PAGE_BYTES });
    await this.site.run(createFileSystem, { name: "share" });
    await this.site.run(enableBackups, { target: BACKUP_TARGET });
  }

  async addMedia(media: CodedShare): Promise<void> {
    this.media = media;
    this.subjects.push(this.media.subject);
    await this.media.work();
  }

  /** Replaces the cluster with an empty one that knows the remote. */
  async buildSite(name: string): Promise<void> {
    const { remote } = this;
    this.site = await this.#startSite({ name, hostCount: 3, diskBytes: DISK_BYTES, remote });
    await this.site.run(createRemote, { name: "vault", url: S3_URL, ...remote.key });
  }

  /** Makes a few changes to each subject. */
  async work(): Promise<void> {
    for (const subject of this.subjects) {
      if (subject.isAbandoned || subject === this.media?.subject) continue;
      const { nameCount, maxBytes, model } = subject;
      const isVolume = subject === this.volume;
      await withClient(this.site, subject.target, async (client) => {
        const names = nameCount
          ? model.listNames(this.nowMs).filter((name) => !name.startsWith(BULK))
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
    await this.media?.work();
  }

  /** Writes an item, or deletes it if `size` is 0. */
  async change(subject: Subject, client: Client, name: string, size: number): Promise<void> {
    const data = size > 0 ? generateData(this.prng, size) : undefined;
    const write = () => (data ? client.put(name, data) : client.remove(name));
    await this.apply(subject, client, { name, data }, write);
  }

  /** Returns whether `write` has given the item this data. Only a full cluster may refuse a write. */
  async apply(
    subject: Subject,
    client: Client,
    { name, data }: { name: string; data: Uint8Array | undefined },
    write: () => Promise<unknown>,
  ): Promise<boolean> {
    const fromMs = this.nowMs;
    const digest = data && digestOf(data);
    try {
      await write();
      this.count("changes");
    } catch (error) {
      // Zeroing a page that a snapshot shares needs space too.
      if (!this.site.wasFull || (!data && subject !== this.volume)) throw error;
      this.count("refused writes");
      if ((await client.readAll()).get(name) !== digest) return false;
    }
    subject.model.record(name, { fromMs, untilMs: this.nowMs, digest });
    if (subject.nameCount) return true;
    const expiryMs = fromMs + LOG_DAYS * DAY_MS;
    subject.model.record(name, {
      fromMs: expiryMs,
      untilMs: expiryMs + LIFECYCLE_DELAY_DAYS * DAY_MS,
      digest: undefined,
    });
    return true;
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
    checkNone(model.listMismatches(contents, fromMs, untilMs ?? this.nowMs), description);
    return contents;
  }

  async #startSite(layout: Pick<SiteOptions, "name" | "hostCount" | "diskBytes" | "remote">) {
    const site = new Site({
      ...layout,
      time: this.time,
      streams: this.#streams,
      prng: this.prng,
      trace: this.trace,
      fail: (error) => this.#simulation.reportCrash(error),
      sendMessage: async (_, { incidents }) => void this.inbox.push(...incidents),
      onBackup: (problems) => {
        this.count(problems.length > 0 ? "failed backups" : "backups");
        this.trace(`backup: ${problems.join("; ") || "done"}`);
      },
    });
    await site.bootstrap();
    return site;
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
}
