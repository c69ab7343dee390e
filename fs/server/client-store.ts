/** Stores the records of a group's NFSv4 clients in the catalog object (invariant F11). */
import { coalesce } from "../../cluster/base/concurrency.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { decode, encode, map, record, str, tryDecode, u32 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { type ServerGroup, UNKNOWN_CLIENTS } from "../catalog/server-group.ts";
import {
  type ClientRecordStore,
  clientRecord,
  MAX_FILE_SYSTEMS_PER_CLIENT,
  type StoredRecords,
} from "../state/client-records.ts";

/** Keeps a batch of the largest records below the size limit of an operation. */
const MAX_BATCH_LENGTH = 32;

export const storedClient = versioned(
  1,
  record({
    client: clientRecord,
    /** The nonzero move counts of the client's file systems when the record was saved. */
    moveCounts: map(str, u32, { max: MAX_FILE_SYSTEMS_PER_CLIENT }),
  }),
);

/** For a server without a tenure. It saves no record, so no state can be granted. */
export const VACANT_STORE: ClientRecordStore = {
  load: async () => new Map(),
  save: () => Promise.reject(new ClusterError("INTERRUPTED", "the server has no tenure")),
  delete: async () => {},
  waitForLease: () => undefined,
};

export interface ClientStoreOptions extends Pick<ClientRecordStore, "waitForLease"> {
  readonly group: ServerGroup;
  readonly log: Log;
  /** Executes the steps only while the tenure lasts, and not after those of a later call. */
  readonly write: (steps: readonly ObjectStep[]) => Promise<void>;
  /** Returns undefined unless the group exports the file system. */
  readonly findMoveCount: (id: string) => number | undefined;
}

export class ClientStore implements ClientRecordStore {
  readonly #options: ClientStoreOptions;
  readonly #queued: ObjectStep[] = [];

  constructor(options: ClientStoreOptions) {
    this.#options = options;
  }

  async load(): Promise<StoredRecords> {
    const { group, log, findMoveCount } = this.#options;
    const records = new Map<string, Uint8Array>();
    const obsolete: string[] = [];
    for await (const { name, value } of group.listClients()) {
      const stored = tryDecode(storedClient, value);
      if (stored === undefined) {
        if (name !== UNKNOWN_CLIENTS)
          log.warn(`discarding the corrupt record of NFS client ${name}`);
        // The client table deletes an invalid record after one lease. Until then, a successor waits too.
        records.set(name, new Uint8Array());
        continue;
      }
      // Another group may have granted conflicting locks in a file system that has moved since.
      const levels = [...stored.client.levels].filter(
        ([id]) => findMoveCount(id) === (stored.moveCounts.get(id) ?? 0),
      );
      if (levels.length === 0) obsolete.push(name);
      else records.set(name, encode(clientRecord, { ...stored.client, levels: new Map(levels) }));
    }
    await Promise.all(obsolete.map((name) => this.delete(name)));
    return records;
  }

  save(name: string, encoded: Uint8Array): Promise<void> {
    const { group, findMoveCount } = this.#options;
    const client = decode(clientRecord, encoded);
    const moveCounts = new Map<string, number>();
    for (const id of client.levels.keys()) {
      const count = findMoveCount(id);
      if (count) moveCounts.set(id, count);
    }
    const value = encode(storedClient, { client, moveCounts });
    this.#queued.push({ type: "setOmapValues", entries: [{ key: group.clientKey(name), value }] });
    return this.#flush();
  }

  delete(name: string): Promise<void> {
    this.#queued.push({ type: "removeOmapKeys", keys: [this.#options.group.clientKey(name)] });
    return this.#flush();
  }

  waitForLease(): Promise<void> | undefined {
    return this.#options.waitForLease();
  }

  readonly #flush = coalesce(async () => {
    const steps = this.#queued.splice(0);
    while (steps.length > 0) await this.#options.write(steps.splice(0, MAX_BATCH_LENGTH));
  });
}
