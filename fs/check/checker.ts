/** The part of `kelp check` that covers file systems and their catalog. */
import {
  type CheckContext,
  type Checker,
  isUnavailable,
  type Problem,
} from "../../cluster/client/damage.ts";
import { CATALOG_OBJECT } from "../../cluster/client/record-catalog.ts";
import { type FileSystemEnvironment, FileSystemError } from "../catalog/environment.ts";
import { Catalog, type FileSystemRecord } from "../catalog/record.ts";
import { findRevertedRecords, mergeRecord, rebuildRecords } from "./catalog.ts";
import { checkFileSystem } from "./check.ts";
import { repairFileSystem } from "./repair.ts";

export function createFileSystemChecker(environment: FileSystemEnvironment): Checker {
  const { findPool, isPoolDeleted } = environment;
  const openCatalog = ({ client }: CheckContext) => new Catalog({ client, findPool });
  return {
    async *listSubjects(context) {
      if (findPool() === undefined) return;
      const catalog = openCatalog(context);
      yield catalog.subject;
      if (await catalog.isMissing().catch(describeCatalogError)) return;
      for await (const { name, isRemoving } of catalog.list())
        if (!isRemoving) yield { kind: "file-system", name };
    },

    async check(subject, context) {
      const catalog = openCatalog(context);
      if (subject.kind === "catalog") return await checkCatalog(environment, catalog, context);
      const record = await catalog.read(subject.name);
      if (record === undefined || record.isRemoving) return;
      if (!isPoolDeleted(record.dataPool)) return await checkFileSystem(record, context);
      const message = "the data pool was deleted";
      context.report({ subject, location: { type: "all" }, state: "damaged", message });
    },

    async repair({ kind, name }, context) {
      if (kind !== "catalog") return await repairFileSystem(environment, name, context);
      const catalog = new Catalog(environment);
      if (await openCatalog(context).isMissing())
        return await catalog.restore(
          await rebuildRecords(environment, catalog.requirePool(), context),
        );
      for (const record of await findRevertedRecords(environment, openCatalog(context), context))
        await mergeRecord(catalog, record);
    },
  };
}

async function checkCatalog(
  environment: FileSystemEnvironment,
  catalog: Catalog,
  context: CheckContext,
): Promise<void> {
  const pool = catalog.requirePool();
  const report = (problem: Problem) =>
    context.report({ subject: catalog.subject, location: { type: "all" }, ...problem });
  if (context.isSelected?.(pool, CATALOG_OBJECT))
    report({
      state: "dependent",
      message: "the catalog, which all file systems need, is in this PG",
    });
  const isMissing = await catalog.isMissing().catch(describeCatalogError);
  if (isMissing === false) {
    const reverted = await findRevertedRecords(environment, catalog, context);
    if (reverted.length === 0) return;
    const repair = `restore ${reverted.map(describeRecord).join(", ")}`;
    return report({
      state: "damaged",
      message: "the catalog has reverted to an older version",
      repair,
    });
  }
  if (isMissing !== true) return report(isMissing);
  const missing = { state: "damaged", message: "the catalog is missing" } as const;
  const records = await rebuildRecords(environment, pool, context).catch((error: unknown) => {
    report(missing);
    throw error;
  });
  report({
    ...missing,
    repair: `restore it with ${records.map(describeRecord).join(", ") || "no file systems"}`,
  });
}

function describeRecord({ name, settings }: FileSystemRecord): string {
  return `${name} (clients: ${settings.clients.join(" ") || "none"})`;
}

function describeCatalogError(error: unknown): Problem {
  if (isUnavailable(error)) return { state: "unavailable", message: error.message };
  if (error instanceof FileSystemError) return { state: "damaged", message: error.message };
  throw error;
}
