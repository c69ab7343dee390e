import type { ClientRecordStore, StoredRecords } from "../../../fs/state/client-records.ts";

/** Client records in memory. Load a second table from the same store to model a failover. */
export class MemoryRecords implements ClientRecordStore {
  readonly records = new Map<string, Uint8Array>();
  /** Delays or fails writes. */
  beforeWrite: () => Promise<void> | undefined = () => undefined;
  waitForLease: () => Promise<void> | undefined = () => undefined;

  async load(): Promise<StoredRecords> {
    return new Map(this.records);
  }

  async save(key: string, value: Uint8Array): Promise<void> {
    await this.beforeWrite();
    this.records.set(key, value);
  }

  async delete(key: string): Promise<void> {
    await this.beforeWrite();
    this.records.delete(key);
  }
}
