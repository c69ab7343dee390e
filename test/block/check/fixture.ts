/** Volumes that lose objects, and the views of a client and of the checker on them. */
import { createVolumeChecker } from "../../../block/check/checker.ts";
import type { Attachment } from "../../../block/volume/attachment.ts";
import { omapEntriesOf } from "../../../block/volume/environment.ts";
import {
  formatSpec,
  listVisibleSnapshots,
  parseSpec,
  type VolumeRecord,
} from "../../../block/volume/record.ts";
import type { CheckContext, Finding, ObjectBackup } from "../../../client/damage.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { DATA_POOL, FakeClient } from "../../gateway/store/fake-cluster.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { joinParts, MemoryCluster } from "../volume/memory-cluster.ts";

export const OBJECT = 4_096;
/** The objects that `read` shows: four in the first page of the map, and two in the second. */
const INDEXES = [0, 1, 2, 3, 1_024, 1_025];
export const SIZE = 1_026 * OBJECT;

/** Jumps to the next timer whenever all promises have settled. */
class FastClock implements Clock {
  #nowMs = 0;
  readonly #timers = new Set<{ readonly atMs: number; readonly callback: () => void }>();
  readonly nowMs = () => this.#nowMs;
  readonly wallMs = this.nowMs;
  readonly soon = setImmediate;

  after(delayMs: number, callback: () => void) {
    const timer = { atMs: this.#nowMs + delayMs, callback };
    this.#timers.add(timer);
    setImmediate(() => {
      const [next] = [...this.#timers].sort((left, right) => left.atMs - right.atMs);
      if (next === undefined) return;
      this.#timers.delete(next);
      this.#nowMs = next.atMs;
      next.callback();
    });
    return { cancel: () => this.#timers.delete(timer) };
  }
}

export class DamageFixture {
  readonly cluster = new MemoryCluster(new FastClock());
  readonly client = new FakeClient(this.cluster.objects);
  readonly volumes = this.cluster.connect();
  readonly #checker = createVolumeChecker(
    this.cluster.createEnvironment("check", this.client),
    () => [DATA_POOL],
  );
  readonly #lost = new Set<string>();
  #backup: ObjectBackup | undefined;

  async create(name: string, pattern: string): Promise<string> {
    const { id } = await this.volumes.create(name, { size: SIZE, objectSize: OBJECT });
    await this.write(name, pattern);
    return id;
  }

  async withDisk<T>(spec: string, body: (disk: Attachment) => Promise<T>): Promise<T> {
    const disk = await this.volumes.attach(parseSpec(spec));
    return await body(disk).finally(() => disk.close());
  }

  /** Fills one object per character. "." zeroes the object, and " " skips it. */
  write(name: string, pattern: string, length = OBJECT): Promise<void> {
    return this.withDisk(name, async (disk) => {
      for (const [position, fill] of [...pattern].entries()) {
        const offset = (INDEXES[position] as number) * OBJECT;
        if (fill === ".") await disk.writeZeroes({ offset, length: OBJECT });
        else if (fill !== " ") await disk.write(offset, Buffer.alloc(length, fill));
      }
    });
  }

  /** Writes only the first byte of each object, which forks it after a snapshot. */
  patch(name: string, pattern: string): Promise<void> {
    return this.write(name, pattern, 1);
  }

  /** Returns one character per object: its first byte, "." for zero, or "!" for EIO. */
  read(spec: string): Promise<string> {
    return this.withDisk(spec, async (disk) => {
      const reads = INDEXES.map((index) =>
        disk.read({ offset: index * OBJECT, length: 1 }).then(
          (parts) => joinParts(parts).toString().replace("\0", "."),
          (error: unknown) => (isOperationError(error, "IO") ? "!" : Promise.reject(error)),
        ),
      );
      return (await Promise.all(reads)).join("");
    });
  }

  async readAll(): Promise<Record<string, string>> {
    const views: Record<string, string> = {};
    for await (const volume of this.volumes.catalog.listVisible())
      for (const spec of [
        volume.name,
        ...listVisibleSnapshots(volume).map(({ name }) => `${volume.name}@${name}`),
      ])
        views[spec] = await this.read(spec);
    return views;
  }

  operate(object: string, step: ObjectStep) {
    return this.client.operate({ pool: DATA_POOL, object }, [step]);
  }

  /** Deletes the objects, and declares their names lost. */
  async lose(...objects: string[]): Promise<void> {
    for (const object of objects) {
      this.#lost.add(object);
      await this.operate(object, { type: "removeForks" });
    }
  }

  /** Returns a function that reverts the object to its current state, and declares its name lost. */
  save(object: string): () => void {
    const revert = this.cluster.objects.saveObject(DATA_POOL, object);
    return () => {
      revert();
      this.#lost.add(object);
      this.cluster.objects.lost.add(object);
    };
  }

  async backUp(): Promise<ObjectBackup> {
    const { entries } = omapEntriesOf(
      await this.operate("catalog", { type: "getRange", from: EMPTY_BYTES, limit: 100 }),
    );
    this.#backup = { entries };
    return this.#backup;
  }

  async check(overrides?: Partial<CheckContext>): Promise<Finding[]> {
    const context = this.#createContext(overrides);
    for await (const subject of this.#checker.listSubjects(context))
      await this.#checker.check(subject, context);
    return context.findings;
  }

  async repair(overrides?: Partial<CheckContext>): Promise<void> {
    const findings = (await this.check()).filter(({ repair }) => repair !== undefined);
    for (const subject of new Map(findings.map(({ subject }) => [subject.name, subject])).values())
      await this.#checker.repair(subject, this.#createContext(overrides));
  }

  async finish(command: Promise<VolumeRecord>): Promise<void> {
    await this.volumes.finishPendingWork(await command);
  }

  /** Returns the objects that are left afterwards. */
  async remove(...names: string[]): Promise<string[]> {
    for (const name of names) await this.finish(this.volumes.remove(name));
    return this.cluster.listObjects();
  }

  #createContext(overrides?: Partial<CheckContext>) {
    return createCheckContext(this.client, {
      isLost: (_, object) => this.#lost.has(object),
      wasLost: (_, object) => this.#lost.has(object),
      readBackup: async () => this.#backup,
      ...overrides,
    });
  }
}

/** Formats findings as "STATE VIEW FIRST+COUNT", in objects. */
export function summarize(findings: readonly Finding[]): string[] {
  const lines = findings.map(({ state, subject: { name }, location }) => {
    if (location.type !== "byte-range") return `${state} ${name}`;
    const { snapshot, offset, length } = location;
    return `${state} ${formatSpec({ name, snapshot })} ${offset / OBJECT}+${length / OBJECT}`;
  });
  return lines.sort();
}
