/** Restores what Kelp reports as restorable, and compares it with the models. */
import { expect } from "vitest";
import { listKeptBackups } from "../../../admin/backup/kept-backups.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import {
  formatInstant,
  parseTarget,
  type RestoreView,
  type SubjectView,
} from "../../../admin/view/history.ts";
import { randomPick } from "../../../cluster/base/prng.ts";
import { DAY_MS, MINUTE_MS } from "../../../cluster/base/units.ts";
import { BULK, type Subject, type World } from "./world.ts";

const HISTORY_MS = 7 * DAY_MS;
/** The oldest snapshot stands for the start of the period, and a nearly full pool gets one a day. */
const MAX_HISTORY_MS = HISTORY_MS + 3 * DAY_MS;
/** An unfinished restore keeps its snapshot for 14 days (invariant H16). */
const MAX_HOLD_MS = 15 * DAY_MS;
/** The time that Kelp reports for a snapshot or a backup may differ this much from that of its data. */
export const TOLERANCE_MS = 2 * MINUTE_MS;
const MIN_REFUSING_RATIO = 0.8;
const REMOVE = { bucket: "bucket destroy", volume: "volume rm", fs: "fs rm" };

/** Kelp refuses to restore an empty bucket. */
const mayBeEmpty = ({ model }: Subject, atMs: number) =>
  model.listMismatches(new Map(), atMs - TOLERANCE_MS, atMs + TOLERANCE_MS).length === 0;

const lacksRoomForBackup = ({ warnings, notes }: RestoreView) =>
  [...warnings, ...notes].some((remark) => remark.includes("does not fit"));

type Preview = RestoreView & { readonly atMs: number };

export class Drills {
  /** Times at which the jobs had caught up, and no user was writing. */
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
    await this.#world.expectContents(subject, Date.now());
    await this.#restoreHistory(subject);
    if (this.#world.isRemoteUp) await this.#restoreBackup(subject);
  }

  async listBackups({ target }: Subject) {
    const { backups, problems } = await this.#world.site.withContext((context) =>
      runOperation(context, listKeptBackups, { target }),
    );
    expect(problems, `the backups of ${target}`).toEqual([]);
    return backups;
  }

  async #restoreHistory(subject: Subject): Promise<void> {
    const { site, prng, isRemoteUp } = this.#world;
    const { target } = subject;
    const views: SubjectView[] = await site.json("history");
    const { sinceMs = Infinity } =
      views.find((view) => view.target === target && !view.removedAtMs) ?? {};
    const damagedMs = this.damagedUntilMs.get(subject) ?? 0;
    const promisedMs = Math.max(
      Date.now() - HISTORY_MS,
      this.#world.startMs + 2 * DAY_MS,
      damagedMs,
    );
    if (promisedMs < Date.now())
      expect(sinceMs, `the start of the history of ${target}`).toBeLessThan(
        promisedMs + TOLERANCE_MS,
      );
    const outdatedMs = subject.model.findNextChange(sinceMs + TOLERANCE_MS);
    const isHeld = Date.now() - (this.#refusedAtMs.get(subject) ?? 0) < MAX_HOLD_MS;
    if (!isHeld)
      expect(Date.now() - outdatedMs, `the history of ${target} expires`).toBeLessThan(
        MAX_HISTORY_MS,
      );
    // Each refused restore of a held snapshot would hold it for longer.
    const firstMs = Math.max(sinceMs, isHeld ? promisedMs : damagedMs);
    const times = this.quietTimes.filter((atMs) => atMs >= firstMs && !mayBeEmpty(subject, atMs));
    if (times.length === 0) return;
    const atMs = randomPick(prng, times);
    const line = `restore ${target} --at ${formatInstant(atMs)}`;
    const preview = await this.#attempt(`${line} --dry-run`, subject, atMs);
    if (preview === undefined) return;
    const { usedMs, warnings, notes } = preview;
    const changedMs = subject.model.findNextChange(usedMs + TOLERANCE_MS);
    // Thinning keeps six snapshots for each doubling of their age.
    if (!warnings.some((warning) => warning.includes("skipped")))
      expect(atMs - changedMs, `${line} does not warn`).toBeLessThan(
        DAY_MS + (Date.now() - atMs) / 3,
      );
    const backups = isRemoteUp ? await this.listBackups(subject) : [];
    const newer = backups.filter(
      ({ createdMs }) => createdMs > changedMs && createdMs < atMs - TOLERANCE_MS,
    );
    if (!lacksRoomForBackup(preview))
      expect(newer, `${line} ignores a newer backup: ${[...warnings, ...notes]}`).toEqual([]);
    await this.#restoreCopy(subject, `${line} --to ${target}-copy`, usedMs, { ...preview, atMs });
  }

  /** Returns undefined if the cluster is too full for the restore. */
  async #attempt(line: string, { model }: Subject, atMs: number): Promise<RestoreView | undefined> {
    const world = this.#world;
    const { exitCode, out, err } = await world.site.attempt(`${line} --json`);
    if (exitCode === 0) return JSON.parse(out);
    expect(out + err, `kelp ${line}`).toMatch(/the restore needs|is full/);
    const isLarge = model.listNames(atMs).some((name) => name.startsWith(BULK));
    const isTight = isLarge || world.site.wasFull || world.site.usedRatio > MIN_REFUSING_RATIO;
    expect(isTight, `kelp ${line} has room: ${err}`).toBe(true);
    world.count("restores without room");
    return undefined;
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
    await this.#restoreCopy(subject, command.slice("kelp ".length), createdMs);
  }

  async #restoreCopy(subject: Subject, line: string, expectedMs: number, preview?: Preview) {
    const world = this.#world;
    const { site } = world;
    const copy = line.split(" ").at(-1) ?? "";
    const { kind, name } = parseTarget(copy);
    world.trace(`drill: kelp ${line}`);
    const report = await this.#attempt(`${line} --yes`, subject, expectedMs);
    if (report !== undefined) {
      // A backup may fit in place and not as a copy, or only in one of two attempts.
      const isOtherSource = preview && lacksRoomForBackup(preview) !== lacksRoomForBackup(report);
      if (isOtherSource) {
        world.count("restores from another source than their preview");
        const [snapshot, backup] = lacksRoomForBackup(report)
          ? [report, preview]
          : [preview, report];
        expect(snapshot.usedMs, `${line} uses the older source`).toBeLessThan(backup.usedMs);
        expect(report.usedMs, `${line} uses no later state`).toBeLessThan(
          preview.atMs + TOLERANCE_MS,
        );
      }
      const atMs = isOtherSource ? report.usedMs : expectedMs;
      // A restored file system admits no clients.
      if (kind === "fs") await site.run(`fs set ${name} --clients 127.0.0.1 --trust-loopback`);
      await world.expectContents(subject, atMs - TOLERANCE_MS, atMs + TOLERANCE_MS, copy);
      world.count(line.includes("--from-backup") ? "restored backups" : "restored times");
    } else if (kind === "fs") this.#refusedAtMs.set(subject, Date.now());
    await site.attempt(`${REMOVE[kind]} ${name} --yes`);
    await site.attempt(`history purge ${copy} --yes`);
  }
}
