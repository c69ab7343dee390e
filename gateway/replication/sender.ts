/**
 * Sends the pending versions of one bucket, for as long as its settings and its target stay the same.
 * A version leaves the queue only after the target has stored it (invariant X38).
 */
import {
  MAX_OUTCOMES,
  type PendingOutcome,
  type PendingVersion,
} from "../../client/class/bucket-index/index-class.ts";
import { isQueued } from "../../client/class/bucket-index/index-values.ts";
import { S3ClientError } from "../../client/s3/client-error.ts";
import { toWellFormed } from "../../cluster/base/bytes.ts";
import { coalesce } from "../../cluster/base/concurrency.ts";
import { isClusterError, messageOf } from "../../cluster/base/error.ts";
import { flattenMessage } from "../../cluster/base/operation-error.ts";
import type { Semaphore } from "../../cluster/base/waiters.ts";
import { pause } from "../../cluster/base/waiters.ts";
import { findRule, type Replication } from "../store/bucket-replication.ts";
import { settlePending } from "../store/pending-versions.ts";
import { Copier } from "./copy.ts";
import {
  formatReceipt,
  type LocalSource,
  type LocalVersion,
  type VersionRef,
} from "./local-source.ts";
import { type KeyTask, Scheduler, type SchedulerOptions } from "./scheduler.ts";
import type { ReplicaTarget } from "./transfer.ts";
import { UncopyableError } from "./versions.ts";

/** Acknowledgments are collected for this long, which saves most of their index transactions. */
const BATCH_MS = 100;
const MAX_REASON_LENGTH = 400;

export interface SenderOptions extends SchedulerOptions {
  readonly replication: Replication;
  readonly source: LocalSource;
  readonly target: ReplicaTarget;
  /** Aborts the signal if the whole target is unusable. */
  checkTarget(): Promise<void>;
  confirmCurrent(version: LocalVersion): Promise<void>;
  checkListed(version: LocalVersion): Promise<string | undefined>;
  onSettled(): void;
  onSent(version: LocalVersion, targetId: string): void;
}

export class Sender {
  readonly scheduler: Scheduler;
  refusal: string | undefined;
  readonly #options: SenderOptions;
  readonly #copier: Copier<VersionRef, LocalVersion>;
  readonly #outcomes: PendingOutcome[] = [];
  readonly #flush = coalesce(() =>
    settlePending(this.#options.bucket, this.#outcomes.splice(0)).then(this.#options.onSettled),
  );
  readonly #flushSoon = coalesce(() =>
    pause(this.#options.clock, BATCH_MS, this.#options.signal).then(this.#flush),
  );

  constructor(options: SenderOptions) {
    this.#options = options;
    this.#copier = new Copier(options.source, options.target, options.slots.largeVersions);
    this.scheduler = new Scheduler(options, this);
  }

  sendKey(items: readonly PendingVersion[], previous: KeyTask | undefined, slots: Semaphore) {
    const sent = this.#sendInOrder(items, previous).finally(() => slots.release());
    // If an outcome cannot be recorded, its version is still queued.
    return sent.finally(this.#flushSoon).catch(describeError);
  }

  async #sendInOrder(items: readonly PendingVersion[], previous: KeyTask | undefined): KeyTask {
    const { signal } = this.#options;
    let blockedBy = await previous;
    const order = { isChecked: false };
    for (const item of items) {
      if (signal.aborted) break;
      if (blockedBy !== undefined) await this.#fail(item, blockedBy);
      else blockedBy = await this.#send(item, order).catch((error) => this.#onError(item, error));
    }
    return blockedBy;
  }

  async #send(item: PendingVersion, order: { isChecked: boolean }): Promise<undefined> {
    const { source, target, replication, onSent, checkListed } = this.#options;
    const version = await source.describePending(item);
    // The page can be older than the outcome of the key's previous task.
    if (version === undefined || !isQueued(version.indexed.delivery)) return;
    const earlierId = version.receipt.targetId;
    if (!isSelected(replication, version)) {
      if (earlierId !== undefined) await target.update(version, earlierId);
      await this.#settle(version, { state: "skipped" });
      return;
    }
    const targetId = await this.#copier.send(version, earlierId);
    if (target.keepsOrder) await this.#options.confirmCurrent(version);
    if (!target.keepsOrder && !version.isCurrent && targetId !== earlierId && !order.isChecked) {
      // This copy now hides any newer one, which must therefore be sent again (invariant X39).
      const hidden = await source.findNewerCopy(version);
      if (hidden !== undefined) {
        await this.#settle(hidden, { state: "pending", receipt: "" });
        this.scheduler.requestKey(item.key);
      }
      order.isChecked = true;
    }
    if (this.refusal !== undefined) this.scheduler.retrySoon();
    this.refusal = undefined;
    onSent(version, targetId);
    const { key, sequence, revision } = version;
    const receipt = formatReceipt(version, { targetId });
    // The receipt is stored with a failure too, so that a retry does not duplicate the copy.
    const error = target.keepsOrder ? undefined : await checkListed(version).catch(describeError);
    if (error !== undefined && item.error === undefined) this.scheduler.retrySoon();
    const state = error === undefined ? "completed" : "failed";
    this.#outcomes.push({ key, sequence, revision, receipt, state, error });
    if (this.#outcomes.length >= MAX_OUTCOMES) await this.#flush();
    else void this.#flushSoon();
  }

  /** A temporary error holds back the key's later versions, to keep their order. */
  async #onError(item: PendingVersion, error: unknown): KeyTask {
    const { signal, checkTarget } = this.#options;
    const reason = describeError(error);
    if (!(error instanceof UncopyableError || isClusterError(error))) await checkTarget();
    if (signal.aborted) return reason;
    const isRemote = error instanceof S3ClientError;
    const isFull =
      isRemote && ([503, 507].includes(error.status ?? 0) || error.s3Code.includes("Quota"));
    if (isFull) this.refusal = reason;
    await this.#fail(item, reason);
    return isFull || isClusterError(error) || (isRemote && error.isTransient) ? reason : undefined;
  }

  async #fail(item: PendingVersion, error: string): Promise<void> {
    if (item.error === undefined || this.refusal !== undefined) this.scheduler.retrySoon();
    if (item.error !== error) await this.#settle(item, { state: "failed", error });
  }

  /** Outcomes that arrive during one write to the index share the next. */
  #settle(
    { key, sequence, revision }: VersionRef & { readonly revision: number },
    outcome: Pick<PendingOutcome, "state" | "error" | "receipt">,
  ): Promise<void> {
    this.#outcomes.push({ key, sequence, revision, ...outcome });
    return this.#flush();
  }
}

export function isSelected({ rules }: Replication, version: LocalVersion): boolean {
  return (
    findRule(rules, version.key, version.isDeleteMarker ? undefined : version.tags) !== undefined
  );
}

/** Omits the object's name, which could leave no room for the cause. */
export function describeError(error: unknown): string {
  const text = error instanceof S3ClientError && error.status ? error.problem : messageOf(error);
  return toWellFormed(flattenMessage(text).slice(0, MAX_REASON_LENGTH));
}
