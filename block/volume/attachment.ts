/**
 * An open volume or snapshot, which all of a server's connections to it share.
 *
 * An attachment to a volume acquires the lock when it has a request, reads included, and hands it
 * over when another process asks. If it loses the lock in any other way, it ends for good: it never
 * repeats a request under a new client name, because a newer write may have followed (invariant B2).
 */

import { withFailFast } from "../../client/fencing.ts";
import type { ByteRange } from "../../client/striping.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { isClusterError, messageOf } from "../../cluster/base/error.ts";
import {
  isOperationError,
  OperationError,
  usageError,
} from "../../cluster/base/operation-error.ts";
import { Poller } from "../../cluster/base/poller.ts";
import { Latch, Waiters } from "../../cluster/base/waiters.ts";
import { type BlockEnvironment, reportIfMissing } from "./environment.ts";
import { ATTACHMENT_POLL_MS, AttachedError, answerProbe } from "./liveness.ts";
import { VolumeLock } from "./lock.ts";
import { runMaintenance } from "./maintenance.ts";
import { type ReadPart, VolumeReader } from "./reader.ts";
import {
  type ActivePath,
  checkComplete,
  checkNotRemoving,
  findActivePath,
  formatSpec,
  hasAttachment,
  MAX_ATTACHMENTS,
  requireSnapshot,
  sizeOf,
  type VolumeRecord,
  type VolumeRef,
  type VolumeSpec,
} from "./record.ts";
import type { Throttle } from "./throttle.ts";
import { VolumeWriter, type WriteContext } from "./writer.ts";

/** Minimum time between acquiring and releasing the lock, so that competing servers make progress. */
const MIN_HOLD_MS = 20;

export interface AttachOptions {
  /** Cancels the wait for other attachments that do not respond. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Checks the record, and may change it, in the transaction that attaches. By default, a volume
   * that is being imported is refused.
   */
  readonly prepare?: (volume: VolumeRecord) => VolumeRecord;
  /**
   * Called with the current record every few seconds, soon after its grants change, and after
   * acquiring the lock but before the waiting requests start.
   */
  readonly onRecord?: (volume: VolumeRecord) => void;
  /**
   * A request that needs an unavailable PG throws a PgUnavailableError, and so holds no lock while it
   * waits. It may have been applied in part.
   */
  readonly failFast?: boolean;
  /** Refuses all requests until `activate` has succeeded (invariant B16). */
  readonly isStandby?: boolean;
  /** Called if the attachment ends without `close`. Disconnect its clients, then call `close`. */
  readonly onDetached?: (error: OperationError) => void;
}

/** `signal` cancels a request that has not started, such as one that is waiting for the lock. */
export interface RequestOptions {
  readonly signal?: AbortSignal;
}

interface Tenure {
  readonly lock: VolumeLock;
  readonly writer: VolumeWriter;
}

export class Attachment {
  readonly id: string;
  readonly spec: VolumeSpec;
  /** Block servers apply it to their clients. The methods of this class are not limited. */
  readonly throttle: Throttle;
  readonly #environment: BlockEnvironment;
  readonly #context: WriteContext;
  readonly #options: AttachOptions;
  /** Undefined unless a snapshot is attached. */
  readonly #snapshotReader: VolumeReader | undefined;
  readonly #poller: Poller;
  readonly #end = new AbortController();
  readonly #changed = new Waiters();
  readonly #wakeRequests = (): void => this.#changed.wakeAll();
  #volume: VolumeRecord;
  /** Set while the lock is held and not being handed over. */
  #tenure: Tenure | undefined;
  /** Set from the start of an acquisition to the end of the release. */
  #holding: Promise<void> | undefined;
  #isStandby: boolean;
  #runningCount = 0;
  #idle: Latch | undefined;

  static async open(
    environment: BlockEnvironment,
    context: WriteContext,
    { id: volumeId, ...spec }: VolumeSpec & Partial<VolumeRef>,
    options: AttachOptions,
  ): Promise<Attachment> {
    const { label } = environment;
    const id = environment.newId();
    const target = { name: spec.name, ...(volumeId !== undefined && { id: volumeId }) };
    const volume = await context.catalog.update(target, (current) => {
      if (options.prepare === undefined) checkComplete(current);
      else checkNotRemoving(current);
      if (spec.snapshot !== undefined) requireSnapshot(current, spec.snapshot);
      const prepared = options.prepare?.(current) ?? current;
      const others = prepared.attachments;
      if (others.length >= MAX_ATTACHMENTS)
        throw new AttachedError(
          current,
          others,
          `volume ${spec.name} already has ${MAX_ATTACHMENTS} attachments`,
        );
      const entry = { id, label, snapshot: spec.snapshot, renewals: 0 };
      return { ...prepared, attachments: [...others, entry] };
    });
    return new Attachment(environment, context, { spec, id, volume, options });
  }

  private constructor(
    environment: BlockEnvironment,
    context: WriteContext,
    {
      spec,
      id,
      volume,
      options,
    }: { spec: VolumeSpec; id: string; volume: VolumeRecord; options: AttachOptions },
  ) {
    this.spec = spec;
    this.#environment = environment;
    this.#context = context;
    this.#options = options;
    this.id = id;
    this.#isStandby = options.isStandby === true;
    this.#volume = volume;
    this.throttle = context.throttles.open(volume, this.signal);
    if (spec.snapshot !== undefined) {
      const ref = {
        name: volume.name,
        id: volume.id,
        layer: requireSnapshot(volume, spec.snapshot).layer,
      };
      const client = options.failFast ? withFailFast(context.client) : context.client;
      this.#snapshotReader = new VolumeReader({ ...context, client }, ref, volume.objectSize);
    }
    this.#poller = new Poller(environment.clock, {
      listen: (wake) => environment.wakeups.listen(volume.name, wake),
      intervalMs: ATTACHMENT_POLL_MS,
      poll: () => this.refresh(),
      onFailure: (error) => this.#detach(error),
    });
  }

  /** The record as last read. */
  get volume(): VolumeRecord {
    return this.#volume;
  }

  /** A volume can grow while it is attached, but not shrink. */
  get size(): number {
    return sizeOf(this.#volume, this.spec.snapshot);
  }

  get isReadOnly(): boolean {
    return this.spec.snapshot !== undefined;
  }

  get isStandby(): boolean {
    return this.#isStandby;
  }

  /** Aborts when the attachment ends. */
  get signal(): AbortSignal {
    return this.#end.signal;
  }

  /**
   * Becomes the active path and ends `predecessor`, unless another standby has done so first. Then
   * starts to acquire the lock. Never throws: a failure detaches.
   */
  async activate(
    path: Omit<ActivePath, "attachment">,
    predecessor: ActivePath | undefined,
    onActive: () => void,
  ): Promise<void> {
    const claim = (volume: VolumeRecord): VolumeRecord => {
      const active = findActivePath(volume)?.attachment;
      if (!hasAttachment(volume, this.id)) return volume;
      if (active !== undefined && active !== predecessor?.attachment) return volume;
      const attachments = volume.attachments.filter(({ id }) => id !== active);
      return { ...volume, attachments, activePath: { attachment: this.id, ...path } };
    };
    try {
      this.#observe(await this.#context.catalog.update(this.#volume, claim));
      if (this.signal.aborted || this.#volume.activePath?.attachment !== this.id) return;
      this.#isStandby = false;
      this.#holding = this.#holdLock();
      onActive();
    } catch (error) {
      this.#detach(error);
    }
  }

  /** Rereads the record, and answers a probe of this attachment. */
  async refresh(): Promise<void> {
    this.#observe(await answerProbe(this.#context.catalog, this.#volume, this.id));
  }

  read(range: ByteRange, options?: RequestOptions): Promise<ReadPart[]> {
    return this.withReader(range, (reader) => reader.read(range), options);
  }

  /** Resolves once the data is durable on all replicas, so there is nothing to flush. */
  write(offset: number, data: Uint8Array, options?: RequestOptions): Promise<unknown> {
    return this.#change(
      { offset, length: data.byteLength },
      ({ writer }) => writer.write(offset, data),
      options,
    );
  }

  /** Afterwards the range reads as zeros. Objects that it covers entirely are deleted. */
  writeZeroes(range: ByteRange, options?: RequestOptions): Promise<unknown> {
    return this.#change(range, ({ writer }) => writer.clear(range, "zero"), options);
  }

  /** Deletes the objects that the range covers entirely, and leaves the rest of it unchanged. */
  discard(range: ByteRange, options?: RequestOptions): Promise<unknown> {
    return this.#change(range, ({ writer }) => writer.clear(range, "keep"), options);
  }

  /** Runs one request that reads within `range`. A handover of the lock waits for it. */
  async withReader<T>(
    range: ByteRange,
    body: (reader: VolumeReader) => Promise<T>,
    options?: RequestOptions,
  ): Promise<T> {
    this.#checkRange(range);
    const reader = this.#snapshotReader;
    if (reader === undefined)
      return await this.#runLocked(({ writer }) => body(writer.reader), options);
    return await this.#run(() => body(reader));
  }

  /** Changes the record while holding the lock. The change must not affect layers or sizes. */
  async updateRecord(change: (volume: VolumeRecord) => VolumeRecord): Promise<void> {
    this.#observe(await this.#change({ offset: 0, length: 0 }, ({ lock }) => lock.update(change)));
  }

  /** Waits for the requests that run under the lock, and releases it. Never throws. */
  async close(): Promise<void> {
    this.#stop(new OperationError("DETACHED", `${formatSpec(this.spec)} was closed`));
    await this.#holding;
    const { catalog } = this.#context;
    await catalog
      .update(this.#volume, (volume) => {
        const attachments = volume.attachments.filter(({ id }) => id !== this.id);
        return attachments.length === volume.attachments.length
          ? volume
          : { ...volume, attachments };
      })
      .catch((error: unknown) =>
        this.#environment.log.debug("cannot remove an attachment; it will expire", { error }),
      );
  }

  async #change<T>(
    range: ByteRange,
    body: (tenure: Tenure) => Promise<T>,
    options?: RequestOptions,
  ): Promise<T> {
    if (this.isReadOnly)
      throw new OperationError(
        "READ_ONLY",
        `${formatSpec(this.spec)} is a snapshot and cannot be written`,
      );
    this.#checkRange(range);
    return await this.#runLocked(body, options);
  }

  #checkRange({ offset, length }: ByteRange): void {
    if (offset >= 0 && length >= 0 && offset + length <= this.size) return;
    const problem = `${length} bytes at offset ${offset} are beyond the end of ${formatSpec(this.spec)}`;
    throw usageError(problem);
  }

  async #runLocked<T>(body: (tenure: Tenure) => Promise<T>, options?: RequestOptions): Promise<T> {
    if (this.#isStandby)
      throw new OperationError("BUSY", `another server is active for volume ${this.spec.name}`);
    for (;;) {
      this.#end.signal.throwIfAborted();
      options?.signal?.throwIfAborted();
      const tenure = this.#tenure;
      if (tenure?.lock.hasLease) return await this.#run(() => body(tenure));
      this.#holding ??= this.#holdLock();
      // Many requests share one signal. They also share the listener, which is added only once.
      options?.signal?.addEventListener("abort", this.#wakeRequests);
      await this.#changed.wait();
      options?.signal?.removeEventListener("abort", this.#wakeRequests);
    }
  }

  async #run<T>(body: () => Promise<T>): Promise<T> {
    this.#end.signal.throwIfAborted();
    this.#runningCount += 1;
    try {
      return await body();
    } catch (error) {
      reportIfMissing(this.#environment, this.spec.name, error);
      if (isClusterError(error) || isOperationError(error, "NOT_FOUND")) throw this.#detach(error);
      throw error;
    } finally {
      this.#runningCount -= 1;
      if (this.#runningCount === 0) this.#idle?.release();
    }
  }

  /** Acquires the lock, serves requests until it is requested or lost, and releases it. */
  async #holdLock(): Promise<void> {
    try {
      const options = {
        attachment: this.id,
        signal: this.#end.signal,
        onLease: this.#wakeRequests,
        failFast: this.#options.failFast,
      };
      const { lock, volume } = await VolumeLock.acquire(this.#environment, this.#volume, options);
      try {
        this.#observe(volume);
        await this.#serve({ lock, writer: new VolumeWriter(this.#context, lock, volume) });
        lock.throwIfEnded();
      } finally {
        await lock.release();
      }
    } catch (error) {
      this.#detach(error);
    }
    this.#holding = undefined;
    this.#changed.wakeAll();
  }

  async #serve(tenure: Tenure): Promise<void> {
    const { clock, log } = this.#environment;
    this.#end.signal.throwIfAborted();
    this.#tenure = tenure;
    this.#changed.wakeAll();
    const shouldStop = () => this.#tenure !== tenure;
    const { advanceIntents } = tenure.writer;
    const maintenance = runMaintenance({
      clock,
      cache: this.#context.cache,
      onParentReleased: this.#context.queueWork,
      shouldStop,
      ...tenure,
    }).catch((error: unknown) => {
      reportIfMissing(this.#environment, this.spec.name, error);
      log.warn(`cannot finish the pending work of volume ${this.spec.name}`, { error });
    });
    void maintenance.then(() => advanceIntents.start(this.#environment));
    await Promise.all([sleep(clock, MIN_HOLD_MS), tenure.lock.requested.released]);
    this.#tenure = undefined;
    this.#idle = new Latch();
    if (this.#runningCount > 0) await this.#idle.released;
    await maintenance;
    await advanceIntents.stop();
  }

  /** Adopts a newer record. A missing entry means that another process has ended the attachment. */
  #observe(volume: VolumeRecord): void {
    if (!hasAttachment(volume, this.id))
      throw this.#detach(new Error("the attachment expired or was evicted"));
    if (volume.revision < this.#volume.revision) return;
    this.#volume = volume;
    this.throttle.update(volume);
    this.#options.onRecord?.(volume);
  }

  /** Ends the attachment, and returns the error for its requests. */
  #detach(cause: unknown): unknown {
    if (!this.#end.signal.aborted) {
      const reason = messageOf(cause);
      const error = new OperationError(
        "DETACHED",
        `${formatSpec(this.spec)} was detached: ${reason}`,
        { cause },
      );
      this.#stop(error);
      this.#options.onDetached?.(error);
    }
    return this.#end.signal.reason;
  }

  #stop(error: OperationError): void {
    this.#end.abort(error);
    this.#poller.stop();
    this.#tenure?.lock.requested.release();
    this.#changed.wakeAll();
  }
}
