/**
 * A server keeps a copy of the catalog record in the journal object, with its own client as the
 * owner. If the catalog is lost, the copy has the current access rules and the client to fence.
 */
import { utf8 } from "../../cluster/base/bytes.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import { writeJournal } from "../store/journal.ts";
import { readRange, type StoreClient } from "../store/objects.ts";
import { journalAddress, type Layout } from "../store/schema.ts";
import { type FileSystemRecord, fileSystemRecord } from "./record.ts";

/** Sorts after all of the journal's own keys. */
const KEY = utf8("record");

export function writeRecordCopy(client: StoreClient, record: FileSystemRecord): Promise<void> {
  const entries = [{ key: KEY, value: encode(fileSystemRecord, record) }];
  return writeJournal(client, record, [
    { type: "assertExists" },
    { type: "setOmapValues", entries },
  ]);
}

export async function readRecordCopy(client: StoreClient, layout: Layout) {
  const entry = (await readRange(client, journalAddress(layout), { from: KEY, limit: 1 }))
    ?.entries[0];
  return entry && tryDecode(fileSystemRecord, entry.value);
}
