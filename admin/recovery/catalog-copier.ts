/** Keeps the backup of a catalog or of the key store up to date (invariant C13). */

import { BLOCK_SERVICE } from "../../block/volume/environment.ts";
import { volumeRecord } from "../../block/volume/record.ts";
import type { ClusterClient, ObjectAddress } from "../../client/cluster-client.ts";
import type { ReportDamage, Subject } from "../../client/damage.ts";
import { createDamageReporter } from "../../client/damage-reports.ts";
import { CATALOG_OBJECT, LAST_CHANGE_ATTRIBUTE, RECORDS_END } from "../../client/record-catalog.ts";
import { isMissing, REQUIRE_OBJECT } from "../../client/required-object.ts";
import { findPool } from "../../client/service-pools.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { deriveGatewaySecrets } from "../../cluster/auth/secrets.ts";
import { EMPTY_BYTES, successorOf, toHex } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { formatBytes } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { ServiceRole } from "../../cluster/coordination/paths.ts";
import { isInLostPg } from "../../cluster/map/lost-pgs.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatVersion } from "../../cluster/message/object-version.ts";
import type { ObjectStep, OmapEntry } from "../../cluster/message/osd-op.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { LeaderJobContext } from "../../controller/daemon/controller-process.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import { fileSystemRecord } from "../../fs/catalog/record.ts";
import { hasAllVersions, parseKeyEntry } from "../../gateway/store/key-store.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import { ROOT_OBJECTS, rootSubject } from "../../gateway/store/roots.ts";
import {
  decodeBackup,
  isComplete,
  loadBackup,
  type StoredBackup,
  storeBackup,
} from "./catalog-backup.ts";

/** Limits of one backup. Monitors hold all backups in memory. */
const MAX_BACKUP_BYTES = 32 << 20;
const MAX_BACKUP_ENTRIES = 200_000;
const PAGE_SIZE = 1_000;
const TIMEOUT_MS = 10_000;

export interface BackupSource {
  readonly subject: Subject;
  readonly role: ServiceRole;
  readonly object: string;
  /** Omap keys from this one on are not copied. */
  readonly until?: Uint8Array;
  /** Removes unencrypted secrets from a value. Returns undefined if the value is corrupt. */
  readonly redact?: (value: Uint8Array) => Uint8Array | undefined;
  findPool(map: OsdMap, client: ZooKeeperClient, last?: PoolId): Promise<PoolId | undefined>;
}

export const BACKUP_SOURCES: readonly BackupSource[] = [
  ...ROOT_OBJECTS.map(
    (object): BackupSource => ({
      subject: rootSubject(object),
      role: "gateway",
      object,
      // The record changes only after its pool has been deleted.
      findPool: async (map, client, last) =>
        last !== undefined && map.pools.has(last) ? last : (await readRecordedPools(client))?.index,
    }),
  ),
  {
    subject: { kind: "catalog", name: "volumes" },
    role: "nbd",
    object: CATALOG_OBJECT,
    until: RECORDS_END,
    redact(value) {
      const volume = tryDecode(volumeRecord, value);
      if (volume?.initiators === undefined) return volume && value;
      // The names stay, so that a restore can list the grants that it drops.
      const initiators = new Map(volume.initiators);
      for (const [name, { access }] of initiators) initiators.set(name, { access, secret: "" });
      return encode(volumeRecord, { ...volume, initiators });
    },
    findPool: async (map) => findPool(BLOCK_SERVICE, map),
  },
  {
    subject: { kind: "catalog", name: "file-systems" },
    role: "nfs",
    object: CATALOG_OBJECT,
    // Restored tenures and client records would be outdated (invariants F2 and F11).
    until: RECORDS_END,
    redact: (value) => tryDecode(fileSystemRecord, value) && value,
    findPool: async (map) => findPool(FS_SERVICE, map),
  },
];

export interface CopierContext
  extends Pick<LeaderJobContext, "client" | "keyring" | "log" | "map"> {
  readonly openOsds: () => Promise<Pick<ClusterClient, "operate">>;
}

export class CatalogCopier {
  readonly #source: BackupSource;
  readonly #context: CopierContext;
  readonly #reportDamage: ReportDamage;
  /** `version` is that of the object when it was last copied. */
  #known:
    | { readonly pool: PoolId; readonly stored: StoredBackup; readonly version?: string }
    | undefined;
  /** A version that exceeds the limits, and is therefore not read again. */
  #oversizedVersion: string | undefined;

  constructor(source: BackupSource, context: CopierContext) {
    this.#source = source;
    this.#context = context;
    this.#reportDamage = createDamageReporter({ ...context, role: source.role });
  }

  /** Undefined until the backup has been read, and while it is being written. */
  get backup(): StoredBackup | undefined {
    return this.#known?.stored;
  }

  /** Copies the object if it has changed, unless it is missing or may have lost entries. */
  async update(): Promise<void> {
    const { client } = this.#context;
    const { subject, object } = this.#source;
    const map = this.#context.map();
    const pool = map && (await this.#source.findPool(map, client, this.#known?.pool));
    if (pool === undefined || !map?.pools.has(pool)) return;
    const address = { pool, object };
    if (this.#known?.pool !== pool)
      this.#known = { pool, stored: await loadBackup(client, address) };
    const { stored } = this.#known;
    const [xattrs, stat] = await this.#read(address, { type: "getAttributes" }, { type: "stat" });
    if (xattrs?.type !== "attributes" || stat?.type !== "stat") {
      if (isComplete(stored)) this.#reportDamage(subject, `object ${object} is missing`);
      return;
    }
    const lastChange = xattrs.attributes.get(LAST_CHANGE_ATTRIBUTE);
    const version = lastChange ? toHex(lastChange) : formatVersion(stat.version);
    if (version === this.#known.version) return;
    let entries = version === this.#oversizedVersion ? undefined : await this.#readEntries(address);
    if (entries === undefined) {
      this.#oversizedVersion = version;
      const limit = `${formatBytes(MAX_BACKUP_BYTES)} or ${MAX_BACKUP_ENTRIES} entries`;
      throw new ClusterError("OVERLOADED", `the object exceeds ${limit}`);
    }
    if (isComplete(stored) && isInLostPg(this.#context.map() ?? map, pool, object)) {
      throw new ClusterError("UNAVAILABLE", "its PG was declared lost; run kelp check");
    }
    if (subject.kind === "key-store") {
      if (lacksKeys(entries, decodeBackup(stored)?.entries ?? [], this.#context.keyring))
        return this.#reportDamage(subject, "master keys are missing");
      // A corrupt key in the backup would fail every later comparison.
      const valid = entries.filter(parseKeyEntry);
      if (valid.length < entries.length)
        this.#context.log.warn("the key store has malformed entries, which are not backed up");
      entries = valid;
    }
    entries = this.#redact(entries, stored);
    // After a failure, the state of the znodes is unknown.
    this.#known = undefined;
    this.#known = { pool, version, stored: await storeBackup(client, stored, entries) };
  }

  /** A corrupt record keeps its previous copy, which its repair needs. */
  #redact(entries: readonly OmapEntry[], stored: StoredBackup): OmapEntry[] {
    const { subject, redact = (value) => value } = this.#source;
    let saved: ReadonlyMap<string, OmapEntry> | undefined;
    return entries.flatMap(({ key, value }) => {
      const redacted = redact(value);
      if (redacted !== undefined) return { key, value: redacted };
      this.#reportDamage(subject, "a record cannot be decoded");
      saved ??= new Map(decodeBackup(stored)?.entries.map((entry) => [toHex(entry.key), entry]));
      return saved.get(toHex(key)) ?? [];
    });
  }

  /**
   * Returns undefined if the object exceeds the limits. Pages can be of different versions. The next
   * update then sees a change, and reads them again.
   */
  async #readEntries(address: ObjectAddress): Promise<OmapEntry[] | undefined> {
    const { until } = this.#source;
    const entries: OmapEntry[] = [];
    for (let size = 0, from = EMPTY_BYTES; ; ) {
      const [page] = await this.#read(address, { type: "getRange", from, until, limit: PAGE_SIZE });
      if (page?.type !== "entries") throw new ClusterError("UNAVAILABLE", "the object is missing");
      for (const entry of page.entries) {
        entries.push(entry);
        size += entry.key.byteLength + entry.value.byteLength;
        from = successorOf(entry.key);
      }
      if (size > MAX_BACKUP_BYTES || entries.length > MAX_BACKUP_ENTRIES) return undefined;
      if (page.isComplete) return entries;
    }
  }

  /** Returns no results if the object is missing. */
  async #read(address: ObjectAddress, ...steps: ObjectStep[]) {
    const osds = await this.#context.openOsds();
    const result = await osds.operate(address, [...REQUIRE_OBJECT, ...steps], {
      timeoutMs: TIMEOUT_MS,
    });
    if (result.type === "done") return result.results.slice(REQUIRE_OBJECT.length);
    if (isMissing(result)) return [];
    throw new ClusterError("REMOTE_FAILED", result.failure.detail);
  }
}

/** A version's key material is never removed or changed, so either is damage. */
function lacksKeys(
  current: readonly OmapEntry[],
  backup: readonly OmapEntry[],
  keyring: Keyring,
): boolean {
  const secrets = deriveGatewaySecrets(keyring, "keyStore");
  const byName = new Map(current.map(({ key, value }) => [toHex(key), value]));
  return backup.some((entry) => !hasAllVersions(byName.get(toHex(entry.key)), entry, secrets));
}
