/**
 * Fills a new file system from a backup, without an NFS server.
 *
 * This process becomes the record's `owner`, as a repair does (invariant F2), and blocklists the
 * owner from any earlier attempt. The record has `isCloning` until the file system is complete, and
 * no server opens it meanwhile.
 */
import { OperationError } from "../../../cluster/base/operation-error.ts";
import type { FileSystemEnvironment } from "../../../fs/catalog/environment.ts";
import { Catalog, type FileSystemRecord } from "../../../fs/catalog/record.ts";
import { readRecordCopy, writeRecordCopy } from "../../../fs/catalog/record-copy.ts";
import { openStore } from "../../../fs/check/repair.ts";
import type { StoreClient } from "../../../fs/store/objects.ts";
import { writeSnapshots } from "../../../fs/store/versions.ts";
import { type LoadOptions, TreeLoader } from "./loader.ts";

/**
 * `seen` is the record as the caller has read it. Throws BUSY if another process has taken over.
 * Returns the loader's counts, or undefined if the file system turns out to be complete already.
 *
 * Afterwards, servers export the file system. With `stagedPath`, it gets a snapshot to copy from
 * instead, and is never exported.
 */
export async function fillFileSystem(
  environment: FileSystemEnvironment,
  seen: FileSystemRecord,
  options: LoadOptions,
) {
  const { clock, label, blocklist } = environment;
  const fenceEpoch = seen.owner ? await blocklist(seen.owner.client) : seen.fenceEpoch;
  const session = environment.openLockClient();
  const owner = { client: session.name, server: "(restore)", label };
  // Changes the record only if it is still incomplete and `holder` is its owner.
  const update = (holder: string | undefined, changes: Partial<FileSystemRecord>) =>
    new Catalog(environment).update(seen, (record) => {
      if (record.isCloning && !record.isRemoving && record.owner?.client === holder)
        return { ...record, ...changes };
      throw new OperationError("BUSY", `another process has taken over file system ${seen.name}`);
    });
  // Wait for an unavailable PG instead of failing, because no NFS call is waiting for a reply.
  const client: StoreClient = {
    operate: (address, steps, rest) =>
      session.client.operate(address, steps, { ...rest, failFast: false }),
  };
  const load = async (layout: FileSystemRecord) => {
    const store = await openStore(environment, client, layout);
    try {
      await store.transact((transaction) => {
        transaction.counters.nextIno = options.nextIno;
        writeSnapshots(transaction, []);
      });
      await writeRecordCopy(client, await update(owner.client, { isInitialized: true }));
      const nowNs = BigInt(Math.floor(clock.wallMs())) * 1_000_000n;
      const result = await new TreeLoader(store, { layout, nowNs, ...options }).load();
      await store.close();
      return result;
    } finally {
      store.stop(undefined);
    }
  };
  try {
    const record = await update(seen.owner?.client, { owner, fenceEpoch });
    await session.client.waitForEpoch(fenceEpoch);
    // The record also has a copy outside the catalog. If that copy says "complete", the catalog has
    // reverted. Do not load again: clients may have changed the files since (invariant F22).
    const copy = await readRecordCopy(client, record);
    const isComplete = copy && !copy.isCloning;
    const result = isComplete ? undefined : await load(record);
    // A staged path stays marked as incomplete, so that no server exports it.
    await update(owner.client, { owner: undefined, isCloning: options.stagedPath && true });
    return result;
  } finally {
    await session.client.close();
  }
}
