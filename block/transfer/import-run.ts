/**
 * One process's attempt at an import, of a raw image, a diff or a backup.
 *
 * `VolumeRecord.transfer` keeps the volume unusable until the import is complete. Only a process
 * with the same input may continue an import. It becomes the owner and ends the previous owner's
 * attachment, so that process can neither take the lock again nor complete the import (invariant B7).
 */
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import type { Attachment } from "../volume/attachment.ts";
import { checkNotRemoving, maxSizeFor, type VolumeRecord } from "../volume/record.ts";
import { addSnapshot } from "../volume/snapshots.ts";
import type { Volumes } from "../volume/volumes.ts";
import { type Extent, type Input, MAX_IN_FLIGHT, type TransferOptions } from "./transfer.ts";

const CHECKPOINT_MS = 1_000;
/** The source of an input that has no fingerprint. Such an import cannot be resumed. */
const UNKNOWN_SOURCE = "";

export interface ImportStep {
  readonly extents: readonly Extent[];
  /** The offset in the input at which the import resumes once this step is stored. */
  readonly position: number;
}
type ImportSteps = AsyncIterable<ImportStep>;

export interface ImportContext extends TransferOptions {
  readonly volumes: Volumes;
  readonly input: Pick<Input, "size" | "fingerprint">;
  readonly format: "raw" | "diff" | "backup";
}

/** Returns the value for `transfer.source`. */
export async function identifySource({ input, format }: ImportContext): Promise<string> {
  const fingerprint = await input.fingerprint();
  return fingerprint === undefined ? UNKNOWN_SOURCE : `${format}:${fingerprint}`;
}

export class ImportRun {
  readonly #context: ImportContext;
  readonly #transfer: NonNullable<VolumeRecord["transfer"]>;
  #volume: VolumeRecord;
  #position: number;

  /** Takes over the volume's unfinished import. Returns undefined if there is none. */
  static async resume(context: ImportContext, name: string, source: string) {
    const { catalog } = context.volumes;
    if ((await catalog.read(name))?.transfer === undefined) return undefined;
    const claimed = await catalog.update({ name }, (volume) => {
      const { transfer, revision, snapshots } = volume;
      checkNotRemoving(volume);
      if (transfer?.source !== source || source === UNKNOWN_SOURCE) {
        const advice = snapshots.length > 0 ? "roll it back to a snapshot" : "remove it";
        throw new OperationError(
          "BUSY",
          `volume ${name} has an unfinished import that this input cannot resume; ` +
            `if that import is no longer running, ${advice} first`,
        );
      }
      const attachments = volume.attachments.filter(({ snapshot }) => snapshot !== undefined);
      return { ...volume, attachments, transfer: { ...transfer, owner: revision } };
    });
    return new ImportRun(context, claimed);
  }

  /** `volume` is the record that this process wrote to start or take over the import. */
  constructor(context: ImportContext, volume: VolumeRecord) {
    this.#context = context;
    this.#volume = volume;
    this.#transfer = volume.transfer as NonNullable<VolumeRecord["transfer"]>;
    this.#position = this.#transfer.offset;
    context.onProgress?.(this.#position, context.input.size);
  }

  get objectSize(): number {
    return this.#volume.objectSize;
  }

  /** How much of the input is stored. */
  get position(): number {
    return this.#position;
  }

  async resize(size: number): Promise<void> {
    if (size === this.#volume.size) return;
    const { volumes, signal } = this.#context;
    this.#volume = await volumes.resize(this.#volume.name, size, this.#checkOwner, signal);
  }

  /** Stores the steps, and grows the volume if they go beyond its end. */
  async store(steps: ImportSteps | ((attachment: Attachment) => ImportSteps)): Promise<void> {
    const { volumes } = this.#context;
    const { name } = this.#volume;
    const attachment = await volumes.attach({ name }, { prepare: this.#checkOwner });
    try {
      await this.#storeAll(attachment, typeof steps === "function" ? steps(attachment) : steps);
    } catch (error) {
      if (isOperationError(error, "DETACHED"))
        this.#checkOwner(await volumes.catalog.require({ name }));
      // If the checkpoint fails too, the import resumes from an earlier one. Report the first error.
      else await this.#saveCheckpoint(attachment).catch(() => {});
      throw error;
    } finally {
      await attachment.close();
    }
  }

  /** Makes the volume usable, and in the same change takes a snapshot if one is named. */
  async complete(snapshot?: string): Promise<VolumeRecord> {
    const { volumes, clock, signal } = this.#context;
    const { name } = this.#volume;
    if ((await identifySource(this.#context)) !== this.#transfer.source)
      throw new OperationError("IO", `the input changed while it was imported into volume ${name}`);
    return await volumes.changeLocked({ name, signal }, (current) => {
      const volume = { ...this.#checkOwner(current), transfer: undefined };
      return snapshot === undefined ? volume : addSnapshot(volume, snapshot, clock.wallMs());
    });
  }

  async #storeAll(attachment: Attachment, steps: ImportSteps): Promise<void> {
    const { clock, signal, input, onProgress } = this.#context;
    const running: { readonly stored: Promise<unknown>; readonly position: number }[] = [];
    let savedAtMs = clock.nowMs();
    const drainTo = async (count: number): Promise<void> => {
      for (const { stored, position } of running.slice(0, Math.max(0, running.length - count))) {
        await stored;
        running.shift();
        this.#position = position;
        onProgress?.(position, input.size);
        if (clock.nowMs() - savedAtMs < CHECKPOINT_MS) continue;
        await this.#saveCheckpoint(attachment);
        savedAtMs = clock.nowMs();
      }
    };
    try {
      let end = 0;
      for await (const { extents, position } of steps) {
        for (const { offset, length } of extents) {
          // An extent that goes backwards may overlap one in flight, which it must overwrite.
          if (offset < end) await drainTo(0);
          end = offset + length;
        }
        signal?.throwIfAborted();
        if (end > attachment.size) await this.#grow(attachment, end);
        const stored = waitForAll(extents.map((extent) => storeExtent(attachment, extent, signal)));
        stored.catch(() => {}); // Rethrown by drainTo.
        running.push({ stored, position });
        await drainTo(MAX_IN_FLIGHT - 1);
      }
      await drainTo(0);
    } finally {
      await Promise.allSettled(running.map(({ stored }) => stored));
    }
  }

  /** Grows to four times the needed size, because each resize is a handover of the lock. */
  async #grow(attachment: Attachment, end: number): Promise<void> {
    const maxSize = maxSizeFor(this.objectSize);
    const needed = Math.ceil(end / this.objectSize) * this.objectSize;
    await this.resize(Math.max(needed, Math.min(4 * needed, maxSize)));
    await attachment.refresh();
  }

  async #saveCheckpoint(attachment: Attachment): Promise<void> {
    // Acquiring the lock only to save an unchanged position could delay a cancellation.
    if (this.#position === this.#transfer.offset) return;
    const transfer = { ...this.#transfer, offset: this.#position };
    await attachment.updateRecord((volume) => ({ ...this.#checkOwner(volume), transfer }));
  }

  readonly #checkOwner = (volume: VolumeRecord): VolumeRecord => {
    const { name, id, transfer } = volume;
    checkNotRemoving(volume);
    if (id === this.#volume.id && transfer && transfer.owner === this.#transfer.owner)
      return volume;
    throw new OperationError(
      "BUSY",
      `another process has taken over or undone the import into volume ${name}`,
    );
  };
}

function storeExtent(attachment: Attachment, extent: Extent, signal: AbortSignal | undefined) {
  const options = signal && { signal };
  return extent.data === undefined
    ? attachment.writeZeroes(extent, options)
    : attachment.write(extent.offset, extent.data, options);
}
