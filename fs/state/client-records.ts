/** The durable records that decide which clients may reclaim state after a failover (invariant F11). */
import {
  bool,
  bytes,
  checked,
  map,
  record,
  str,
  type TypeOf,
  u8,
  u32,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";

export const MAX_CLIENTS = 8_192;
export const MAX_FILE_SYSTEMS_PER_CLIENT = 4_096;

/** The strongest state that a client may hold in a file system. Each level includes the lower ones. */
export const LEVEL = { none: 0, open: 1, lock: 2, deny: 3 } as const;

const level = checked(u8, (value) =>
  value >= LEVEL.open && value <= LEVEL.deny ? value : undefined,
);

export const clientRecord = versioned(
  1,
  record({
    ownerId: bytes,
    verifier: bytes,
    host: str,
    isPrivileged: bool,
    principal: str,
    /** Another host has used the same owner ID and verifier, so only `host` may reclaim. */
    isPinned: bool,
    leaseMs: u32,
    /** Keyed by file system ID. */
    levels: map(str, level, { max: MAX_FILE_SYSTEMS_PER_CLIENT }),
  }),
);
export type ClientRecord = TypeOf<typeof clientRecord>;

export type StoredRecords = ReadonlyMap<string, Uint8Array>;

/**
 * Stores a server group's encoded records under short ASCII keys. At most one write of a key is in
 * flight. A rejected write may have taken effect, but must not take effect after a later one.
 */
export interface ClientRecordStore {
  /**
   * Records that may have reverted must be deleted durably instead of being returned. If records may
   * have been lost, the result must include an invalid one, so that new locks wait for one lease.
   */
  load(): Promise<StoredRecords>;
  save(key: string, value: Uint8Array): Promise<void>;
  /** Succeeds if the key does not exist. */
  delete(key: string): Promise<void>;
  /** Returns undefined while the server holds its tenure's lease (invariant F2). */
  waitForLease(): Promise<void> | undefined;
}
