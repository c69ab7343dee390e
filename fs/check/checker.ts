/** The part of `kelp check` that covers file systems and their catalog. */
import { CatalogChecker } from "../../client/catalog-checker.ts";
import type { CheckContext, Checker } from "../../client/damage.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { FileSystemEnvironment } from "../catalog/environment.ts";
import { Catalog, type FileSystemRecord } from "../catalog/record.ts";
import { markGroupsSuspect } from "../catalog/server-group.ts";
import { findRevertedRecords, mergeRecord, rebuildRecords } from "./catalog.ts";
import { checkFileSystem } from "./check.ts";
import { repairFileSystem } from "./repair.ts";
import { SharedListing } from "./shared-listing.ts";

export function createFileSystemChecker(environment: FileSystemEnvironment): Checker {
  const { findPool, isPoolDeleted } = environment;
  const openCatalog = ({ client }: CheckContext) => new Catalog({ client, findPool });
  // Each pass of a check has its own client.
  const listings = new WeakMap<CheckContext["client"], SharedListing>();
  return new CatalogChecker<FileSystemRecord>({
    kind: "file-system",
    openCatalog: (context) => (findPool() === undefined ? undefined : openCatalog(context)),
    isCorrupt: (error) => error instanceof OperationError,
    onSuspect: () => markGroupsSuspect(environment),

    async planRestore(context, isMissing) {
      if (isMissing) return await rebuildRecords(environment, openCatalog(context), context);
      const records = await findRevertedRecords(environment, openCatalog(context), context);
      return records.length > 0 ? records : undefined;
    },

    describeRestore: (records) =>
      `restore it with ${records.map(describeRecord).join(", ") || "no file systems"}`,

    async restore(context, isMissing) {
      const catalog = new Catalog(environment);
      if (isMissing)
        return await catalog.restore(await rebuildRecords(environment, catalog, context));
      for (const record of await findRevertedRecords(environment, openCatalog(context), context))
        await mergeRecord(catalog, record);
    },

    async checkRecord(record, context) {
      if (record.isRemoving) return;
      const shared = listings.get(context.client) ?? new SharedListing();
      listings.set(context.client, shared);
      if (!isPoolDeleted(record.dataPool)) return await checkFileSystem(record, context, shared);
      const subject = { kind: "file-system", name: record.name } as const;
      const message = "the data pool was deleted";
      context.report({ subject, location: { type: "all" }, state: "damaged", message });
    },

    repairRecord: (name, context) => repairFileSystem(environment, name, context),
  });
}

function describeRecord({ name, settings }: FileSystemRecord): string {
  return `${name} (clients: ${settings.clients.join(" ") || "none"})`;
}
