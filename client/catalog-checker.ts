/** The part of `kelp check` that volumes and file systems share: a catalog, then its records. */
import {
  type CheckContext,
  type Checker,
  isUnavailable,
  type Problem,
  type Subject,
} from "./damage.ts";
import type { CatalogRecord, RecordCatalog } from "./record-catalog.ts";

const PROBLEMS = {
  missing: "the catalog is missing",
  corrupt: "the catalog has records that cannot be decoded",
  suspect: "the catalog has reverted to an older version",
};
export type CatalogState = keyof typeof PROBLEMS;

export interface CatalogCheckerOptions<Entry extends CatalogRecord> {
  readonly kind: Subject["kind"];
  /** Returns undefined if the service has no pool yet. */
  openCatalog(context: CheckContext): RecordCatalog<Entry> | undefined;
  /** Whether an error means that the catalog has no readable replica. */
  isCorrupt(error: unknown): error is Error;
  /**
   * Returns the records that a restore would write, and changes nothing. For a suspect catalog,
   * returns undefined unless it has reverted.
   */
  planRestore(context: CheckContext, state: CatalogState): Promise<Entry[] | undefined>;
  /** Called when a check finds the catalog in a lost PG, before that loss counts as checked. */
  onSuspect?(): Promise<void>;
  describeRestore(records: readonly Entry[]): string;
  /** Returns what a restore would discard, so that the operator can recreate it. */
  listDiscarded?(context: CheckContext, state: CatalogState): Promise<Problem[]>;
  restore(context: CheckContext, state: CatalogState): Promise<void>;
  checkRecord(
    record: Entry,
    context: CheckContext,
    catalog: Pick<RecordCatalog<Entry>, "read" | "find" | "require">,
  ): Promise<void>;
  repairRecord(name: string, context: CheckContext): Promise<void>;
}

export class CatalogChecker<Entry extends CatalogRecord> implements Checker {
  readonly #options: CatalogCheckerOptions<Entry>;
  /** The records that a restore would write. They stand in for those of a damaged catalog. */
  readonly #planned = new Map<string, Entry>();

  constructor(options: CatalogCheckerOptions<Entry>) {
    this.#options = options;
  }

  async *listSubjects(context: CheckContext): AsyncGenerator<Subject> {
    const { kind, openCatalog } = this.#options;
    const catalog = openCatalog(context);
    if (catalog === undefined) return;
    yield catalog.subject;
    for (const name of this.#planned.keys()) yield { kind, name };
    // The check of the catalog reports these failures.
    if (await catalog.isMissing().catch(this.#toProblem)) return;
    const { records } = await catalog.survey();
    for (const { name } of records) if (!this.#planned.has(name)) yield { kind, name };
  }

  async check(subject: Subject, context: CheckContext): Promise<void> {
    const catalog = this.#options.openCatalog(context);
    if (catalog === undefined) return;
    if (subject.kind === "catalog") {
      const report = (problem: Problem) =>
        context.report({ subject, location: { type: "all" }, ...problem });
      return await this.#checkCatalog(catalog, context, report).catch((error: unknown) =>
        report(this.#toProblem(error)),
      );
    }
    const read = async (name: string) => this.#planned.get(name) ?? (await catalog.read(name));
    const record = await read(subject.name);
    if (record === undefined) return;
    const require: typeof catalog.require = async (target) =>
      this.#planned.get(target.name) ?? (await catalog.require(target));
    const find: typeof catalog.find = (target) => catalog.find(target, read);
    await context.resume(record.id, () =>
      this.#options.checkRecord(record, context, { read, find, require }),
    );
  }

  async repair({ kind, name }: Subject, context: CheckContext): Promise<void> {
    const { openCatalog, restore, repairRecord } = this.#options;
    if (kind !== "catalog") return await repairRecord(name, context);
    this.#planned.clear();
    const catalog = openCatalog(context);
    const state = catalog && (await readState(catalog, context));
    if (state === undefined) return;
    await context.recordLoss({ kind, name }, "it was rebuilt, and may lack the latest changes");
    await restore(context, state);
  }

  async #checkCatalog(
    catalog: RecordCatalog<Entry>,
    context: CheckContext,
    report: (problem: Problem) => void,
  ): Promise<void> {
    const { planRestore, describeRestore, listDiscarded, onSuspect } = this.#options;
    const { pool, object } = catalog.address;
    this.#planned.clear();
    if (context.isSelected?.(pool, object)) {
      const message = `the catalog, which all ${catalog.subject.name.replace("-", " ")} need, is in this PG`;
      return report({ state: "dependent", message });
    }
    const state = await readState(catalog, context);
    if (state === undefined) return;
    if (state !== "missing" && context.isLost(pool, object)) await onSuspect?.();
    const message = PROBLEMS[state];
    const records = await planRestore(context, state).catch((error: unknown) => {
      if (state !== "suspect") report({ state: "damaged", message });
      throw error;
    });
    if (records === undefined) return;
    for (const record of records) this.#planned.set(record.name, record);
    report({ state: "damaged", message, repair: describeRestore(records) });
    for (const problem of (await listDiscarded?.(context, state)) ?? []) report(problem);
  }

  readonly #toProblem = (error: unknown): Problem => {
    if (isUnavailable(error)) return { state: "unavailable", message: error.message };
    if (this.#options.isCorrupt(error)) return { state: "damaged", message: error.message };
    throw error;
  };
}

/** A catalog in a lost PG is suspect, because the PG may have continued with an outdated replica. */
async function readState<Entry extends CatalogRecord>(
  catalog: RecordCatalog<Entry>,
  { isLost }: CheckContext,
) {
  if (await catalog.isMissing()) return "missing";
  if ((await catalog.survey()).corrupt.size > 0) return "corrupt";
  return isLost(catalog.address.pool, catalog.address.object) ? "suspect" : undefined;
}

export function recoveredName(id: string): string {
  return `recovered-${id}`;
}

/** A name may have been reused since the backup. The first record with that name keeps it. */
export function renameDuplicates<Entry extends CatalogRecord>(records: readonly Entry[]): Entry[] {
  const owners = new Map(records.toReversed().map(({ name, id }) => [name, id]));
  return records.map((record) =>
    owners.get(record.name) === record.id ? record : { ...record, name: recoveredName(record.id) },
  );
}
