/**
 * Repairs a file system (invariant F8).
 *
 * The repair takes the file system from its server group, and commits all its changes as one
 * journal transaction. It deletes no data object.
 */
import type { CheckContext } from "../../client/damage.ts";
import type { LockClient } from "../../client/fencing.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Poller } from "../../cluster/base/poller.ts";
import type { FileSystemEnvironment } from "../catalog/environment.ts";
import { endHold } from "../catalog/holds.ts";
import {
  Catalog,
  checkComplete,
  type FileSystemRecord,
  laterEpoch,
  REPAIR_RENEW_MS,
  REPAIR_SERVER,
} from "../catalog/record.ts";
import { commitRepair } from "../store/journal.ts";
import { MetadataStore } from "../store/metadata-store.ts";
import type { StoreClient } from "../store/objects.ts";
import { PageCache, PageIndex } from "../store/page-cache.ts";
import type { Counters, Layout, Snapshot } from "../store/schema.ts";
import { StoreBudget } from "../store/store-budget.ts";
import { MetadataTransaction } from "../store/transaction.ts";
import { preserveVersions, writeSnapshots } from "../store/versions.ts";
import { type Inspection, inspect } from "./inspection.ts";
import { LostAndFound } from "./lost-and-found.ts";
import type { Metadata } from "./metadata.ts";

/** Each reset of the journal moves all counters to a new range of this size. */
const GENERATION_SIZE = 2 ** 40;
/** Larger inode numbers would not fit in a table ID. */
const MAX_GENERATION = 500;
export const MAX_INO = (MAX_GENERATION + 1) * GENERATION_SIZE;

export async function repairFileSystem(
  environment: FileSystemEnvironment,
  name: string,
  context: CheckContext,
): Promise<void> {
  const session = environment.openLockClient();
  try {
    await new Repair(environment, session, context).run(name);
  } finally {
    await session.client.close();
  }
}

class Repair {
  readonly #environment: FileSystemEnvironment;
  readonly #session: LockClient;
  readonly #context: CheckContext;
  readonly #catalog: Catalog;

  constructor(environment: FileSystemEnvironment, session: LockClient, context: CheckContext) {
    this.#environment = environment;
    this.#session = session;
    this.#context = context;
    this.#catalog = new Catalog({
      client: session.client,
      findPool: environment.findPool,
      bypassesJournal: true,
    });
  }

  async run(name: string): Promise<void> {
    const { clock, log } = this.#environment;
    let record = await this.#claim(name);
    const renewals = new Poller(clock, {
      intervalMs: REPAIR_RENEW_MS,
      poll: async () => void (await this.#update(record, {})),
      onFailure: (error) => log.warn(`cannot renew the claim on file system ${name}`, { error }),
    });
    // After a failed write, the record keeps this owner for the next one to fence (invariant F2).
    let canRelease = true;
    try {
      await endHold(this.#environment, record, this.#context.signal);
      record = await this.#update(record, {});
      const inspection = await this.#inspect(record);
      if (inspection === undefined) return;
      const { journalProblem, shards, metadata } = inspection;
      const losses = [...metadata.losses, ...metadata.trees.losses];
      const hasLostItems = losses.some((each) => each.repair);
      if (journalProblem || hasLostItems || [...shards.values()].includes("missing"))
        await this.#context.recordLoss({ kind: "file-system", name }, "some metadata was lost");
      canRelease = false;
      await this.#commit(record, inspection);
      // A checkpoint spares the next server the replay of a transaction that can be very large.
      await (await openStore(this.#environment, this.#session.client, record)).close();
      canRelease = true;
    } finally {
      renewals.stop();
      if (canRelease) await this.#update(record, { owner: undefined });
    }
  }

  async #claim(name: string): Promise<FileSystemRecord> {
    const { label, blocklist } = this.#environment;
    const owner = { client: this.#session.name, server: REPAIR_SERVER, label };
    return await this.#catalog.transact(async (transaction) => {
      const current = await transaction.require({ name });
      checkComplete(current);
      const { owner: predecessor, fenceEpoch } = current;
      const epoch = predecessor ? await blocklist(predecessor.client) : fenceEpoch;
      return transaction.put({
        ...current,
        owner,
        fenceEpoch: laterEpoch(fenceEpoch, epoch),
      });
    });
  }

  #update(record: FileSystemRecord, changes: Partial<FileSystemRecord>): Promise<FileSystemRecord> {
    return this.#catalog.update(record, (current) => {
      if (current.owner?.client === this.#session.name) return { ...current, ...changes };
      throw new OperationError("BUSY", `another process has taken over file system ${record.name}`);
    });
  }

  async #inspect(record: FileSystemRecord): Promise<Inspection | undefined> {
    await this.#session.client.waitForEpoch(record.fenceEpoch);
    await this.#context.client.waitForEpoch(record.fenceEpoch);
    const inspection = await inspect(this.#context, record, { findsAllForks: true });
    if (inspection?.listingError) throw inspection.listingError;
    for (const [shard, fault = "missing"] of inspection?.shards ?? [])
      if (fault !== "missing")
        throw new OperationError(
          "IO",
          `cannot repair file system ${record.name} while shard ${shard} is ${fault}; see kelp health`,
        );
    return inspection;
  }

  async #commit(record: FileSystemRecord, inspection: Inspection): Promise<void> {
    const { metadata, shards, orphanObjects } = inspection;
    const { copy, counters } = metadata;
    const isReset = inspection.journalProblem !== undefined;
    const start = isReset ? await this.#startGeneration(record, metadata) : undefined;
    counters.nextIno = start ?? copy.counters.nextIno;
    counters.nextObject = start ?? copy.counters.nextObject;
    const nowNs = BigInt(Math.floor(this.#environment.clock.wallMs())) * 1_000_000n;
    const lostAndFound = new LostAndFound(metadata, nowNs, this.#environment.inodeGeneration);
    for (const ino of metadata.orphans) {
      lostAndFound.addInode(ino);
      await this.#context.yieldTurn();
    }
    for (const orphan of orphanObjects.values()) {
      lostAndFound.addObject(orphan);
      await this.#context.yieldTurn();
    }
    copy.touchChangedInodes(nowNs);
    const finalCounters = await this.#preserveSnapshots(metadata);
    await commitRepair(this.#session.client, record, {
      after: start ?? copy.sequence,
      isReset,
      changes: [...copy.listChanges()],
      counters: finalCounters,
      // A checkpoint recreates a missing shard once it is off the list.
      shards: [...shards.keys()].filter((shard) => shards.get(shard) === undefined),
    });
  }

  /** Stamps the repaired items and saves their originals, as a server would (invariant F21). */
  async #preserveSnapshots({ copy, counters, history, trees }: Metadata): Promise<Counters> {
    if (history.listed.length === 0) return counters;
    const transaction = new MetadataTransaction(new PageIndex(new PageCache()), counters);
    // The transaction reads the copy instead of cached pages.
    transaction.getOriginal = (table, key) => copy.getOriginal(table, key);
    const apply = (): void => {
      preserveVersions(transaction);
      for (const { table, key, item } of transaction.changes.splice(0)) copy.set(table, key, item);
    };
    const mark = (each: Snapshot) =>
      trees.incomplete.has(each) ? { ...each, isIncomplete: true } : each;
    writeSnapshots(transaction, history.listed.map(mark));
    apply();
    for (const [table, items] of copy.originals) {
      for (const key of items.keys()) {
        transaction.changes.push({ table, key, item: copy.get(table, key) });
        apply();
        await this.#context.yieldTurn();
      }
    }
    return transaction.counters;
  }

  /** Returns a number beyond all that were issued, including those of which no trace survives. */
  async #startGeneration(record: FileSystemRecord, { copy, counters }: Metadata): Promise<number> {
    const highest = Math.max(counters.nextIno, counters.nextObject, copy.sequence);
    const generation = Math.max(record.generation ?? 0, Math.floor(highest / GENERATION_SIZE)) + 1;
    if (generation > MAX_GENERATION)
      throw new OperationError("IO", `file system ${record.name} has no unused inode numbers left`);
    await this.#update(record, { generation });
    return generation * GENERATION_SIZE;
  }
}

/** Opens the tables outside a server. `client` must be the owner in the file system's record. */
export function openStore(
  { clock, log }: Pick<FileSystemEnvironment, "clock" | "log">,
  client: StoreClient,
  layout: Layout,
) {
  return MetadataStore.open({
    client,
    layout,
    clock,
    log,
    cache: new PageCache(16 << 20),
    budget: new StoreBudget(),
    waitForLease: () => undefined,
    onFailure: (error) => log.warn("cannot write the file system's metadata", { error }),
    onDamage: (message) => log.warn(message),
  });
}
