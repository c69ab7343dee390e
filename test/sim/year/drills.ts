/** Restores what Kelp reports as restorable, and compares it with the models. */

import { listKeptBackups } from "../../../admin/backup/kept-backups.ts";
import { removeFileSystem, updateFileSystem } from "../../../admin/files/file-systems.ts";
import { listHistory, purgeHistory, restore } from "../../../admin/restore/operations.ts";
import { destroyBucket } from "../../../admin/s3/bucket-destroy.ts";
import { formatInstant, parseTarget, type RestoreView } from "../../../admin/view/history.ts";
import type { Shape } from "../../../admin/view/json-schema.ts";
import { removeVolume } from "../../../admin/volumes/volumes.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { randomPick } from "../../../cluster/base/prng.ts";
import { DAY_MS, MINUTE_MS } from "../../../cluster/base/units.ts";
import { isServiceError } from "../../../gateway/service-error.ts";
import { check, checkNone } from "./violation.ts";
import { BULK, type Subject, type World } from "./world.ts";

const HISTORY_MS = 7 * DAY_MS;
/** The oldest snapshot stands for the start of the period, and a nearly full pool gets one a day. */
const MAX_HISTORY_MS = HISTORY_MS + 3 * DAY_MS;
/** An unfinished restore keeps its snapshot for 14 days (invariant H16). */
const MAX_HOLD_MS = 15 * DAY_MS;
/** The time that Kelp reports for a snapshot or a backup may differ this much from that of its data. */
export const TOLERANCE_MS = 2 * MINUTE_MS;
const MIN_REFUSING_RATIO = 0.8;
const BACKUP_COMMAND = /^kelp restore \S+ --from-backup --at (\S+) --to (\S+)$/;

/** Kelp refuses to restore an empty bucket. */
const mayBeEmpty = ({ model }: Subject, atMs: number) =>
  model.listMismatches(new Map(), atMs - TOLERANCE_MS, atMs + TOLERANCE_MS).length === 0;

const lacksRoomForBackup = ({ warnings, notes }: RestoreView) =>
  [...warnings, ...notes].some((remark) => remark.includes("does not fit"));

type RestoreInput = Shape<typeof restore.input> & { readonly atMs: number };
type CopyInput = RestoreInput & { readonly to: string };

const formatCommand = ({ target, atMs, fromBackup }: RestoreInput) =>
  `kelp restore ${target} --at ${formatInstant(atMs)}${fromBackup ? " --from-backup" : ""}`;

export class Drills {
  /** Times at which the overdue jobs had run, and no user was writing. */
  readonly quietTimes: number[] = [];
  /** The subjects whose data was incomplete for a while, and when that was last. */
  readonly damagedUntilMs = new Map<Subject, number>();
  /** When a restore of a file system last failed for lack of space. */
  readonly #refusedAtMs = new Map<Subject, number>();
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  async run(subject: Subject): Promise<void> {
    await this.#world.expectContents(subject, this.#world.nowMs);
    await this.#restoreHistory(subject);
    if (this.#world.isRemoteUp) await this.#restoreBackup(subject);
  }

  async listBackups({ target }: Subject) {
    const { backups, problems } = await this.#world.site.run(listKeptBackups, { target });
    checkNone(problems, `the backups of ${target} have problems`);
    return backups;
  }

  async #restoreHistory(subject: Subject): Promise<void> {
    const { target } = subject;
    const firstMs = await this.#checkHistoryPeriod(subject);
    const times = this.quietTimes.filter((atMs) => atMs >= firstMs && !mayBeEmpty(subject, atMs));
    if (times.length === 0) return;
    const input = { target, atMs: randomPick(this.#world.prng, times) };
    const preview = await this.#attempt({ ...input, isDryRun: true }, subject, input.atMs);
    if (preview === undefined) return;
    await this.#checkFreshness(subject, input, preview);
    await this.#restoreCopy(subject, { ...input, to: `${target}-copy` }, preview.usedMs, preview);
  }

  /** Checks that the history covers its period and expires. Returns the first time to restore. */
  async #checkHistoryPeriod(subject: Subject): Promise<number> {
    const { site, startMs } = this.#world;
    const { target } = subject;
    const views = await site.run(listHistory, {});
    const { nowMs } = this.#world;
    const view = views.find((each) => each.target === target && !each.removedAtMs);
    const sinceMs = view?.sinceMs ?? Infinity;
    const damagedMs = this.damagedUntilMs.get(subject) ?? 0;
    const promisedMs = Math.max(nowMs - HISTORY_MS, startMs + 2 * DAY_MS, damagedMs);
    const isCovered = promisedMs >= nowMs || sinceMs < promisedMs + TOLERANCE_MS;
    check(isCovered, `the history of ${target} does not reach ${formatInstant(promisedMs)}`);
    const outdatedMs = subject.model.findNextChange(sinceMs + TOLERANCE_MS);
    const isHeld = nowMs - (this.#refusedAtMs.get(subject) ?? 0) < MAX_HOLD_MS;
    check(
      isHeld || nowMs - outdatedMs < MAX_HISTORY_MS,
      `the history of ${target} has not expired`,
    );
    // Each refused restore of a held snapshot would hold it for longer.
    return Math.max(sinceMs, isHeld ? promisedMs : damagedMs);
  }

  /** Checks that a restore warns about stale data, and prefers a newer backup to it. */
  async #checkFreshness(subject: Subject, input: RestoreInput, preview: RestoreView) {
    const { atMs } = input;
    const { usedMs, warnings, notes } = preview;
    const command = formatCommand(input);
    const changedMs = subject.model.findNextChange(usedMs + TOLERANCE_MS);
    // Thinning keeps six snapshots for each doubling of their age.
    const isFresh = atMs - changedMs < DAY_MS + (this.#world.nowMs - atMs) / 3;
    const warns = warnings.some((warning) => warning.includes("skipped"));
    check(isFresh || warns, `${command} uses ${formatInstant(usedMs)} without a warning`);
    if (!this.#world.isRemoteUp || lacksRoomForBackup(preview)) return;
    const newer = (await this.listBackups(subject)).filter(
      ({ createdMs }) => createdMs > changedMs && createdMs < atMs - TOLERANCE_MS,
    );
    check(newer.length === 0, `${command} ignores a newer backup: ${[...warnings, ...notes]}`);
  }

  /** Returns undefined if the cluster is too full for the restore. */
  async #attempt(input: RestoreInput, { model }: Subject, atMs: number) {
    const world = this.#world;
    const command = formatCommand(input);
    try {
      const report = await world.site.run(restore, { ...input, confirm: true });
      check(report.failed === 0, `${command} fails for ${report.failed} items`);
      return report;
    } catch (error) {
      if (!isOperationError(error, "FULL") && !isServiceError(error, "CLUSTER_FULL")) throw error;
      const isLarge = model.listNames(atMs).some((name) => name.startsWith(BULK));
      const isTight = isLarge || world.site.wasFull || world.site.usedRatio > MIN_REFUSING_RATIO;
      check(isTight, `${command} has room: ${error.message}`);
      world.count("restores without room");
      return undefined;
    }
  }

  /** Runs the command that the dashboard shows for a backup. */
  async #restoreBackup(subject: Subject): Promise<void> {
    const damagedMs = this.damagedUntilMs.get(subject) ?? 0;
    const backups = (await this.listBackups(subject)).filter(
      ({ command, createdMs }) =>
        command && createdMs > damagedMs && !mayBeEmpty(subject, createdMs),
    );
    if (backups.length === 0) return;
    const { command = "", createdMs } = randomPick(this.#world.prng, backups);
    const [, at = "", to = ""] = assertDefined(BACKUP_COMMAND.exec(command) ?? undefined, command);
    const input = { target: subject.target, atMs: Date.parse(at), to, fromBackup: true };
    await this.#restoreCopy(subject, input, createdMs);
  }

  async #restoreCopy(
    subject: Subject,
    input: CopyInput,
    expectedMs: number,
    preview?: RestoreView,
  ) {
    const world = this.#world;
    const { kind, name } = parseTarget(input.to);
    world.trace(`drill: ${formatCommand(input)}`);
    const report = await this.#attempt(input, subject, expectedMs);
    if (report !== undefined) {
      // A backup may fit in place and not as a copy, or only in one of two attempts.
      const isOtherSource = preview && lacksRoomForBackup(preview) !== lacksRoomForBackup(report);
      if (isOtherSource) this.#checkOtherSource(input, preview, report);
      const atMs = isOtherSource ? report.usedMs : expectedMs;
      // A restored file system admits no clients.
      if (kind === "fs")
        await world.site.run(updateFileSystem, {
          name,
          clients: ["127.0.0.1"],
          trustsLoopback: true,
        });
      await world.expectContents(subject, atMs - TOLERANCE_MS, atMs + TOLERANCE_MS, input.to);
      world.count(input.fromBackup ? "restored backups" : "restored times");
    } else if (kind === "fs") this.#refusedAtMs.set(subject, world.nowMs);
    await this.#removeCopy(input.to);
  }

  #checkOtherSource(input: RestoreInput, preview: RestoreView, report: RestoreView): void {
    const command = formatCommand(input);
    this.#world.count("restores from another source than their preview");
    const [snapshot, backup] = lacksRoomForBackup(report) ? [report, preview] : [preview, report];
    check(snapshot.usedMs < backup.usedMs, `${command} prefers a backup that is not newer`);
    check(report.usedMs < input.atMs + TOLERANCE_MS, `${command} uses a later state`);
  }

  /** After a refused restore, the copy may not exist. */
  async #removeCopy(target: string): Promise<void> {
    const { site } = this.#world;
    const { kind, name } = parseTarget(target);
    const ignoreMissing = (error: unknown): void => {
      const isMissing =
        isOperationError(error, "NOT_FOUND") || isServiceError(error, "BUCKET_NOT_FOUND");
      if (!isMissing) throw error;
    };
    if (kind === "bucket") await site.run(destroyBucket, { bucket: name }).catch(ignoreMissing);
    else if (kind === "volume") await site.run(removeVolume, { volume: name }).catch(ignoreMissing);
    else await site.run(removeFileSystem, { name }).catch(ignoreMissing);
    await site.run(purgeHistory, { target }).catch(ignoreMissing);
  }
}
