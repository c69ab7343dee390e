/**
 * `kelp check --repair` (invariant L14). See check.ts for the terms.
 *
 * The first pass checks each subject, and repairs it if its damage is certain, which requires that
 * none of its data is unavailable. The second pass reports what remains, and updates the damage
 * lists and the lost PGs. An ephemeral znode excludes a second repair.
 */

import {
  type CheckContext,
  type Checker,
  type Finding,
  formatSubject,
  type Subject,
} from "../../client/damage.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { REPAIR_LOCK_PATH, type ServiceRole } from "../../cluster/coordination/paths.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import {
  type CheckAccess,
  type CheckOptions,
  CheckPass,
  type CheckSummary,
  createCounts,
  isCatalog,
} from "./check.ts";

const SCRUB_POLL_MS = 200;

export interface RepairOptions extends Omit<CheckOptions, "pg" | "subject"> {
  /** Identifies this process to an operator who starts a second repair. */
  readonly label: string;
  /** Receives each finding that has a repair, before that repair starts. */
  readonly onPlanned: (finding: Finding) => void;
}

export type RepairResult =
  | {
      readonly type: "done";
      readonly summary: CheckSummary & { readonly repaired: readonly Subject[] };
    }
  | { readonly type: "busy"; readonly holder: string };

export async function repairCluster(
  access: CheckAccess,
  options: RepairOptions,
): Promise<RepairResult> {
  const { zookeeper } = access;
  const lock = zookeeper.create(REPAIR_LOCK_PATH, utf8(options.label), { mode: "EPHEMERAL" });
  const created = await ignoreError("NODEEXISTS", lock);
  if (created === undefined) {
    const held = await ignoreError("NONODE", zookeeper.getData(REPAIR_LOCK_PATH));
    // The holder has released the lock meanwhile.
    if (held === undefined) return await repairCluster(access, options);
    return { type: "busy", holder: Buffer.from(held.data).toString() };
  }
  // Stop at the first disconnection: the session could expire unnoticed, which releases the lock.
  const disconnected = new AbortController();
  const stopListening = zookeeper.onStatus(({ status }) => {
    const message = "the repair lost its connection to the coordinator; run it again";
    if (status !== "connected") disconnected.abort(new ClusterError("CONNECTION_LOST", message));
  });
  try {
    const signal = AbortSignal.any([options.signal, disconnected.signal]);
    return { type: "done", summary: await new Repair(access, { ...options, signal }).run() };
  } finally {
    stopListening();
    // After a disconnection, do not delete the lock: it may belong to another repair by now.
    if (!disconnected.signal.aborted) await zookeeper.delete(REPAIR_LOCK_PATH);
  }
}

interface RepairPlan {
  readonly subject: Subject;
  readonly message: string | undefined;
  /** The PGs that lack an object although they were not declared lost. */
  readonly unconfirmed: ReadonlyMap<string, PgId>;
}

/** What the first pass did with a subject. An "unchanged" one has findings, but was not repaired. */
type SubjectResult =
  | { readonly type: "intact" | "unchanged" | "repaired" }
  | { readonly type: "failed"; readonly finding: Finding };

class Repair {
  readonly #access: CheckAccess;
  readonly #options: RepairOptions;
  readonly #pass: CheckPass;
  /** The first pass's results, by formatted subject. */
  readonly #results = new Map<string, SubjectResult>();
  readonly #repaired: Subject[] = [];
  readonly #scrubbed = new Set<string>();

  constructor(access: CheckAccess, options: RepairOptions) {
    this.#access = access;
    this.#options = options;
    const report = (finding: Finding): void => {
      if (finding.repair !== undefined) options.onPlanned(finding);
    };
    this.#pass = new CheckPass(access, { ...options, report });
  }

  async run() {
    await this.#pass.loadCheckpoint();
    for (const [role, checker] of this.#access.checkers) await this.#repairService(role, checker);
    // Use the first pass's map, so that losses that were declared since then are not cleared.
    const pass = new CheckPass(this.#access, this.#options, this.#pass.map);
    pass.checkpoint = this.#pass.checkpoint;
    const summary = await pass.run(async (checker, subject, isReported) => {
      const result = this.#results.get(formatSubject(subject));
      // Skip a subject that was intact, unless it has a damage report, which may be newer than the
      // first pass.
      if (result?.type === "intact" && !isReported) return createCounts();
      if (result?.type === "failed") pass.context.report(result.finding);
      if (result?.type !== "repaired") return await pass.checkSubject(checker, subject);
      // The repair has dealt with the lost PGs, so check the subject as if there were none. A later
      // check would not know that, so bypass the checkpoint with the default `resume`.
      const overrides = { isLost: () => false, resume: pass.context.resume };
      return await pass.checkSubject(checker, subject, overrides);
    });
    return { ...summary, repaired: this.#repaired };
  }

  /** Checks all subjects before it repairs them, so that a checker can share one pool listing. */
  async #repairService(role: ServiceRole, checker: Checker): Promise<void> {
    const plans: RepairPlan[] = [];
    for await (const subject of this.#pass.listSubjects(role, checker)) {
      if (this.#results.has(formatSubject(subject))) continue;
      const plan = await this.#checkAndPlan(checker, subject);
      if (plan === undefined) continue;
      plans.push(plan);
      // Repair a catalog before checking the subjects that depend on it.
      if (isCatalog(subject)) break;
    }
    for (const plan of plans) {
      const result = await this.#repairSubject(checker, plan);
      this.#results.set(formatSubject(plan.subject), result);
    }
    // A restored catalog lists more subjects. The recursion ends because subjects that have a
    // result are skipped.
    if (plans.some(({ subject }) => isCatalog(subject))) await this.#repairService(role, checker);
  }

  /**
   * Checks a subject and records the result. Rebuilds the lookup hints of an intact subject.
   * Returns a plan if the subject is damaged and can be repaired.
   */
  async #checkAndPlan(checker: Checker, subject: Subject): Promise<RepairPlan | undefined> {
    const pass = this.#pass;
    const unconfirmed = new Map<string, PgId>();
    // Watch the checker's requests, to learn which PGs must be scrubbed before a repair.
    const operate: CheckContext["client"]["operate"] = async ({ pool, object }, ...rest) => {
      const result = await pass.client.operate({ pool, object }, ...rest);
      const isAbsent = result.type === "failed" && result.failure.code === "NOT_FOUND";
      if (isAbsent && !pass.context.isLost(pool, object)) {
        const pg = pass.client.locate(pool, object);
        unconfirmed.set(formatPgId(pg), pg);
      }
      return result;
    };
    const outcome = await pass.checkSubject(checker, subject, {
      client: { ...pass.context.client, operate },
    });
    const { damaged, unavailable, repairable, message } = outcome;
    const name = formatSubject(subject);
    const isIntact = damaged + unavailable === 0;
    this.#results.set(name, { type: isIntact ? "intact" : "unchanged" });
    if (isIntact) {
      await checker.rebuildHints?.(subject, pass.context).catch((error: unknown) => {
        this.#results.set(name, { type: "failed", finding: pass.toFinding(subject, error) });
      });
    }
    // Unavailable data may return, so the extent of the damage is not certain.
    const canRepair = repairable > 0 && unavailable === 0;
    return canRepair ? { subject, message, unconfirmed } : undefined;
  }

  async #repairSubject(
    checker: Checker,
    { subject, message, unconfirmed }: RepairPlan,
  ): Promise<SubjectResult> {
    const pass = this.#pass;
    const name = formatSubject(subject);
    const { controller } = this.#access;
    try {
      for (const pg of unconfirmed.values()) await this.#scrub(pg);
      pass.client.forgetScrubResults();
      pass.startActivity(`Repairing ${name}`);
      await controller.audit(`started to repair ${name}: ${message}`);
      await pass.checkpoint?.discard();
      // Repair at full speed, because clients may be waiting for it.
      pass.client.isPaced = false;
      await checker.repair(subject, { ...pass.context, report: () => {} });
    } catch (error) {
      const finding = pass.toFinding(subject, error);
      return {
        type: "failed",
        finding: { ...finding, message: `not repaired: ${finding.message}` },
      };
    } finally {
      pass.client.isPaced = true;
      pass.client.forgetScrubResults();
    }
    await controller.audit(`repaired ${name}`);
    this.#repaired.push(subject);
    return { type: "repaired" };
  }

  /**
   * Scrubs a PG in which an object is absent, and waits for the end. So far only the primary has
   * reported that. If a replica still has the object, the scrub restores it or lists it as
   * inconsistent. Throws if the PG lacks an OSD.
   */
  async #scrub(pg: PgId): Promise<void> {
    const { client, zookeeper } = this.#access;
    const name = formatPgId(pg);
    if (this.#scrubbed.has(name)) return;
    // The PG interval in which the scrub was requested. A new interval forgets the request.
    let requestedIn: number | undefined;
    for (;;) {
      this.#pass.startActivity(`Comparing the replicas of PG ${name}`);
      const { state, intervalSince, isScrubRequested } = await this.#pass.client.queryPg(pg);
      if (requestedIn === intervalSince && !isScrubRequested) break;
      if (requestedIn !== intervalSince) {
        if (state.split("+").includes("undersized")) {
          throw new ClusterError(
            "UNAVAILABLE",
            `cannot compare the replicas of PG ${name}, which is ${state}; try again once it has all its OSDs`,
          );
        }
        // Do not replace a pending request, which may be for a deep scrub.
        if (!isScrubRequested) await client.commandPg(pg, "scrub");
        requestedIn = intervalSince;
      }
      await sleep(zookeeper.clock, SCRUB_POLL_MS);
    }
    this.#scrubbed.add(name);
  }
}
