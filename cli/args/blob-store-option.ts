/** The `--blob-store` option of the commands that create OSDs. */
import { Option } from "@commander-js/extra-typings";
import { BLOB_STORE_KINDS, DEFAULT_BLOB_STORE } from "../../osd/blob/blob-store.ts";

/** The option has no default value, so that existing OSDs keep their kind when it is omitted. */
export function blobStoreOption() {
  const help = `where new OSDs keep object data; files is faster for large objects (default: ${DEFAULT_BLOB_STORE})`;
  return new Option("--blob-store <kind>", help).choices(BLOB_STORE_KINDS);
}
