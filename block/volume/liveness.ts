/**
 * Tells live attachments from those of crashed processes, without comparing clocks (invariant B10).
 *
 * An attachment counts as live for as long as it has an entry in the volume's record. A process
 * probes an entry by advancing its renewal counter to an odd value, and the attachment answers by
 * advancing it again. The prober removes an entry whose counter stays unchanged.
 */
import { sleep } from "../../cluster/base/clock.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Catalog } from "./catalog.ts";
import type { BlockEnvironment } from "./environment.ts";
import { type AttachmentEntry, formatSpec, type VolumeRecord, type VolumeRef } from "./record.ts";

/** How often an attachment looks for a probe, in case it has missed the wakeup. */
export const ATTACHMENT_POLL_MS = 5_000;
const EXPIRY_MS = 4 * ATTACHMENT_POLL_MS;
const MIN_POLL_MS = 5;
const MAX_POLL_MS = 1_000;

/** Attachments prevent an operation. They may belong to crashed processes. */
export class AttachedError extends OperationError {
  readonly volume: VolumeRef;
  readonly entries: readonly AttachmentEntry[];

  constructor(volume: VolumeRef, entries: readonly AttachmentEntry[], message: string) {
    super("BUSY", message);
    this.volume = volume;
    this.entries = entries;
  }
}

/** Throws if a matching attachment exists. By default, attached snapshots do not count. */
export function checkDetached(
  volume: VolumeRecord,
  {
    matches = ({ snapshot }: AttachmentEntry): boolean => snapshot === undefined,
    advice = "disconnect its clients first",
  } = {},
): void {
  const entries = volume.attachments.filter(matches);
  const [first] = entries;
  if (first === undefined) return;
  const spec = formatSpec({ name: volume.name, snapshot: first.snapshot });
  throw new AttachedError(
    volume,
    entries,
    `volume ${spec} is attached by ${first.label}; ${advice}`,
  );
}

/**
 * Throws if a host may have the volume's data cached. An iSCSI initiator that has lost its sessions
 * keeps its file system mounted, and sends its queued writes when it logs in again.
 */
export function checkUnused(volume: VolumeRecord): void {
  const [initiator] = volume.initiators?.keys() ?? [];
  if (initiator !== undefined)
    throw new OperationError(
      "BUSY",
      `${initiator} has access to volume ${volume.name}; unmap the volume or revoke the access first`,
    );
  checkDetached(volume);
}

export function answerProbe(catalog: Catalog, ref: VolumeRef, id: string): Promise<VolumeRecord> {
  return advanceCounters(catalog, ref, (entry) => entry.id === id && isProbed(entry));
}

export interface ProbeOptions {
  readonly signal?: AbortSignal | undefined;
  /** A user is waiting: wake the attachments, and log the reason for a delay. */
  readonly isUrgent?: boolean;
}

/** Resolves once each of the attachments has answered a probe or has been removed. */
export async function expireAttachments(
  environment: BlockEnvironment,
  ref: VolumeRef,
  entries: readonly AttachmentEntry[],
  { signal, isUrgent = false }: ProbeOptions,
): Promise<void> {
  const { clock, log, wakeups } = environment;
  const catalog = new Catalog(environment);
  const ids = new Set(entries.map(({ id }) => id));
  let volume = await advanceCounters(catalog, ref, (each) => ids.has(each.id) && !isProbed(each));
  const probes = new Map(volume.attachments.map(({ id, renewals }) => [id, renewals]));
  const isSilent = ({ id, renewals }: AttachmentEntry) =>
    ids.has(id) && renewals === probes.get(id);
  if (isUrgent) wakeups.send(ref.name);
  // Only the sleeps between successful polls count, as in the eviction of a lock holder (invariant R6).
  for (let silentMs = 0; silentMs < EXPIRY_MS;) {
    const silent = volume.attachments.find(isSilent);
    if (silent === undefined) return;
    const delayMs = isUrgent ? Math.min(silentMs + MIN_POLL_MS, MAX_POLL_MS) : MAX_POLL_MS;
    if (isUrgent && silentMs >= MAX_POLL_MS && silentMs < 2 * MAX_POLL_MS)
      log.info(
        `waiting up to ${EXPIRY_MS / 1_000} s for ${silent.label}, which has attached volume ${ref.name} but does not respond`,
      );
    await sleep(clock, delayMs);
    signal?.throwIfAborted();
    silentMs += delayMs;
    volume = await catalog.require(ref);
  }
  await catalog.update(ref, (current) => {
    return { ...current, attachments: current.attachments.filter((entry) => !isSilent(entry)) };
  });
}

function isProbed({ renewals }: AttachmentEntry): boolean {
  return renewals % 2 === 1;
}

function advanceCounters(
  catalog: Catalog,
  ref: VolumeRef,
  matches: (entry: AttachmentEntry) => boolean,
): Promise<VolumeRecord> {
  const advance = (volume: VolumeRecord): VolumeRecord => {
    if (!volume.attachments.some(matches)) return volume;
    const attachments = volume.attachments.map((entry) =>
      matches(entry) ? { ...entry, renewals: entry.renewals + 1 } : entry,
    );
    return { ...volume, attachments };
  };
  return catalog.update(ref, advance, { isProbe: true });
}
