/** Follows the catalog at a cost that depends on the number of changes, and not of file systems. */
import { LAST_CHANGE_ATTRIBUTE } from "../../client/record-catalog.ts";
import { assert } from "../../cluster/base/assert.ts";
import { decodeUtf8Lossy, utf8 } from "../../cluster/base/bytes.ts";
import { formatVersion } from "../../cluster/message/object-version.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { checkResult, omapEntriesOf } from "./environment.ts";
import { type Catalog, changeMarker, type FileSystemRecord } from "./record.ts";
import { type GroupRecord, groupKey, groupRecord } from "./server-group.ts";

/** After more changes than this, the whole catalog is read again. */
const MAX_CHANGED_RECORDS = 500;

export interface CatalogUpdate {
  readonly group: GroupRecord | undefined;
  /** The names of the records that may have changed or been deleted. Undefined means all. */
  readonly names: readonly string[] | undefined;
  /** Those records, unless they were deleted. They are at least as recent as `group`. */
  readonly records: readonly FileSystemRecord[];
  /** The names of those that cannot be decoded. */
  readonly corruptNames: readonly string[];
}

/** The end of the change log, and the marker of the transaction that ends there. */
interface Position {
  readonly offset: number;
  readonly marker: string;
}

export class CatalogFollower {
  readonly #catalog: Catalog;
  readonly #groupKey: Uint8Array;
  #position: Position | undefined;

  constructor(catalog: Catalog, group: string) {
    this.#catalog = catalog;
    this.#groupKey = groupKey(group);
  }

  /** Returns the changes since the last successful call. Sends one request if there are none. */
  async read(): Promise<CatalogUpdate> {
    const result = await this.#catalog.operate([
      { type: "stat" },
      { type: "getAttributes" },
      { type: "getOmapValues", keys: [this.#groupKey] },
    ]);
    const [stat, xattrs] = checkResult(result).results.slice(-3);
    assert(stat?.type === "stat" && xattrs?.type === "attributes", "unexpected step results");
    const [entry] = omapEntriesOf(result).entries;
    const digest = xattrs.attributes.get(LAST_CHANGE_ATTRIBUTE);
    const marker = digest ? changeMarker(digest) : formatVersion(stat.version);
    const position = { offset: stat.size, marker };
    const names = await this.#readLog(position);
    const { records, corrupt } = await this.#catalog.survey(names && (await this.#fetch(names)));
    const corruptNames = [...corrupt.keys()];
    this.#position = position;
    return { group: entry && tryDecode(groupRecord, entry.value), names, records, corruptNames };
  }

  /** Returns the update for a cluster that has no catalog. */
  reset(): CatalogUpdate {
    this.#position = undefined;
    return { group: undefined, names: undefined, records: [], corruptNames: [] };
  }

  /** Returns undefined if the log has been truncated, restored or reverted since the last read. */
  async #readLog(to: Position): Promise<string[] | undefined> {
    const from = this.#position;
    if (from === undefined) return undefined;
    if (from.marker === to.marker) return [];
    const offset = from.offset - from.marker.length;
    if (offset < 0 || to.offset <= from.offset) return undefined;
    const step = { type: "read", offset, length: to.offset - offset } as const;
    const text = decodeUtf8Lossy(checkResult(await this.#catalog.operate([step])).data);
    if (!text.startsWith(from.marker) || !text.endsWith(to.marker)) return undefined;
    const names = new Set(text.split("\n").filter((line) => line !== "" && line[0] !== "#"));
    return names.size <= MAX_CHANGED_RECORDS ? [...names] : undefined;
  }

  async #fetch(names: readonly string[]) {
    if (names.length === 0) return [];
    const result = await this.#catalog.operate([{ type: "getOmapValues", keys: names.map(utf8) }]);
    return omapEntriesOf(result).entries;
  }
}
