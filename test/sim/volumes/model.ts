/**
 * The byte-array model of volumes and snapshots. It shares no code with block/.
 *
 * Each write stores a unique number in each of its sectors. Requests overlap, and some never learn
 * their outcome, so the model keeps every sector's assignments with the interval in which each took
 * effect. A read must return a value that was current at some time during the read. Times are
 * logical: every call of `Model.tick` is later than all earlier ones.
 */
const NEVER = Number.POSITIVE_INFINITY;

/** A number that was written, 0 for zeros, or the data of a snapshot after a clone or rollback. */
export type Source = number | SnapshotModel;

export interface Interval {
  readonly start: number;
  end: number;
}

/** One request that changes data. */
export interface Change extends Interval {
  /** Unless it is certain, a change takes effect within its interval or not at all. */
  isCertain: boolean;
}

interface Assignment {
  readonly change: Change;
  readonly source: Source;
}

export class VolumeModel {
  readonly #initial: Assignment;
  readonly #sectors = new Map<number, Assignment[]>();

  constructor(origin: Source) {
    this.#initial = { change: { start: 0, end: 0, isCertain: true }, source: origin };
  }

  assign(sector: number, source: Source, change: Change): void {
    this.#historyOf(sector).push({ change, source });
  }

  /** Checks a read. Its result then rules out earlier changes whose outcome was unknown. */
  observe(sector: number, value: number, read: Interval): boolean {
    if (this.findTimes(sector, value, read) === undefined) return false;
    const isAmbiguous = this.#listCandidates(sector, read).length > 1;
    if (isAmbiguous) this.assign(sector, value, { ...read, isCertain: true });
    return true;
  }

  /** Returns the part of `during` in which the sector may have had the value. */
  findTimes(sector: number, value: number, during: Interval): Interval | undefined {
    const matches = this.#listCandidates(sector, during).filter(({ source }) =>
      typeof source === "number" ? source === value : source.mayHold(sector, value),
    );
    const [first] = matches;
    if (first === undefined) return undefined;
    if (matches.length === 1 && typeof first.source !== "number")
      first.source.observe(sector, value);
    const start = Math.min(...matches.map(({ change }) => change.start));
    const end = Math.max(...matches.map(({ change }) => this.#overwrittenBy(sector, change)));
    return { start: Math.max(start, during.start), end: Math.min(end, during.end) };
  }

  mayHold(sector: number, value: number, during: Interval): boolean {
    return this.#listCandidates(sector, during).some(({ source }) =>
      typeof source === "number" ? source === value : source.mayHold(sector, value),
    );
  }

  describe(sector: number, during: Interval): string {
    const describeSource = ({ source }: Assignment) =>
      typeof source === "number" ? source : `(${source.describe(sector)})`;
    return this.#listCandidates(sector, during).map(describeSource).join(" or ");
  }

  #listCandidates(sector: number, { start, end }: Interval): Assignment[] {
    const history = this.#historyOf(sector);
    let overwrittenBefore = 0;
    for (const { change } of history)
      if (change.isCertain && change.end < start)
        overwrittenBefore = Math.max(overwrittenBefore, change.start);
    return history.filter(({ change }) => change.start <= end && change.end >= overwrittenBefore);
  }

  /** Returns the time by which a later change has certainly replaced this one. */
  #overwrittenBy(sector: number, earlier: Change): number {
    let time = NEVER;
    for (const { change } of this.#historyOf(sector))
      if (change.isCertain && change.start > earlier.end) time = Math.min(time, change.end);
    return time;
  }

  #historyOf(sector: number): Assignment[] {
    const history = this.#sectors.get(sector) ?? [this.#initial];
    this.#sectors.set(sector, history);
    return history;
  }
}

/** All sectors of a snapshot must be from one instant of the command, and must never change. */
export class SnapshotModel {
  readonly #volume: VolumeModel;
  readonly #command: Interval;
  readonly #values = new Map<number, number>();
  /** The instants that agree with the sectors that have been read so far. */
  #instants: Interval;

  constructor(volume: VolumeModel, command: Interval) {
    this.#volume = volume;
    this.#command = command;
    this.#instants = { ...command };
  }

  mayHold(sector: number, value: number): boolean {
    const known = this.#values.get(sector);
    if (known !== undefined) return known === value;
    return this.#volume.mayHold(sector, value, this.#window());
  }

  observe(sector: number, value: number): boolean {
    if (this.#values.has(sector)) return this.mayHold(sector, value);
    const instants = this.#volume.findTimes(sector, value, this.#window());
    if (instants === undefined) return false;
    this.#instants = instants;
    this.#values.set(sector, value);
    return true;
  }

  describe(sector: number): string {
    const known = this.#values.get(sector);
    if (known !== undefined) return `${known}, as read before`;
    return this.#volume.describe(sector, this.#window());
  }

  #window(): Interval {
    return { start: this.#instants.start, end: Math.min(this.#instants.end, this.#command.end) };
  }
}

export class Model {
  /** For the summary of a run. */
  readonly counts = new Map<string, number>();
  /** The snapshot that each clone was made from, by volume ID. */
  readonly origins = new Map<string, SnapshotModel>();
  readonly #volumes = new Map<string, VolumeModel>();
  readonly #commands = new Map<string, Interval>();
  readonly #snapshots = new Map<string, SnapshotModel>();
  readonly #nowMs: () => number;
  /** The simulated time of each tick. */
  readonly #ticksMs: number[] = [];

  constructor(nowMs = () => 0) {
    this.#nowMs = nowMs;
  }

  /** Returns the logical times within a past millisecond. */
  intervalAt(atMs: number): Interval {
    const timeAt = (ms: number) => this.#ticksMs.findLastIndex((each) => each < ms) + 1.5;
    return { start: timeAt(atMs), end: timeAt(atMs + 1) };
  }

  /** Returns the current time, which is also a unique positive number. */
  tick(): number {
    return this.#ticksMs.push(this.#nowMs());
  }

  begin(): Change {
    return { start: this.tick(), end: NEVER, isCertain: false };
  }

  /** Ends a change, unless it has ended already. */
  end(change: Change): void {
    change.end = Math.min(change.end, this.tick());
  }

  volume(id: string): VolumeModel {
    const volume = this.#volumes.get(id) ?? new VolumeModel(this.origins.get(id) ?? 0);
    this.#volumes.set(id, volume);
    return volume;
  }

  /** Returns a unique name for the snapshot that `command` takes. */
  nameSnapshot(command: Interval): string {
    const name = `s${command.start}`;
    this.#commands.set(name, command);
    return name;
  }

  /** Returns the model of a snapshot that is known to exist. */
  snapshot(id: string, name: string): SnapshotModel {
    const command = this.#commands.get(name) as Interval;
    // The snapshot has been taken, even if its command has not returned yet.
    command.end = Math.min(command.end, this.tick());
    const snapshot = this.#snapshots.get(name) ?? new SnapshotModel(this.volume(id), command);
    this.#snapshots.set(name, snapshot);
    return snapshot;
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }
}
