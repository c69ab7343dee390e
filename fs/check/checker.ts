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
  const openCatalog = ({ client }: CheckContext) =>
    new Catalog({ client, findPool, bypassesJournal: true });
  // Each pass of a check has its own client.
  const listings = new WeakMap<CheckContext["client"], SharedListing>();
  return new CatalogChecker<FileSystemRecord>({
    kind: "file-system",
    openCatalog: (context) => (findPool() === undefined ? undefined : openCatalog(context)),
    isCorrupt: (error) => error instanceof OperationError,
    onSuspect: () => markGroupsSuspect(environment),

    async planRestore(context, state) {
      if (state === "missing")
        return await rebuildRecords(environment, openCatalog(context), context);
      const records = await findRevertedRecords(environment, openCatalog(context), context);
      return records.length > 0 || state === "corrupt" ? records : undefined;
    },

    describeRestore: (records) =>
      `repair it, and restore ${records.map(describeRecord).join(", ") || "no file systems"}`,

    async restore(context, state) {
      const catalog = new Catalog(environment);
      if (state === "missing")
        return await catalog.restore(await rebuildRecords(environment, catalog, context));
      const records = await findRevertedRecords(environment, openCatalog(context), context);
      const byName = new Map(records.map((record) => [record.name, record]));
      const { corrupt } = await openCatalog(context).survey();
      for (const record of records)
        if (!corrupt.has(record.name)) await mergeRecord(catalog, record);
      // The corrupt entries go last, so that an interrupted repair is repeated.
      for (const [name, entry] of corrupt) {
        const record = byName.get(name);
        // A server may have discarded the file system's locks, so none may be reclaimed (F11).
        const moveCount = (record?.moveCount ?? 0) + 1;
        await catalog.replaceCorrupt(entry, record && { ...record, moveCount });
      }
    },

    async checkRecord(record, context) {
      if (record.isRemoving || record.isCloning) return;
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
