/**
 * The OSD client that all file systems of a tenure share.
 *
 * A file system that stops with a write of unknown outcome cannot be opened again until that write
 * is fenced (invariant F6). The other file systems keep running meanwhile:
 *
 *   record a second client -> send new requests through it -> drain the first -> blocklist the first
 */
import type { LockClient, ObjectClient } from "../../client/fencing.ts";
import { coalesce } from "../../cluster/base/concurrency.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { type Epoch, epoch, type PeerName } from "../../cluster/base/ids.ts";
import { pause, Waiters } from "../../cluster/base/waiters.ts";
import type { FileSystemEnvironment } from "../catalog/environment.ts";
import { laterEpoch } from "../catalog/record.ts";

/** Requests of a replaced client that take longer fail with TIMEOUT. */
const DRAIN_TIMEOUT_MS = 4_000;
/** Each replacement adds a blocklist entry for an hour. At this rate, they cannot fill the list. */
const MIN_REPLACEMENT_INTERVAL_MS = 2_000;
const RETRY_MS = 1_000;

export interface TenureClientOptions {
  readonly environment: FileSystemEnvironment;
  /** Closes the client. */
  readonly signal: AbortSignal;
  /** Durably records the clients that a successor has to blocklist. */
  readonly recordClients: (clients: readonly PeerName[], fenceEpoch: Epoch) => Promise<void>;
  readonly onFenced: (error: unknown) => void;
}

interface Session extends LockClient {
  pendingCount: number;
}

export class TenureClient implements ObjectClient {
  readonly #options: TenureClientOptions;
  readonly #sessions = new Set<Session>();
  readonly #drained = new Waiters();
  #current: Session;
  #epoch = epoch(0);
  #nextReplacementAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: TenureClientOptions) {
    this.#options = options;
    this.#current = this.#openSession();
    options.signal.addEventListener("abort", () => {
      for (const { client } of this.#sessions) void client.close();
    });
  }

  get current(): LockClient {
    return this.#current;
  }

  /** The highest epoch that has been passed to `waitForEpoch`. */
  get fenceEpoch(): Epoch {
    return this.#epoch;
  }

  readonly operate: ObjectClient["operate"] = async (address, steps, options) => {
    const session = this.#current;
    session.pendingCount += 1;
    try {
      const result = await session.client.operate(address, steps, options);
      if (result.type === "done" || result.failure.code !== "BLOCKED") return result;
      throw new ClusterError("FENCED", result.failure.detail);
    } catch (error) {
      if (this.#sessions.has(session)) return this.#rethrow(error);
      throw new ClusterError("TIMEOUT", "the request's client was replaced", { cause: error });
    } finally {
      session.pendingCount -= 1;
      if (session !== this.#current && session.pendingCount === 0) this.#drained.wakeAll();
    }
  };

  waitForEpoch(wanted: Epoch): Promise<void> {
    this.#epoch = laterEpoch(this.#epoch, wanted);
    return this.#current.client.waitForEpoch(wanted).catch(this.#rethrow);
  }

  /** Resolves once no earlier request can execute after a later one. Rejects only after closing. */
  readonly fenceRequests = coalesce(async () => {
    const { environment, signal, recordClients } = this.#options;
    const { clock, blocklist } = environment;
    await pause(clock, this.#nextReplacementAtMs - clock.nowMs(), signal);
    signal.throwIfAborted();
    this.#nextReplacementAtMs = clock.nowMs() + MIN_REPLACEMENT_INTERVAL_MS;
    const [old, next] = [this.#current, this.#openSession()];
    await this.#retry(() => recordClients([old.name, next.name], this.#epoch));
    for (let reached: Epoch | undefined; reached !== this.#epoch;) {
      reached = this.#epoch;
      await this.#retry(() => next.client.waitForEpoch(this.#epoch).catch(this.#rethrow));
    }
    this.#current = next;
    if (old.pendingCount > 0) await this.#drained.waitWithTimeout(clock, DRAIN_TIMEOUT_MS);
    this.#sessions.delete(old);
    void old.client.close();
    await this.#retry(async () => this.waitForEpoch(await blocklist(old.name)));
    await this.#retry(() => recordClients([next.name], this.#epoch));
  });

  #openSession(): Session {
    const session = { pendingCount: 0, ...this.#options.environment.openLockClient() };
    this.#sessions.add(session);
    return session;
  }

  readonly #rethrow = (error: unknown): never => {
    if (isClusterError(error, "FENCED")) this.#options.onFenced(error);
    this.#options.signal.throwIfAborted();
    throw error;
  };

  async #retry(step: () => Promise<void>): Promise<void> {
    const { environment, signal } = this.#options;
    for (let isFirst = true; ; isFirst = false) {
      signal.throwIfAborted();
      try {
        return await step();
      } catch (error) {
        if (isFirst && !signal.aborted)
          environment.log.warn("cannot replace the OSD client; will retry", { error });
        await pause(environment.clock, RETRY_MS, signal);
      }
    }
  }
}
