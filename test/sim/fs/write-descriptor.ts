/** One host's descriptor of a file. It follows the COMMIT protocol, and records every call. */
import type { Handle } from "../../fs/nfs/nfs-client.ts";
import { patternByte, ZEROS } from "./data-model.ts";
import type { World } from "./world.ts";
import { type DataClient, type Refusal, type Stability, toRefusal } from "./write-client.ts";
import type { Change, Interval, WriteOracle } from "./write-oracle.ts";

const STABILITIES: readonly Stability[] = ["UNSTABLE", "DATA_SYNC", "FILE_SYNC"];

export interface SharedFile {
  readonly name: string;
  readonly ino: number;
  readonly handle: Handle;
  readonly oracle: WriteOracle;
}

export class Descriptor {
  readonly client: DataClient;
  readonly file: SharedFile;
  /** The end of the last write that was sent. */
  position = 0;
  readonly #world: World;
  /** The writes that the host must keep until a COMMIT returns their verifier. */
  #uncommitted: Change[] = [];

  constructor(world: World, client: DataClient, file: SharedFile) {
    this.#world = world;
    this.client = client;
    this.file = file;
  }

  async write(from: number, length: number, wanted: Stability): Promise<Refusal | undefined> {
    const { handle, oracle } = this.file;
    const pattern = this.#world.tick();
    const data = new Uint8Array(length);
    for (let index = 0; index < length; index++) data[index] = patternByte(pattern, from + index);
    this.position = from + length;
    const { reply, interval } = await this.#call(
      `write ${pattern}: ${from}+${length} ${wanted}`,
      () => this.client.write(handle, from, data, wanted),
    );
    const attempt = { from, until: from + length, pattern, isCertain: false, ...interval };
    // A write that fails or is short can still have stored any of its bytes.
    if (typeof reply === "string" || reply.count < length) oracle.changes.push(attempt);
    if (typeof reply === "string") return reply;
    const { count, stability, verifier, size } = reply;
    if (STABILITIES.indexOf(stability) < STABILITIES.indexOf(wanted) || count === 0)
      this.#world.simulation.reportViolation(`write ${pattern} returned ${count} ${stability}`);
    const outcome = stability === "UNSTABLE" ? { verifier } : { isCertain: true };
    const write = { ...attempt, until: from + count, ...outcome };
    oracle.changes.push(write);
    if (size !== undefined) oracle.addSize({ size, write, ...interval });
    if (!write.isCertain) this.#uncommitted.push(write);
    this.#world.count(write.isCertain ? "stable writes" : "unstable writes");
    return count < length ? await this.write(write.until, length - count, wanted) : undefined;
  }

  /** Commits a range, without resending. A count of 0 means the rest of the file. */
  async commit(from = 0, count = 0): Promise<bigint | Refusal> {
    const { reply, interval } = await this.#call(`commit ${from}+${count}`, () =>
      this.client.commit(this.file.handle, from, count),
    );
    if (typeof reply === "string") this.#world.count("failed commits");
    else
      this.file.oracle.addCommit(interval.calledAt, from, count ? from + count : Infinity, reply);
    return reply;
  }

  /**
   * Commits and resends until the data is stable or a call fails, as fsync(2) does. It gives up after
   * `maxResends` rounds. A resend has a new pattern, so that the oracle can tell the copies apart.
   */
  async sync(maxResends = Infinity): Promise<Refusal | "endless" | undefined> {
    for (let round = 0; this.#uncommitted.length > 0; round++) {
      const verifier = await this.commit();
      if (typeof verifier === "string") return verifier;
      const lost = this.#uncommitted.filter((write) => write.verifier !== verifier);
      this.#uncommitted = [];
      if (lost.length === 0) break;
      if (round === maxResends) return "endless";
      this.#world.count("resends");
      const refusals = await Promise.all(
        lost.map(({ from, until }) => this.write(from, until - from, "UNSTABLE")),
      );
      const refusal = refusals.find((each) => each !== undefined);
      if (refusal !== undefined) return refusal;
    }
    return undefined;
  }

  /** Drops the uncommitted data, as a host does when it crashes. */
  forget(): void {
    this.#uncommitted = [];
  }

  async read(from: number, length: number): Promise<Refusal | undefined> {
    const { reply, interval } = await this.#call(`read ${from}+${length}`, () =>
      this.client.read(this.file.handle, from, length),
    );
    if (typeof reply === "string") return reply;
    this.file.oracle.addRead(interval, from, length, reply);
    return undefined;
  }

  async getAttributes() {
    const { reply, interval } = await this.#call("getattr", () =>
      this.client.getAttributes(this.file.handle),
    );
    if (typeof reply !== "string") this.file.oracle.addAttributes(interval, reply);
    return reply;
  }

  truncate(size: number): Promise<void> {
    return this.zero(size, Infinity, () => this.client.truncate(this.file.handle, size));
  }

  /** Records a call that replaces a range with zeros. */
  async zero(from: number, until: number, send: () => Promise<unknown>): Promise<void> {
    const { reply, interval } = await this.#call(`zero ${from} to ${until}`, () =>
      send().then(() => true),
    );
    this.file.oracle.changes.push({
      from,
      until,
      pattern: ZEROS,
      isCertain: reply === true,
      ...interval,
    });
  }

  /** Records a call that returns the offset of a hole. */
  async seek(send: () => Promise<number>): Promise<void> {
    const { reply, interval } = await this.#call("seek", send);
    if (typeof reply === "number") this.file.oracle.addRead(interval, reply, 1, Uint8Array.of(0));
  }

  async #call<T>(description: string, send: () => Promise<T>) {
    const { trace, scheduler } = this.#world.simulation;
    const calledAt = this.#world.tick();
    const record = (text: string) =>
      trace.record(scheduler.nowMs, this.client.host, `call ${calledAt}`, text);
    record(`inode ${this.file.ino} ${description}`);
    const reply = await send().catch(toRefusal);
    const interval: Interval = { calledAt, returnedAt: this.#world.tick() };
    record(`returned ${describeReply(reply)}`);
    if (typeof reply === "string") this.#world.count(reply);
    return { reply, interval };
  }
}

function describeReply(reply: unknown): string {
  if (reply instanceof Uint8Array) return `${reply.length} bytes`;
  if (typeof reply !== "object") return `${reply}`;
  const { stability = "", verifier = "", size = "" } = reply as Record<string, unknown>;
  return `size ${size} ${stability} ${verifier}`;
}
