/** The clients' view of one file system. It records every call for the two models. */
import { concatBytes, sizeOf } from "../../../cluster/base/bytes.ts";
import type { FileSystemRecord } from "../../../fs/catalog/record.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import type { Location, SeekTarget } from "../../../fs/core/types.ts";
import { FileError } from "../../../fs/store/errors.ts";
import { OBJECT_SIZE } from "../../../fs/store/schema.ts";
import { checkLinearizable, History } from "../checker/linearizability.ts";
import { DataModel, patternByte, ZEROS } from "./data-model.ts";
import { ROOT, Transport } from "./transport.ts";
import {
  describeAttributes,
  describeEntries,
  type NodeSpec,
  type Operation,
  type Outcome,
  treeModel,
} from "./tree-model.ts";
import type { World } from "./world.ts";

/** The only names that concurrent calls may contend for. */
export const NAMES = ["a", "b", "c", "d", "e"];
/** Injected faults cause these errors, which must leave names and attributes unchanged. */
const REFUSALS: readonly Outcome[] = ["NOSPC", "DQUOT", "IO"];
const MAX_CONFIGURATIONS = 200_000;
/** The data model is slow, so it gets only the start of a longer read. */
const MAX_CHECKED_BYTES = 1_024;

export interface SnapshotContents {
  readonly nodes: string[];
  readonly ranges: { ino: number; offset: number; data: Uint8Array }[];
}

export class Mount {
  /** Set this while concurrent calls commute. They are then checked in the order of their replies. */
  isOrdered = false;
  readonly world: World;
  readonly record: FileSystemRecord;
  readonly transport: Transport;
  readonly data = new DataModel();
  /** The state before the history. Ordered calls at the start apply to it without a search. */
  #initial = treeModel.initial;
  #hasHistory = false;
  readonly #history = new History<Operation, Outcome>();

  constructor(world: World, record: FileSystemRecord) {
    this.world = world;
    this.record = record;
    this.transport = new Transport(world, record);
  }

  getAttributes(ino: number): Promise<Outcome> {
    return this.#query(
      { type: "getAttributes", ino },
      (fs) => fs.getAttributes(ino),
      describeAttributes,
    );
  }

  lookup(at: Location): Promise<Outcome> {
    return this.#query(
      { type: "lookup", at },
      (fs) => fs.lookup(ROOT, at),
      ({ inode }) => inode?.ino ?? 0,
    );
  }

  /** A listing of several pages is not atomic, but must show a current state of each name. */
  async list(
    ino: number,
    limit: number,
    betweenPages?: () => Promise<unknown>,
  ): Promise<Map<string, number>> {
    const end = this.#begin({ type: "list", ino });
    const lookups = NAMES.map((name) => ({
      name,
      endLookup: this.#begin({ type: "lookup", at: { directory: ino, name } }),
    }));
    const { entries, error, pageCount } = await this.#readPages(ino, limit, betweenPages);
    entries.delete(".");
    entries.delete("..");
    const isAtomic = error !== undefined || pageCount === 1 || this.isOrdered;
    end(isAtomic ? (error ?? describeEntries(entries)) : undefined);
    for (const { name, endLookup } of lookups)
      endLookup(isAtomic ? undefined : (entries.get(name) ?? 0));
    return entries;
  }

  read(ino: number, offset: number, length: number): Promise<Outcome> {
    const calledAt = this.world.tick();
    const call = (fs: FileSystem) => fs.read(ROOT, ino, { offset, length });
    return this.#query({ type: "read", ino, offset, length }, call, ({ parts }) => {
      this.#addRead(ino, offset, concatBytes(...parts), calledAt);
      return sizeOf(parts);
    });
  }

  /** A hole must read as zeros. The model allows a seek to report zeros as data. */
  seek(ino: number, offset: number, target: SeekTarget): Promise<Outcome> {
    const calledAt = this.world.tick();
    const call = (fs: FileSystem) => fs.seek(ROOT, ino, offset, target);
    return this.#query({ type: "seek", ino }, call, (found) => {
      const skipped = Math.min((found?.offset ?? Infinity) - offset, MAX_CHECKED_BYTES);
      if (found && target === "hole") this.#addRead(ino, found.offset, Uint8Array.of(0), calledAt);
      else this.#addRead(ino, offset, new Uint8Array(skipped), calledAt);
      return 0;
    });
  }

  async deallocate(ino: number, offset: number, length: number): Promise<Outcome> {
    const calledAt = this.world.tick();
    const outcome = await this.#modify({ type: "deallocate", ino }, (fs, caller) =>
      fs.deallocate(caller, ino, { offset, length }),
    );
    const change = { ino, from: offset, until: offset + length, pattern: ZEROS, calledAt };
    this.data.changes.push({ isCertain: outcome === 0, returnedAt: this.world.tick(), ...change });
    return outcome;
  }

  /** Each server that receives a write can apply a part of it before the reply is journaled. */
  async write(ino: number, offset: number, length: number): Promise<Outcome> {
    const calledAt = this.world.tick();
    const data = Uint8Array.from({ length }, (_, index) => patternByte(calledAt, offset + index));
    const end = offset - (offset % OBJECT_SIZE) + OBJECT_SIZE;
    const attempts = new Map<FileSystem, (outcome: Outcome | undefined) => void>();
    let isRunning = true;
    const outcome = await this.#modify({ type: "write", ino, offset }, (fs, caller) => {
      if (isRunning && !attempts.has(fs))
        attempts.set(fs, this.#begin({ type: "partialWrite", ino, end }));
      return fs.write(caller, ino, offset, data);
    });
    isRunning = false;
    for (const endAttempt of attempts.values()) endAttempt(end < offset + length ? 0 : undefined);
    const change = {
      ino,
      from: offset,
      pattern: calledAt,
      calledAt,
      returnedAt: this.world.tick(),
    };
    const isRefused = attempts.size === 1 && (outcome === "NOSPC" || outcome === "DQUOT");
    if (typeof outcome === "number")
      this.data.changes.push({ until: offset + outcome, isCertain: true, ...change });
    if (outcome !== length && !isRefused)
      this.data.changes.push({ until: offset + length, isCertain: false, ...change });
    return outcome;
  }

  async setAttributes(ino: number, changes: { size?: number; uid?: number }): Promise<Outcome> {
    const calledAt = this.world.tick();
    const outcome = await this.#modify({ type: "setAttributes", ino, changes }, (fs, caller) =>
      fs.setAttributes(caller, ino, changes),
    );
    if (outcome === 0 && changes.size !== undefined)
      this.#addTruncation(ino, changes.size, calledAt);
    return outcome;
  }

  create(at: Location, node: NodeSpec): Promise<Outcome> {
    return this.#modify({ type: "create", at, node, isUnchecked: false }, (fs, caller) =>
      fs.create(caller, at, { attributes: {}, ...node }),
    );
  }

  /** Like open(2) with O_CREAT and O_TRUNC, whose lookup and truncation are separate steps. */
  async createOrTruncate(at: Location): Promise<Outcome> {
    const calledAt = this.world.tick();
    const endTruncation = this.#begin({ type: "truncateCreated" });
    const node = { type: "file" } as const;
    const outcome = await this.#modify(
      { type: "create", at, node, isUnchecked: true },
      (fs, caller) =>
        fs.create(caller, at, { attributes: { size: 0 }, isUnchecked: true, ...node }),
    );
    endTruncation(typeof outcome === "number" ? outcome : undefined);
    if (typeof outcome === "number") this.#addTruncation(outcome, 0, calledAt);
    return outcome;
  }

  link(ino: number, at: Location): Promise<Outcome> {
    return this.#modify({ type: "link", ino, at }, (fs, caller) => fs.link(caller, ino, at));
  }

  remove(at: Location, isDirectory = false): Promise<Outcome> {
    return this.#modify({ type: "remove", at, isDirectory }, (fs, caller) =>
      isDirectory ? fs.removeDirectory(caller, at) : fs.remove(caller, at),
    );
  }

  rename(from: Location, to: Location): Promise<Outcome> {
    return this.#modify({ type: "rename", from, to }, (fs, caller) => fs.rename(caller, from, to));
  }

  /** Unless `take` returns undefined, `verify` must be called before `checkHistory`. */
  async recordSnapshot<T>(take: () => Promise<T | undefined>) {
    const calledAt = this.world.tick();
    const nodes: string[] = [];
    const end = this.#begin({ type: "snapshot", nodes });
    const result = await take();
    end(result === undefined ? undefined : 0);
    const returnedAt = this.world.tick();
    const verify = (contents: SnapshotContents): void => {
      nodes.push(...contents.nodes);
      for (const { ino, offset: from, data } of contents.ranges)
        this.data.reads.push({ ino, from, until: from + data.length, data, calledAt, returnedAt });
    };
    return { result, verify };
  }

  /** Compares all calls with the models. No call may be running. */
  checkHistory(): void {
    const verdict = checkLinearizable(
      this.#history,
      { ...treeModel, initial: this.#initial },
      MAX_CONFIGURATIONS,
    );
    const violation = verdict.ok ? this.data.findViolation() : verdict.explanation;
    if (violation !== undefined) this.world.simulation.reportViolation(violation);
  }

  async #readPages(ino: number, limit: number, betweenPages: (() => Promise<unknown>) | undefined) {
    const entries = new Map<string, number>();
    for (let cookie = 0, pageCount = 1; ; pageCount++) {
      const options = { cookie, limit, withInodes: limit % 2 === 1 };
      const page = await this.transport.send((fs) => fs.list(ROOT, ino, options));
      if (page instanceof FileError) return { entries, pageCount, error: page.code };
      for (const entry of page.entries) {
        if (entries.has(entry.name))
          this.world.simulation.reportViolation(`directory ${ino} listed ${entry.name} twice`);
        entries.set(entry.name, entry.inode?.ino ?? entry.ino);
        cookie = entry.cookie;
      }
      if (page.isEnd) return { entries, pageCount };
      await betweenPages?.();
    }
  }

  #addRead(ino: number, from: number, bytes: Uint8Array, calledAt: number): void {
    const data = Uint8Array.from(bytes.subarray(0, MAX_CHECKED_BYTES));
    const until = from + data.byteLength;
    this.data.reads.push({ ino, from, until, data, calledAt, returnedAt: this.world.tick() });
  }

  #addTruncation(ino: number, size: number, calledAt: number): void {
    const range = { ino, from: size, until: Number.POSITIVE_INFINITY };
    this.data.changes.push({
      pattern: ZEROS,
      isCertain: true,
      calledAt,
      returnedAt: this.world.tick(),
      ...range,
    });
  }

  async #query<T>(
    operation: Operation,
    call: (fs: FileSystem) => Promise<T>,
    summarize: (result: T) => Outcome,
  ): Promise<Outcome> {
    const end = this.#begin(operation);
    const reply = await this.transport.send(call);
    const outcome = reply instanceof FileError ? reply.code : summarize(reply);
    end(outcome);
    return outcome;
  }

  async #modify(operation: Operation, call: Parameters<Transport["modify"]>[1]): Promise<Outcome> {
    const end = this.#begin(operation);
    const outcome = await this.transport.modify(this.world.tick(), call);
    this.world.count(typeof outcome === "number" ? operation.type : outcome);
    end(outcome);
    return outcome;
  }

  /** Returns a function that records the outcome, or withdraws the operation if given none. */
  #begin(operation: Operation): (outcome: Outcome | undefined) => void {
    const { trace, scheduler, reportViolation } = this.world.simulation;
    const { name: key } = this.record;
    const client = `call ${this.world.tick()}`;
    const invoke = () => this.#history.invoke({ client, key, operation });
    const early = this.isOrdered ? undefined : invoke();
    this.#hasHistory ||= !this.isOrdered;
    return (outcome) => {
      if (outcome === undefined || REFUSALS.includes(outcome))
        return this.#history.discard(early ?? invoke());
      const text = `${treeModel.describeOperation(operation)} returned ${outcome}`;
      trace.record(scheduler.nowMs, key, client, text);
      if (this.#hasHistory) return this.#history.complete(early ?? invoke(), outcome);
      const [next] = treeModel.step(this.#initial, operation, outcome);
      if (next === undefined) return reportViolation(`${key}: the model rules out that ${text}`);
      this.#initial = next;
    };
  }
}
