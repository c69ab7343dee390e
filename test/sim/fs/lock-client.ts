/**
 * One boot of an NFSv4.1 host. It recovers as Linux does: after BADSESSION it registers again, tries to
 * reclaim every open and lock, gives up those that are refused, and sends RECLAIM_COMPLETE.
 */
import { randomChance } from "../../../cluster/base/prng.ts";
import { type Args, type CompoundResult, NFS4 } from "../../../fs/nfs4/protocol.ts";
import { StatusError } from "../../../fs/nfs4/status.ts";
import { Nfs4Client, type OpenFile } from "../../fs/nfs4/nfs4-client.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { Hold, LockOracle } from "./lock-oracle.ts";
import { RpcLink } from "./rpc-link.ts";
import { CLIENT_LEASE_MS, type World } from "./world.ts";

const RETRY_MS = 100;
const SESSION_ERRORS = ["BADSESSION", "STALE_CLIENTID", "SEQ_MISORDERED"];
/** Injected storage faults cause IO. */
const TEMPORARY_ERRORS = ["DELAY", "IO"];
const SLOW_RECLAIM_CHANCE = 0.2;
const SLOW_RECLAIM_MS_MEAN = 200;
/** A client renews after half a lease, so it must survive a partition of this length. */
const HARMLESS_PARTITION_MS = CLIENT_LEASE_MS / 10;

export interface HeldLock {
  readonly options: Pick<Args<"lock">, "lockType" | "offset" | "length"> & { owner: string };
  readonly hold: Hold;
  file: OpenFile;
  /** The value that the first locked cell must have, if it is known. */
  value?: number | undefined;
}

/** An open file with an owner of its own, and at most one lock. */
export interface Descriptor {
  readonly options: Pick<Args<"open">, "owner" | "deny">;
  readonly share: Hold;
  file: OpenFile;
  lock?: HeldLock | undefined;
  /** The contents of a file that is removed while it is open. */
  token?: number;
}

export class LockClient {
  readonly host: string;
  readonly link: RpcLink;
  readonly nfs: Nfs4Client;
  readonly descriptors = new Set<Descriptor>();
  /** Observes the replies to the next call. */
  onServed: ((result: CompoundResult) => void) | undefined;
  readonly #world: World;
  readonly #oracle: LockOracle;
  /** Whether a partition or an eviction explains a loss of state. */
  #mayLoseState = false;
  #needsRecovery = true;

  constructor(world: World, oracle: LockOracle, host: string) {
    const send: Nfs4Client["transport"]["send"] = (args) => {
      const { onServed } = this;
      this.onServed = undefined;
      return this.link.call(NFS4, "compound", args, onServed);
    };
    this.host = host;
    this.link = new RpcLink(world, host);
    // All hosts have the same owner ID, as clones do.
    const identity = { ownerId: "Linux NFSv4.1 localhost", verifier: BigInt(world.tick()) };
    this.nfs = new Nfs4Client({ send, close: () => {} }, identity);
    this.#world = world;
    this.#oracle = oracle;
  }

  partition(durationMs: number): void {
    const { nowMs } = this.#world.simulation.scheduler;
    if (nowMs < this.link.partitionEndMs + CLIENT_LEASE_MS) return;
    this.trace("partition", `${Math.round(durationMs)} ms`);
    this.link.partitionEndMs = nowMs + durationMs;
    this.#mayLoseState ||= durationMs > HARMLESS_PARTITION_MS;
  }

  expectEviction(): void {
    this.trace("evict", "");
    this.#mayLoseState = true;
  }

  trace(event: string, detail: string): void {
    const { trace, scheduler } = this.#world.simulation;
    trace.record(scheduler.nowMs, this.host, event, detail);
  }

  /** Repeats a call until it succeeds. Returns undefined if it fails with one of `refusals`. */
  async call<T>(send: () => Promise<T>, refusals: readonly string[] = []): Promise<T | undefined> {
    for (;;) {
      try {
        if (this.#needsRecovery) await this.#recover();
        return await this.#retry(send, refusals);
      } catch (error) {
        if (!(error instanceof StatusError && SESSION_ERRORS.includes(error.code))) throw error;
        this.#needsRecovery = true;
      }
    }
  }

  /** Like `call`, but also returns undefined if the descriptor is lost. */
  callWith<T>(descriptor: Descriptor, send: () => Promise<T>, refusals?: readonly string[]) {
    return this.call(async () => (this.descriptors.has(descriptor) ? send() : undefined), refusals);
  }

  /** A successful SEQUENCE tells the client that it still has all of its state. */
  async renew(): Promise<void> {
    await this.call(async () => {
      const sentAt = this.#world.tick();
      await this.nfs.call();
      for (const { share, lock } of this.descriptors) {
        this.#oracle.confirm(share, sentAt, "renewed");
        if (lock !== undefined) this.#oracle.confirm(lock.hold, sentAt, "renewed");
      }
      this.#mayLoseState = false;
    });
  }

  async #retry<T>(
    send: () => Promise<T>,
    refusals: readonly string[] = [],
  ): Promise<T | undefined> {
    for (;;) {
      try {
        return await send();
      } catch (error) {
        if (!(error instanceof StatusError)) throw error;
        this.#world.count(error.code);
        this.trace("refused", error.message);
        if (refusals.includes(error.code)) return undefined;
        if (!TEMPORARY_ERRORS.includes(error.code)) throw error;
        await this.#world.sleep(RETRY_MS);
      }
    }
  }

  async #recover(): Promise<void> {
    const { prng } = this.#world.simulation;
    await this.#retry(() => this.nfs.connect());
    this.trace("connected", `${this.descriptors.size} opens to reclaim`);
    for (const descriptor of this.descriptors) {
      if (randomChance(prng, SLOW_RECLAIM_CHANCE))
        await this.#world.sleep(randomExponential(prng, SLOW_RECLAIM_MS_MEAN));
      if (!(await this.#reclaim(descriptor))) await this.#giveUp(descriptor);
    }
    await this.nfs.completeReclaim();
    this.trace("recovered", "");
    this.#needsRecovery = false;
  }

  async #reclaim(descriptor: Descriptor): Promise<boolean> {
    const { options, share, lock } = descriptor;
    const sentAt = this.#world.tick();
    const reopen = () => this.nfs.reclaimOpen(descriptor.file.handle, options);
    const file = await this.#retry(reopen, ["NO_GRACE", "STALE"]);
    if (file === undefined) return false;
    descriptor.file = file;
    this.#oracle.confirm(share, sentAt, "reclaimed");
    if (descriptor.token !== undefined) this.#world.count("reclaimed orphans");
    if (lock === undefined) return true;
    // The record that covers the open must also cover its lock, so a refusal fails the run.
    await this.#retry(async () => {
      lock.file = await this.nfs.lock(file, { isReclaim: true, ...lock.options });
    });
    this.#oracle.confirm(lock.hold, sentAt, "reclaimed");
    this.#world.count("reclaimed locks");
    return true;
  }

  async #giveUp(descriptor: Descriptor): Promise<void> {
    const { reportViolation } = this.#world.simulation;
    const { lock, share } = descriptor;
    this.descriptors.delete(descriptor);
    if (!this.#mayLoseState) reportViolation(`live client ${this.host} lost ${share.resource}`);
    if (lock === undefined) return;
    this.#world.count("lost locks");
    await this.#retry(async () => {
      await this.nfs.write(lock.file, 0, Uint8Array.of(0xff));
      reportViolation(`${this.host} wrote with the stateid of a lost lock`);
    }, ["BAD_STATEID"]);
  }
}
