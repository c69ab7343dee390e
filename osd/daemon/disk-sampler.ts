/**
 * Samples the service time of an OSD's disk, which the controller compares with its peers'.
 *
 * One fast commit proves that the disk is fast, and the watchdog commits even while the OSD is
 * idle. Slow commits may only have been queued, so the disk is then probed (invariant C27).
 */
import type { Clock } from "../../cluster/base/clock.ts";
import type { ObjectStore, Transaction } from "../store/object-store.ts";

const SAMPLE_INTERVAL_MS = 10_000;
/** Below all of the controller's thresholds, so a more exact figure is not needed. */
const FAST_MS = 20;
const MAX_PROBES = 3;

type SampledStore = Pick<ObjectStore, "commit" | "probeDisk">;

export class DiskSampler {
  /** Undefined before the first sample, and after a failed probe. */
  serviceMs: number | undefined;
  readonly #store: SampledStore;
  readonly #clock: Clock;
  readonly #hasMetadataDevice: boolean;
  #fastestCommitMs = Infinity;
  #nextSampleAtMs: number;
  #isReported = false;

  constructor(store: SampledStore, clock: Clock, hasMetadataDevice: boolean) {
    this.#store = store;
    this.#clock = clock;
    this.#hasMetadataDevice = hasMetadataDevice;
    this.#nextSampleAtMs = clock.nowMs() + SAMPLE_INTERVAL_MS;
  }

  /** Commits the transaction and records its latency. */
  async commit(transaction: Transaction): Promise<void> {
    const startMs = this.#clock.nowMs();
    await this.#store.commit(transaction);
    this.recordCommit(this.#clock.nowMs() - startMs);
  }

  recordCommit(latencyMs: number): void {
    this.#fastestCommitMs = Math.min(this.#fastestCommitMs, latencyMs);
    if (this.#clock.nowMs() >= this.#nextSampleAtMs) void this.#sample();
  }

  /** Returns each sample only once, so that the controller never takes an old one for new. */
  takeSampleUs(): number | undefined {
    if (this.#isReported || this.serviceMs === undefined) return undefined;
    this.#isReported = true;
    return Math.round(this.serviceMs * 1_000);
  }

  async #sample(): Promise<void> {
    const nextAtMs = this.#clock.nowMs() + SAMPLE_INTERVAL_MS;
    this.#nextSampleAtMs = Infinity;
    // A probe can fail on a disk that is merely full. The store itself reports a failed disk.
    this.serviceMs = await this.#measure(nextAtMs).catch(() => undefined);
    this.#isReported = false;
    this.#fastestCommitMs = Infinity;
    this.#nextSampleAtMs = nextAtMs;
  }

  async #measure(deadlineMs: number): Promise<number | undefined> {
    if (this.#store.probeDisk === undefined) return undefined;
    // With a metadata device, a commit does not have to touch the data disk.
    let fastestMs = this.#hasMetadataDevice ? Infinity : this.#fastestCommitMs;
    for (let count = 0; count < MAX_PROBES && fastestMs > FAST_MS; count++) {
      fastestMs = Math.min(fastestMs, await this.#store.probeDisk());
      if (this.#clock.nowMs() >= deadlineMs) break;
    }
    return fastestMs;
  }
}
