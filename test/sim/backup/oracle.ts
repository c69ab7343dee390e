/**
 * Checks that every backup that a run has reported as protected restores exactly, for as long as it
 * must be retained, and that the objects which it needs are locked for its retention (invariant P22).
 * The restores take no virtual time, and follow each change that could break them.
 */
import type { Plan } from "../../../admin/repository/plan.ts";
import {
  backupManifest,
  listKept,
  type Manifest,
  Series,
  SHARED_DIRECTORY,
} from "../../../admin/repository/series.ts";
import { TreeReader } from "../../../admin/repository/tree.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { MemoryStore } from "../../admin/backup/memory-store.ts";
import type { Simulation } from "../engine/simulation.ts";
import { openRepository, type SimRemote } from "./remote.ts";

interface ProtectedBackup {
  readonly name: string;
  readonly createdMs: number;
  readonly manifestDirectory: string;
  /** The objects that its last restore has read. */
  objects: ReadonlySet<string>;
}

interface Instant {
  readonly contents: string;
  /** The time on the remote's clock, which is always correct. */
  readonly remoteMs: number;
}

export class BackupOracle {
  readonly counts = { protected: 0, expired: 0, slices: 0, sharing: 0, sharedRetirements: 0 };
  readonly #simulation: Simulation;
  readonly #remote: SimRemote;
  readonly #retention: Pick<Plan, "intervalMs" | "keepMs">;
  /** The contents of each series' sources, by their times. */
  readonly #instants = new Map<string, Map<number, Instant>>();
  /** Every manifest that was sent, by its path. */
  readonly #manifests = new Map<string, Manifest | undefined>();
  readonly #retained = new Set<ProtectedBackup>();
  readonly #reported = new Set<string>();

  constructor(
    simulation: Simulation,
    remote: SimRemote,
    retention: Pick<Plan, "intervalMs" | "keepMs">,
  ) {
    this.#simulation = simulation;
    this.#remote = remote;
    this.#retention = retention;
    remote.onUpload = (path, data) => {
      if (path.includes("/manifest/")) void this.#addManifest(path, data);
    };
    remote.onChange = (path) => {
      for (const backup of this.#retained) {
        if (backup.objects.has(path)) void this.#check(backup, true);
        else if (path.startsWith(backup.manifestDirectory)) void this.#check(backup, false);
      }
    };
  }

  /** Records what a source shows, and returns a time that identifies it. */
  addInstant(name: string, clock: Clock, contents: string): number {
    const instants = this.#instants.get(name) ?? new Map<number, Instant>();
    let atMs = Math.floor(clock.wallMs());
    while (instants.has(atMs)) atMs += 1;
    const remoteMs = this.#remote.bucket.wallMs();
    this.#instants.set(name, instants.set(atMs, { contents, remoteMs }));
    return atMs;
  }

  contentsAt(name: string, createdMs: number): string | undefined {
    return this.#instants.get(name)?.get(createdMs)?.contents;
  }

  protect(name: string, createdMs: number): void {
    if (this.#reported.has(`${name} ${createdMs}`)) return;
    this.#reported.add(`${name} ${createdMs}`);
    const manifestDirectory = this.#openSeries(name).pathOf("manifest");
    const backup = { name, createdMs, manifestDirectory, objects: new Set<string>() };
    this.counts.protected += 1;
    this.#retained.add(backup);
    void this.#check(backup, true);
  }

  async #addManifest(path: string, data: Uint8Array): Promise<void> {
    if (this.#manifests.has(path))
      this.#simulation.reportViolation(`two writers have used the ID of ${path}`);
    const store = new MemoryStore();
    store.objects.set(path, { data, etag: "" });
    const manifest = await openRepository(store).readRecord(path, backupManifest);
    this.#manifests.set(path, manifest);
    this.counts.slices += Number(manifest?.backup.kind === "partial");
    this.counts.sharing += Number(manifest?.shared !== undefined);
    this.counts.sharedRetirements += Number(path.includes(SHARED_DIRECTORY));
  }

  /** A backup may expire once some writer has seen both its age and its successors (invariant P35). */
  #mayExpire({ name, createdMs }: ProtectedBackup): boolean {
    const { intervalMs, keepMs } = this.#retention;
    const sent = [...this.#manifests.values()]
      .flatMap((manifest) => (manifest?.name === name ? manifest.backup : []))
      .filter(({ kind }) => kind !== "partial");
    const id = sent.find((each) => each.createdMs === createdMs)?.id ?? Infinity;
    const successors = sent.filter((each) => each.id > id);
    const instants = [...(this.#instants.get(name)?.keys() ?? [])];
    const times = [
      ...instants.slice(instants.indexOf(createdMs)),
      ...successors.map((each) => each.createdMs),
    ];
    const isOld = times.some((timeMs) => Math.abs(timeMs - createdMs) > keepMs);
    return isOld && successors.length > keepMs / intervalMs;
  }

  async #check(backup: ProtectedBackup, readsData: boolean): Promise<void> {
    const { name, createdMs } = backup;
    if (this.#mayExpire(backup)) {
      this.counts.expired += Number(this.#retained.delete(backup));
      return;
    }
    try {
      const kept = listKept((await this.#openSeries(name).readNewest()).newest);
      const { id } = assertDefined(
        kept.find((each) => each.createdMs === createdMs && each.kind === "complete"),
        "its entry in the newest manifest",
      );
      if (!readsData) return;
      const objects = new Set<string>();
      const series = this.#openSeries(name, objects);
      const manifest = assertDefined(await series.readManifest(id), "its manifest");
      const [found, expected] = [await restore(series, manifest), this.contentsAt(name, createdMs)];
      if (found !== expected) throw new Error(`it has ${found} instead of ${expected}`);
      backup.objects = objects;
      this.#checkLocks(backup);
    } catch (error) {
      const subject = `the protected backup of ${name} at ${createdMs}`;
      this.#simulation.reportViolation(`${subject} does not restore: ${messageOf(error)}`);
    }
  }

  /** Any version will do, because all versions of a chunk, index or manifest have the same contents. */
  #checkLocks({ name, createdMs, objects }: ProtectedBackup): void {
    const { bucket } = this.#remote;
    const { remoteMs } = assertDefined(this.#instants.get(name)?.get(createdMs), "its instant");
    const endMs = remoteMs + this.#retention.keepMs;
    if (!bucket.hasLocks || endMs <= bucket.wallMs()) return;
    for (const path of objects) {
      if (bucket.versionsOf(path).some(({ lockedUntilMs }) => lockedUntilMs >= endMs)) continue;
      const subject = `the protected backup of ${name} at ${createdMs}`;
      this.#simulation.reportViolation(
        `${subject} needs ${path}, which is not locked until ${endMs}`,
      );
    }
  }

  /** Adds the names of the objects that are read to `reads`. */
  #openSeries(name: string, reads?: Set<string>): Series {
    const { bucket } = this.#remote;
    const get = async (path: string) => {
      reads?.add(path);
      return bucket.find(path)?.data;
    };
    const refuse = () => Promise.reject(new Error("a restore must not write"));
    const list = async (directory: string) => bucket.list(directory);
    return Series.named(openRepository({ get, list, put: refuse, remove: refuse }), name);
  }
}

async function restore(series: Series, manifest: Manifest): Promise<string> {
  const parts: Uint8Array[] = [];
  if (manifest.tree === undefined) {
    for await (const { data } of series.readChunks(manifest)) parts.push(data);
  } else {
    const reader = new TreeReader(series, manifest);
    for await (const items of reader.scan())
      for (const item of items) parts.push(await reader.readBlob(item));
  }
  return parts.map((part) => decodeUtf8(part)).join();
}
