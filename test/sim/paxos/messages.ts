/** Messages between the members of a simulated ensemble and their clients. */
import { record, type TypeOf, u32, u53 } from "../../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../../cluster/wire/registry.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { CONSENSUS_MESSAGES } from "../../../monitor/message/paxos.ts";
import { SNAPSHOT_MESSAGES } from "../../../monitor/message/registry.ts";

/** A retry reuses the session and request number, so it is appended once. */
export const entryCodec = record({ session: u32, request: u53 });
export type Entry = TypeOf<typeof entryCodec>;

export const ledgerRegistry = createRegistry({
  ...CONSENSUS_MESSAGES,
  ...SNAPSHOT_MESSAGES,
  append: { id: 0x0800, body: versioned(1, entryCodec) },
  read: { id: 0x0801, body: versioned(1, record({})) },
  /** The position of the appended entry or, for a read, the length of the list. */
  position: { id: 0x0802, body: versioned(1, record({ position: u53 })) },
});
export type LedgerMessage = MessageOf<typeof ledgerRegistry>;
