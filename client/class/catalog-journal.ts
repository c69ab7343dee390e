/**
 * The journal of a catalog names the records that its recent transactions changed (invariant L13).
 *
 * It is a ring of omap entries. Each has the catalog's LAST_CHANGE_ATTRIBUTE from before and after
 * its transaction, so a reader notices a wrapped ring, a revert, and a writer that keeps no journal.
 */
import { concatBytes, utf8 } from "../../cluster/base/bytes.ts";
import { MAX_OMAP_KEY_SIZE, MAX_OPERATION_STEPS } from "../../cluster/message/osd-op.ts";
import { bytes, list, optional, record, tryDecode, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { boundedString, declareClass, mutation } from "./class-method.ts";

/** An xattr that identifies the last change other than a probe. Backups watch it if it exists. */
export const LAST_CHANGE_ATTRIBUTE = "last-change";
/** An xattr with the sequence number of the newest journal entry. */
export const JOURNAL_ATTRIBUTE = "journal";
/** Follows every UTF-8 name. A service can keep other state from here on, which backups omit. */
export const RECORDS_END = Uint8Array.of(0xff);
/** Covers the transactions that commit while a large catalog is read in full. */
export const JOURNAL_LENGTH = 16_384;

const recordName = boundedString(MAX_OMAP_KEY_SIZE);
const changeFields = { names: list(recordName, { max: MAX_OPERATION_STEPS }), digest: bytes };
export const catalogChange = versioned(1, record({ previous: optional(bytes), ...changeFields }));

/** Call `append` before the step that sets LAST_CHANGE_ATTRIBUTE. */
export const journalClass = declareClass("journal", { append: mutation(changeFields, {}) });

export function journalKey(sequence: number): Uint8Array {
  return concatBytes(RECORDS_END, utf8(`journal/${sequence % JOURNAL_LENGTH}`));
}

export function readJournalHead(attributes: ReadonlyMap<string, Uint8Array>) {
  const stored = attributes.get(JOURNAL_ATTRIBUTE);
  const sequence = (stored && tryDecode(u53, stored)) ?? 0;
  return { sequence, digest: attributes.get(LAST_CHANGE_ATTRIBUTE) };
}
