/**
 * `kelp check`: runs the checkers of all services, and records the outcome for `kelp health`.
 * Findings are passed on as they appear, so memory use does not depend on their number.
 *
 * A "subject" is a bucket, volume, file system, catalog or the key store (see client/damage.ts). A
 * check changes no data, but updates three records:
 *
 * - Each service's damage list names the subjects that are damaged.
 * - The loss list names data that may be gone even after a repair (invariant L30).
 * - The map lists the PGs that were declared lost. A complete check that leaves nothing to repair
 *   marks them as checked, and forgets them if it finds no damage at all (invariant L14).
 */
import { CheckClient, type CheckClientOptions } from "../../client/check-client.ts";
import type { ClusterClient, ObjectAddress } from "../../client/cluster-client.ts";
import {
  type CheckContext,
  type Checker,
  type Finding,
  formatSubject,
  isUnavailable,
  type Subject,
} from "../../client/damage.ts";
import { isMissing, REQUIRE_OBJECT } from "../../client/required-object.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import {
  type DamageEntry,
  MAX_DAMAGE_ENTRIES,
  updateDamageList,
} from "../../cluster/coordination/damage-list.ts";
import {
  addLoss,
  concerns,
  dateLoss,
  type Loss,
  readLosses,
} from "../../cluster/coordination/loss-list.ts";
import type { ServiceRole } from "../../cluster/coordination/paths.ts";
import { isInLostPg, wasInLostPg } from "../../cluster/map/lost-pgs.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import { APPLICATION_BY_ROLE } from "../../cluster/map/pool-info.ts";
import type { Command } from "../../cluster/message/command.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { parseBucketObjectName } from "../../gateway/store/bucket-record.ts";
import { loadBackup, salvageBackup } from "../recovery/catalog-backup.ts";
import { formatBucketName } from "../view/buckets.ts";
import { Checkpoint } from "./checkpoint.ts";

const CATALOG_NAMES = { gateway: "buckets", nbd: "volumes", nfs: "file-systems" } as const;

export interface CheckAccess {
  readonly zookeeper: ZooKeeperClient;
  readonly client: CheckClientOptions["client"] & Pick<ClusterClient, "commandPg">;
  readonly controller: {
    execute(command: Command): Promise<unknown>;
    audit(text: string): Promise<void>;
  };
  readonly checkers: ReadonlyMap<ServiceRole, Checker>;
}

export interface CheckOptions extends Pick<CheckContext, "report" | "signal"> {
  /** Also reports what depends on this PG, and checks only the service that uses its pool. */
  readonly pg?: PgId | undefined;
  /** Checks only this subject. `checkers` must then have only its service. */
  readonly subject?: Subject | undefined;
  /** `activity` is for example "Checking bucket photos". */
  readonly onProgress: (activity: string, itemCount: number) => void;
  /** Called with the start time of the interrupted check that this one continues. */
  readonly onResume: (startedMs: number) => void;
}

/** The number of findings in each state, and of those that a repair would act on. */
export type FindingCounts = Record<Finding["state"] | "repairable", number>;

export interface CheckSummary extends FindingCounts {
  /** False if some data could not be examined, so that there may be more damage. */
  readonly isComplete: boolean;
  /** The PGs that had been declared lost. */
  readonly lostPgs: readonly string[];
  /** Includes earlier losses. Undefined if the credential may not read them. */
  readonly losses: readonly Loss[] | undefined;
}

export async function checkCluster(
  access: CheckAccess,
  options: CheckOptions,
): Promise<CheckSummary> {
  const pass = new CheckPass(access, options);
  if (isWholeCluster(options)) await pass.loadCheckpoint();
  return await pass.run();
}

function isWholeCluster({ pg, subject }: CheckOptions): boolean {
  return pg === undefined && subject === undefined;
}

/** Whether other subjects depend on this one. The key store counts as a catalog. */
export function isCatalog({ kind }: Subject): boolean {
  return kind === "catalog" || kind === "key-store";
}

export interface Outcome extends FindingCounts {
  /** The message of the first damaged finding. */
  message?: string;
}

/** `isReported` means that the subject was in the damage list before its service was checked. */
type SubjectCheck = (checker: Checker, subject: Subject, isReported: boolean) => Promise<Outcome>;

/** One pass over the subjects. Its client remembers unavailable PGs and corrupt objects. */
export class CheckPass {
  readonly client: CheckClient;
  readonly context: CheckContext;
  /** The map at the start. Losses that are declared later need another check. */
  readonly map: OsdMap;
  readonly counts = createCounts();
  /** Only a check of the whole cluster has a checkpoint. */
  checkpoint: Checkpoint | undefined;
  readonly #access: CheckAccess;
  readonly #options: CheckOptions;
  #progress = { activity: "Checking", itemCount: 0 };
  /**
   * Whether a finding needs a repair. The lost PGs must then stay in the map, or the repair would
   * take lost data for holes.
   */
  #isRepairPending = false;
  readonly #recordedLosses = new Map<string, Promise<void>>();

  constructor(
    access: CheckAccess,
    options: CheckOptions,
    map = assertDefined(access.client.map, "the cluster map"),
  ) {
    const { zookeeper } = access;
    const { pg, signal } = options;
    this.#access = access;
    this.#options = options;
    this.map = map;
    this.client = new CheckClient({ client: access.client, clock: zookeeper.clock, signal });
    const isSelected = (pool: PoolId, object: string): boolean =>
      pool === pg?.pool && this.client.locate(pool, object).seed === pg.seed;
    this.context = {
      client: this.client,
      signal,
      isSelected: pg && isSelected,
      isLost: (pool, object) => isInLostPg(map, pool, object),
      wasLost: (pool, object) => wasInLostPg(map, pool, object),
      readBackup: (address) => this.#salvageCatalogBackup(address),
      recordLoss: this.#recordLoss,
      // Without a checkpoint, every subject is checked from its start.
      resume: (_, check) => check(),
      yieldTurn: async () => {
        await new Promise<void>((resolve) => zookeeper.clock.soon(resolve));
        signal.throwIfAborted();
      },
      report: (finding) => {
        countFinding(this.counts, finding);
        this.#isRepairPending ||= needsRepair(finding);
        options.report(finding);
      },
      onProgress: (count) => {
        this.#progress.itemCount += count;
        options.onProgress(this.#progress.activity, this.#progress.itemCount);
      },
    };
  }

  readonly #recordLoss: CheckContext["recordLoss"] = async (subject, message, location) => {
    // A partial check records nothing. It neither repairs data nor clears the lost PGs, so the
    // evidence stays for a full check.
    if (!isWholeCluster(this.#options)) return;
    const { zookeeper } = this.#access;
    const range = location?.type === "key-range" ? location : undefined;
    const loss = { target: formatLossTarget(subject), message, range };
    // Each loss is written once per pass, and every caller waits for that write.
    const id = JSON.stringify(loss);
    const add = (recordedMs: number) => addLoss(zookeeper, { ...loss, recordedMs });
    if (!this.#recordedLosses.has(id)) this.#recordedLosses.set(id, dateLoss(zookeeper).then(add));
    await this.#recordedLosses.get(id);
  };

  /**
   * Returns the readable entries of the coordinator's copy of a catalog. Records a loss if that
   * copy is damaged and the catalog itself is lost or missing.
   *
   * A damaged copy must not fail the repair, because it is replaced only afterwards
   * (invariant L13).
   */
  async #salvageCatalogBackup(address: ObjectAddress) {
    const stored = await loadBackup(this.#access.zookeeper, address);
    if (!stored.isDamaged) return salvageBackup(stored);
    const isBackupNeeded = await this.#isLostOrMissing(address);
    if (isBackupNeeded) {
      const message = "this backup is damaged, so records may be missing or outdated";
      await this.context.recordLoss({ kind: "catalog", name: stored.path }, message);
    }
    return salvageBackup(stored);
  }

  async #isLostOrMissing(address: ObjectAddress): Promise<boolean> {
    if (this.context.isLost(address.pool, address.object)) return true;
    return isMissing(await this.client.operate(address, [...REQUIRE_OBJECT, { type: "stat" }]));
  }

  async loadCheckpoint(): Promise<void> {
    this.checkpoint = new Checkpoint(this.#access.zookeeper, this.map);
    const startedMs = await this.checkpoint.load(this.client);
    if (startedMs !== undefined) this.#options.onResume(startedMs);
  }

  /**
   * Checks every subject with `check`, and updates the damage lists. A complete check of the whole
   * cluster also deletes the checkpoint, and clears the lost PGs unless a repair is pending.
   */
  async run(
    check: SubjectCheck = (checker, subject) => this.checkSubject(checker, subject),
  ): Promise<CheckSummary> {
    const { pg, subject } = this.#options;
    const { map, counts } = this;
    const application = pg && map.poolSettings.get(pg.pool)?.application;
    for (const [role, checker] of this.#access.checkers) {
      if (pg === undefined || application === APPLICATION_BY_ROLE[role])
        await this.#checkService(role, checker, check);
    }
    const isWhole = isWholeCluster(this.#options);
    const lost = isWhole ? [...pgEntries(map.lostPgs)].map(([id]) => id) : [];
    const isComplete = await this.#isComplete(lost);
    if (isComplete) await this.checkpoint?.discard();
    const hasDamage = counts.damaged > 0;
    const canForgetLosses = isWhole && !hasDamage && map.checkedLostPgs.size > 0;
    const hasPgsToClear = lost.length > 0 || canForgetLosses;
    if (isComplete && !this.#isRepairPending && hasPgsToClear) {
      await this.#access.controller.execute({ type: "lostPgsClear", epoch: map.epoch, hasDamage });
    }
    const recorded = await ignoreError("NOAUTH", readLosses(this.#access.zookeeper));
    const losses = recorded?.filter(
      (loss) => !subject || concerns(loss, formatLossTarget(subject)),
    );
    return { ...counts, isComplete, lostPgs: lost.map(formatPgId), losses };
  }

  /** Yields the subjects to check. A failed listing is reported as a finding, and ends early. */
  async *listSubjects(role: ServiceRole, checker: Checker): AsyncGenerator<Subject> {
    try {
      const { subject } = this.#options;
      yield* subject ? [subject] : checker.listSubjects(this.context);
    } catch (error) {
      this.context.report(this.toFinding({ kind: "catalog", name: CATALOG_NAMES[role] }, error));
    }
  }

  /**
   * Checks one subject, and returns its counts. A failure becomes a finding. Damage in a catalog
   * deletes the checkpoint.
   */
  readonly checkSubject = async (
    checker: Checker,
    subject: Subject,
    overrides: Partial<CheckContext> = {},
  ): Promise<Outcome> => {
    const outcome: Outcome = createCounts();
    const report = (finding: Finding): void => {
      countFinding(outcome, finding);
      if (finding.state === "damaged") outcome.message ??= finding.message;
      this.context.report(finding);
    };
    this.startActivity(`Checking ${formatSubject(subject)}`);
    const isIntact = () => outcome.damaged + outcome.unavailable === 0 && !this.#mayMissReverts();
    const resume = this.checkpoint?.track(formatSubject(subject), isIntact) ?? this.context.resume;
    try {
      await checker.check(subject, { ...this.context, resume, ...overrides, report });
    } catch (error) {
      report(this.toFinding(subject, error));
    }
    if (this.checkpoint && this.#mayMissReverts()) this.checkpoint.hasUnavailablePg = true;
    if (isCatalog(subject) && outcome.damaged > 0) await this.checkpoint?.discard();
    return outcome;
  };

  /** Starts a new line of progress. Throws if the check was cancelled. */
  startActivity(activity: string): void {
    this.context.signal.throwIfAborted();
    this.#progress = { activity, itemCount: 0 };
    this.context.onProgress(0);
  }

  /**
   * Turns an error into an "unavailable" finding, so that one failure does not hide the damage of
   * other subjects. Throws instead if the check was cancelled.
   */
  toFinding(subject: Subject, error: unknown): Finding {
    this.context.signal.throwIfAborted();
    const message = messageOf(error);
    return { subject, location: { type: "all" }, state: "unavailable", message };
  }

  /**
   * Checks a service's subjects. Adds the damaged ones to its list, and removes the resolved ones.
   */
  async #checkService(role: ServiceRole, checker: Checker, check: SubjectCheck): Promise<void> {
    const update = (change: Parameters<typeof updateDamageList>[2]) =>
      updateDamageList(this.#access.zookeeper, role, change);
    // Read the list, with an update that changes nothing. Only these entries can be resolved: one
    // that is added later may describe damage that this pass has missed.
    const listedAtStart = await update((entries) => entries);
    const unseen = new Set(listedAtStart.map(({ subject }) => subject));
    const resolved = new Set<string>();
    const damaged: DamageEntry[] = [];
    const unavailableAtStart = this.counts.unavailable;
    let hasDamagedCatalog = false;
    for await (const subject of this.listSubjects(role, checker)) {
      const name = formatSubject(subject);
      const wasListed = unseen.delete(name);
      const outcome = await check(checker, subject, wasListed);
      if (outcome.message !== undefined) {
        const entry = { subject: name, message: outcome.message };
        damaged.push(entry);
        hasDamagedCatalog ||= isCatalog(subject);
        await update((entries) => [...entries, entry]);
      } else if (wasListed && outcome.unavailable === 0) resolved.add(name);
    }
    // Checkers skip the objects of a selected PG, so such a pass proves nothing intact.
    if (this.#options.pg !== undefined) return;
    const isListingComplete =
      this.#options.subject === undefined &&
      !hasDamagedCatalog &&
      this.counts.unavailable === unavailableAtStart;
    // A subject that a complete listing lacks has been removed.
    if (isListingComplete) for (const name of unseen) resolved.add(name);
    await update((entries) => [
      // The list keeps the first entry of each subject, so this pass's messages go first.
      ...damaged.slice(0, MAX_DAMAGE_ENTRIES),
      ...entries.filter(({ subject }) => !resolved.has(subject)),
    ]);
  }

  /**
   * Whether this pass could overlook metadata that has reverted to an outdated replica after a
   * loss. Checkers detect that in pool listings, which skip unavailable PGs without a finding.
   */
  #mayMissReverts(): boolean {
    const { lostPgs, checkedLostPgs } = this.map;
    return lostPgs.size + checkedLostPgs.size > 0 && this.client.hasUnavailablePg;
  }

  /** Whether this pass has examined all data, including that of the PGs that were declared lost. */
  async #isComplete(lostPgs: readonly PgId[]): Promise<boolean> {
    if (this.counts.unavailable > 0) return false;
    if (this.checkpoint?.hasUnavailablePg) return false;
    try {
      for (const pg of lostPgs) await this.client.requireActive(pg);
      return true;
    } catch (error) {
      if (!isUnavailable(error)) throw error;
      return false;
    }
  }
}

/** Returns a subject's name in the loss list. Pins of backups match it (see repository/pins.ts). */
function formatLossTarget({ kind, name }: Subject): string {
  if (kind === "volume") return `volume:${name}`;
  if (kind === "file-system") return `fs:${name}`;
  const bucket = kind === "bucket" ? parseBucketObjectName(`bucket.${name}`) : undefined;
  return bucket ? `s3://${formatBucketName(bucket)}` : formatSubject({ kind, name });
}

export function createCounts(): FindingCounts {
  return { damaged: 0, unavailable: 0, degraded: 0, dependent: 0, repairable: 0 };
}

/** Whether the lost PGs must stay in the map until this finding has been repaired. */
function needsRepair({ state, subject, location, repair, isRepairBlocked }: Finding): boolean {
  // A missing stripe stays recognizable without the list of lost PGs.
  if (location.type === "key" && !isRepairBlocked) return false;
  if (state !== "damaged") return false;
  // A damaged catalog hides its subjects, which may need a repair.
  return repair !== undefined || isRepairBlocked || isCatalog(subject);
}

function countFinding(counts: FindingCounts, { state, repair }: Finding): void {
  counts[state] += 1;
  if (state === "damaged" && repair !== undefined) counts.repairable += 1;
}
