/**
 * The durable state of a group of NFS servers: its current tenure (invariant F2) and its client
 * records (F11). Both are omap entries of the catalog object, after the file systems. One read
 * therefore renews a lease and detects changes, and a takeover depends on only one PG.
 */
import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { RECORDS_END } from "../../client/record-catalog.ts";
import { concatBytes, decodeUtf8Lossy, utf8 } from "../../cluster/base/bytes.ts";
import { epoch, parsePeerName } from "../../cluster/base/ids.ts";
import { epochCodec } from "../../cluster/map/osd-info.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import {
  bool,
  checked,
  encode,
  list,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { checkResult, type FileSystemEnvironment, omapEntriesOf } from "./environment.ts";
import { Catalog, laterEpoch } from "./record.ts";

const tenureRecord = record({
  id: str,
  /** The name under which the server is registered. */
  server: str,
  label: str,
  /** The OSD clients to blocklist. There are two while the server replaces its client. */
  clients: list(checked(str, parsePeerName), { max: 2 }),
});
export type TenureRecord = TypeOf<typeof tenureRecord>;

export const groupRecord = versioned(
  1,
  record({
    /** Also incremented by changes to client records, so that a delayed write fails. */
    revision: u53,
    /** Identifies an unbroken sequence of tenures, each of which knew its predecessor. */
    lineage: str,
    /** A map epoch by which all evicted clients of this lineage were blocklisted. */
    fenceEpoch: epochCodec,
    /** A check has found the catalog in a lost PG, so this record may have reverted. */
    isSuspect: bool,
    /** Undefined means that no lease is running and no write is in flight. */
    tenure: optional(tenureRecord),
  }),
);
export type GroupRecord = TypeOf<typeof groupRecord>;

/** Names the empty client record that marks a loss of records. New locks then wait for one lease. */
export const UNKNOWN_CLIENTS = "unknown";

const keyOf = (path: string) => concatBytes(RECORDS_END, utf8(path));
export const groupKey = (group: string) => keyOf(`groups/${group}`);

/** Returns the range of the keys below a path. "0" follows "/" in ASCII. */
const rangeOf = (path: string) => ({ from: keyOf(`${path}/`), until: keyOf(`${path}0`) });

async function* listBelow(catalog: Catalog, path: string) {
  const range = rangeOf(path);
  for await (const { key, value } of catalog.scan(range))
    yield { name: decodeUtf8Lossy(key.subarray(range.from.length)), value };
}

export class ServerGroup {
  readonly #environment: FileSystemEnvironment;
  readonly #catalog: Catalog;
  readonly #name: string;

  constructor(environment: FileSystemEnvironment, name: string) {
    this.#environment = environment;
    this.#catalog = new Catalog(environment);
    this.#name = name;
  }

  /** Returns undefined if the record is missing or corrupt. */
  async read(): Promise<GroupRecord | undefined> {
    const stored = await this.#readBytes();
    return stored && tryDecode(groupRecord, stored);
  }

  /**
   * Replaces the record atomically with `steps`, and returns it. `change` may run several times,
   * and returns undefined to change nothing.
   */
  async update(
    change: (current: GroupRecord | undefined) => GroupRecord | undefined,
    steps: readonly ObjectStep[] = [],
  ): Promise<GroupRecord | undefined> {
    const key = groupKey(this.#name);
    for (;;) {
      const stored = await this.#readBytes();
      const next = change(stored && tryDecode(groupRecord, stored));
      if (next === undefined) return undefined;
      const result = await this.#catalog.operate([
        { type: "compareOmapValue", key, value: stored },
        { type: "setOmapValues", entries: [{ key, value: encode(groupRecord, next) }] },
        ...steps,
        ALLOW_WHEN_FULL,
      ]);
      if (checkResult(result, "MISMATCH")) return next;
    }
  }

  /**
   * Blocklists the tenure in `seen` and replaces it, after which the caller must wait for its lease
   * to expire. Returns undefined if that tenure has changed meanwhile. A record that is missing or
   * may have reverted starts a new lineage, without client records. `hasServed` means that the
   * group may have clients even if its record is missing.
   */
  async takeOver(
    seen: GroupRecord | undefined,
    tenure: TenureRecord,
    mayHaveReverted = false,
    hasServed = false,
  ) {
    const { client, log, blocklist } = this.#environment;
    const predecessor = seen?.tenure;
    let fenceEpoch = seen?.fenceEpoch ?? epoch(0);
    if (predecessor !== undefined)
      log.info(`blocklisting ${predecessor.label}, the last server of group ${this.#name}`);
    for (const name of predecessor?.clients ?? [])
      fenceEpoch = laterEpoch(fenceEpoch, await blocklist(name));
    await client.waitForEpoch(fenceEpoch);
    const isIntact = seen !== undefined && !seen.isSuspect && !mayHaveReverted;
    const lineage = isIntact ? seen.lineage : tenure.id;
    const replace = (current: GroupRecord | undefined) => {
      if (!differsOnlyInRevision(current, seen)) return undefined;
      const revision = (current?.revision ?? 0) + 1;
      return { revision, lineage, fenceEpoch, isSuspect: false, tenure };
    };
    const discard = { type: "removeRange", ...rangeOf(`clients/${this.#name}`) } as const;
    const entries = [{ key: this.clientKey(UNKNOWN_CLIENTS), value: new Uint8Array() }];
    const mark: ObjectStep[] =
      seen !== undefined || mayHaveReverted || hasServed
        ? [{ type: "setOmapValues", entries }]
        : [];
    return await this.update(replace, isIntact ? [] : [discard, ...mark]);
  }

  /** Lets the successor of this tenure start without fencing or waiting. */
  async release(id: string): Promise<void> {
    await this.update((current) =>
      current?.tenure?.id === id
        ? { ...current, revision: current.revision + 1, tenure: undefined }
        : undefined,
    );
  }

  clientKey(name: string): Uint8Array {
    return keyOf(`clients/${this.#name}/${name}`);
  }

  listClients() {
    return listBelow(this.#catalog, `clients/${this.#name}`);
  }

  async #readBytes(): Promise<Uint8Array | undefined> {
    const step = { type: "getOmapValues", keys: [groupKey(this.#name)] } as const;
    return omapEntriesOf(await this.#catalog.operate([step])).entries[0]?.value;
  }
}

/**
 * Keeps the groups' records suspect after a check has cleared PG_LOST (invariant L15). The revisions
 * stay, so a running server can still tell whether its record has reverted.
 */
export async function markGroupsSuspect(environment: FileSystemEnvironment): Promise<void> {
  for await (const { name } of listBelow(new Catalog(environment), "groups"))
    await new ServerGroup(environment, name).update((old) => old && { ...old, isSuspect: true });
}

function differsOnlyInRevision(left: GroupRecord | undefined, right: GroupRecord | undefined) {
  return JSON.stringify({ ...left, revision: 0 }) === JSON.stringify({ ...right, revision: 0 });
}
