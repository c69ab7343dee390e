/**
 * The master keys of server-side encryption (invariant G14).
 *
 * Each key is one omap entry of the object `keystore` in the index pool, so the keys do not depend
 * on the monitors. An entry changes by compare-and-swap. Rotation appends a version, and neither
 * versions nor keys are ever removed. Key material is wrapped under a secret that is derived from
 * the cluster key, and that OSDs do not have.
 */
import { createHmac } from "node:crypto";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { call } from "../../client/class/class-method.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import {
  deriveGatewaySecrets,
  type Generations,
  openWithAny,
  unwrapKey,
  wrapKey,
} from "../../cluster/auth/secrets.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import {
  decodeUtf8,
  decodeUtf8Lossy,
  EMPTY_BYTES,
  equalBytes,
  toHex,
  utf8,
} from "../../cluster/base/bytes.ts";
import { PromiseCache } from "../../cluster/base/cache.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import {
  bool,
  bytes,
  decode,
  encode,
  list,
  record,
  str,
  type TypeOf,
  tryDecode,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { ServiceError } from "../service-error.ts";
import { KEY_STORE_OBJECT, type RootedPool, RootObject } from "./roots.ts";

/** The master key of SSE-S3. It is created on first use. */
export const DEFAULT_KEY = "default";
export const KEY_SIZE = 32;
export const MAX_KEY_VERSIONS = 1_000;
/** How long a gateway may keep using a key that was disabled, or a version that was superseded. */
export const KEY_CACHE_TTL_MS = 1_000;
const MAX_CACHED_KEYS = 1_000;
const VERSION_ID_SIZE = 8;
const KEY_NAME = /^(?:\w{1,128}:)?[A-Za-z0-9][\w.-]{0,63}$/;

export const masterKeyRecord = versioned(
  1,
  record({
    isEnabled: bool,
    /** Oldest first. IDs are random, so a key that is lost and created again never reuses one. */
    versions: list(record({ id: str, createdMs: u53, wrapped: bytes }), { max: MAX_KEY_VERSIONS }),
  }),
);
type KeyRecord = TypeOf<typeof masterKeyRecord>;
type KeyVersion = KeyRecord["versions"][number];

/** A master key with its key material in plaintext, for an off-site backup. */
export const exportedKey = record({
  name: str,
  isEnabled: bool,
  versions: list(record({ id: str, createdMs: u53, material: bytes }), { max: MAX_KEY_VERSIONS }),
});
type ExportedKey = TypeOf<typeof exportedKey>;

/** A master key without its key material, as the CLI and the admin API show it. */
export interface KeySummary {
  /** `NAME`, or `TENANT:NAME` for a key of that tenant's buckets. */
  readonly name: string;
  readonly isEnabled: boolean;
  readonly versionCount: number;
  readonly createdMs: number;
  /** When the newest version was created. */
  readonly rotatedMs: number;
}

/** The summary of a key whose entry is malformed. An intact key has at least one version. */
const DAMAGED_KEY = { isEnabled: false, versionCount: 0, createdMs: 0, rotatedMs: 0 };

/** One version of a master key, unwrapped. */
export interface MasterKey {
  readonly name: string;
  readonly version: string;
  readonly material: Uint8Array;
}

export interface KeyStoreOptions extends RootedPool {
  readonly clock: Clock;
  readonly keyring: Keyring;
  readonly randomBytes: (size: number) => Uint8Array;
}

/** Derives a 256-bit key or tag from a uniformly random key. Each use needs its own `label`. */
export function deriveKey(parent: Uint8Array, label: string, context: unknown): Uint8Array {
  return createHmac("sha256", parent)
    .update(JSON.stringify([label, context]))
    .digest();
}

/**
 * Returns undefined if the entry is malformed. Any gateway can write such an entry, so it must not
 * stop backups or rotations. If it has replaced a key, the comparison with the backup reports that.
 */
export function parseKeyEntry({ key, value }: OmapEntry): KeySummary | undefined {
  const name = decodeUtf8Lossy(key);
  const stored = tryDecode(masterKeyRecord, value);
  return stored?.versions.length && KEY_NAME.test(name) ? summarize(name, stored) : undefined;
}

export class KeyStore {
  readonly #options: KeyStoreOptions;
  readonly #root: RootObject;
  readonly #secrets: Generations<Uint8Array>;
  readonly #customerSalt: Uint8Array;
  readonly #cache: PromiseCache<KeyRecord | undefined>;

  constructor(options: KeyStoreOptions) {
    this.#options = options;
    this.#root = new RootObject(options, KEY_STORE_OBJECT);
    const { keyring } = options;
    this.#secrets = deriveGatewaySecrets(keyring, "keyStore");
    // A credential from an earlier build lacks the salt, but its cluster key was never rotated.
    this.#customerSalt = keyring.hasSecret("customerKeys")
      ? keyring.secret("customerKeys")
      : this.#secrets[0];
    this.#cache = new PromiseCache(options.clock, {
      ttlMs: KEY_CACHE_TTL_MS,
      maxSize: MAX_CACHED_KEYS,
    });
  }

  /** Returns the version for new data. Throws MASTER_KEY_NOT_FOUND or MASTER_KEY_DISABLED. */
  async getNewest(name: string): Promise<MasterKey> {
    let key = KEY_NAME.test(name) ? await this.#readCached(name) : undefined;
    if (name === DEFAULT_KEY) key ??= await this.#update(name, (old) => old ?? this.#newKey(name));
    if (key === undefined) {
      const message =
        "The KMS key does not exist. An operator can create it with kelp gateway kms create.";
      throw new ServiceError("MASTER_KEY_NOT_FOUND", message);
    }
    return this.#unwrap(name, key, key.versions.at(-1)?.id);
  }

  /** Returns the version that wraps existing data. Throws MASTER_KEY_DISABLED. */
  async getVersion(name: string, version: string): Promise<MasterKey> {
    const cached = await this.#readCached(name);
    if (cached?.versions.some(({ id }) => id === version)) {
      return this.#unwrap(name, cached, version);
    }
    // Another gateway may already use a version that is newer than the cached entry.
    this.#cache.delete(name);
    return this.#unwrap(name, await this.#readCached(name), version);
  }

  generateDataKey(): Uint8Array {
    return this.#options.randomBytes(KEY_SIZE);
  }

  /** Mixes a secret salt into an SSE-C key, so that a weak key cannot be guessed from a disk. */
  strengthen(customerKey: Uint8Array, sealedSalt = ""): Uint8Array {
    return deriveKey(this.openSalt(sealedSalt), "customer key", toHex(customerKey));
  }

  /** An object from another cluster's backup carries that cluster's salt. Ours is sealed as "". */
  sealSalt(salt: Uint8Array): string {
    if (equalBytes(salt, this.#customerSalt)) return "";
    return toHex(wrapKey(deriveKey(this.#customerSalt, "salt", ""), salt));
  }

  openSalt(sealed: string): Uint8Array {
    if (sealed === "") return this.#customerSalt;
    const salt = unwrapKey(deriveKey(this.#customerSalt, "salt", ""), Buffer.from(sealed, "hex"));
    if (salt !== undefined) return salt;
    throw new ServiceError("DECRYPTION_FAILED", "The salt of the customer key is corrupt.");
  }

  signBinding(binding: Uint8Array): Uint8Array {
    return deriveKey(this.#customerSalt, "binding", toHex(binding));
  }

  /** Derives the key that wraps an upload's signing key. A cluster key rotation keeps it. */
  deriveUploadKey(wrappedDataKey: Uint8Array): Uint8Array {
    return deriveKey(this.#customerSalt, "upload", toHex(wrappedDataKey));
  }

  /** Returns all keys in name order, including damaged ones. Skips entries with invalid names. */
  async list(): Promise<KeySummary[]> {
    const keys: KeySummary[] = [];
    for await (const entry of this.#root.listOmapEntries()) {
      const name = decodeUtf8Lossy(entry.key);
      if (KEY_NAME.test(name)) keys.push(parseKeyEntry(entry) ?? { name, ...DAMAGED_KEY });
    }
    return keys;
  }

  /** Whether the store has every version of a key from a backup. */
  async includes(backup: OmapEntry): Promise<boolean> {
    const [stored] = await this.#root.getOmapValues(backup.key);
    return hasAllVersions(stored?.value, backup, this.#secrets);
  }

  /** Restores a key's lost or altered versions from a backup. Keeps its state and other versions. */
  async merge({ key, value }: OmapEntry): Promise<void> {
    const backup = decode(masterKeyRecord, value);
    const ids = new Set(backup.versions.map(({ id }) => id));
    for (let isWritten = false; !isWritten;) {
      const [stored] = await this.#root.getOmapValues(key);
      const old = (stored && tryDecode(masterKeyRecord, stored.value)) ?? backup;
      const restored = backup.versions.map(
        (version) => findIntact(old, decodeUtf8(key), version, this.#secrets) ?? version,
      );
      const versions = [...restored, ...old.versions.filter(({ id }) => !ids.has(id))];
      const entry = { key, value: encode(masterKeyRecord, { ...old, versions }) };
      isWritten = await this.#root.write(
        { type: "compareOmapValue", key, value: stored?.value },
        call(indexClass.setRowEvenIfFull, entry),
      );
    }
  }

  /** Also exports a disabled key. Throws if any version is damaged. */
  async export(name: string): Promise<ExportedKey> {
    const key = decode(masterKeyRecord, (await this.#readEntry(name)) ?? EMPTY_BYTES);
    if (key.versions.length === 0) throw new OperationError("IO", `key ${name} has no versions`);
    const versions = key.versions.map(({ id, createdMs }) => {
      const { material } = this.#unwrap(name, { ...key, isEnabled: true }, id);
      return { id, createdMs, material };
    });
    return { name, isEnabled: key.isEnabled, versions };
  }

  /** Adds the missing versions as the oldest. An existing key keeps its state and its versions. */
  async import({ name, isEnabled, versions }: ExportedKey): Promise<void> {
    await this.#update(name, (old = { isEnabled, versions: [] }) => {
      const added = versions
        .filter(({ id }) => !old.versions.some((version) => version.id === id))
        .map(({ id, createdMs, material }) => {
          const wrapped = wrapKey(wrappingKey(this.#secrets[0], name, id), material);
          return { id, createdMs, wrapped };
        });
      if (added.length + old.versions.length > MAX_KEY_VERSIONS)
        throw usageError(`key ${name} would exceed the limit of ${MAX_KEY_VERSIONS} versions`);
      return { ...old, versions: [...added, ...old.versions] };
    });
  }

  async create(name: string): Promise<KeySummary> {
    const key = await this.#update(name, (old) => {
      if (old !== undefined) throw new OperationError("EXISTS", `key ${name} already exists`);
      return this.#newKey(name);
    });
    return summarize(name, key);
  }

  /** Adds a version for new data. Existing data keeps the version that it was written with. */
  rotate(name: string): Promise<KeySummary> {
    return this.#change(name, (key) => {
      if (key.versions.length >= MAX_KEY_VERSIONS) {
        throw usageError(`key ${name} has reached the limit of ${MAX_KEY_VERSIONS} versions`);
      }
      return { ...key, versions: [...key.versions, this.#newVersion(name)] };
    });
  }

  /**
   * Wraps each version under the current cluster key, and adds one unless the key is at
   * MAX_KEY_VERSIONS. Each call adds one, because a thief of the previous cluster key can make a
   * version that it has read the newest. A corrupt version is left for `kelp check --repair`.
   */
  rewrap(name: string): Promise<KeySummary> {
    return this.#change(name, (key) => {
      const versions = key.versions.map((version) => {
        const material = unwrapVersion(this.#secrets, name, version);
        if (material === undefined) return version;
        const wrapped = wrapKey(wrappingKey(this.#secrets[0], name, version.id), material);
        return { ...version, wrapped };
      });
      if (versions.length < MAX_KEY_VERSIONS) versions.push(this.#newVersion(name));
      return { ...key, versions };
    });
  }

  /** A disabled key can neither encrypt nor decrypt. */
  async setEnabled(name: string, isEnabled: boolean): Promise<KeySummary> {
    if (name === DEFAULT_KEY && !isEnabled) {
      throw usageError(`cannot disable key ${name}: SSE-S3 uses it for all tenants`);
    }
    return await this.#change(name, (key) => ({ ...key, isEnabled }));
  }

  async #change(name: string, edit: (key: KeyRecord) => KeyRecord): Promise<KeySummary> {
    const key = await this.#update(name, (old) => {
      if (old === undefined) throw new OperationError("NOT_FOUND", `key ${name} does not exist`);
      return edit(old);
    });
    return summarize(name, key);
  }

  /** Returns once the result of `edit` is durable. `edit` runs again after a concurrent change. */
  async #update(name: string, edit: (old: KeyRecord | undefined) => KeyRecord): Promise<KeyRecord> {
    if (!KEY_NAME.test(name)) {
      const rule = "use up to 64 letters, digits and _.-, optionally after TENANT:";
      throw usageError(`invalid key name ${JSON.stringify(name)}; ${rule}`);
    }
    const key = utf8(name);
    for (;;) {
      const stored = await this.#readEntry(name);
      const updated = edit(stored && decode(masterKeyRecord, stored));
      const entry = { key, value: encode(masterKeyRecord, updated) };
      const isWritten = await this.#root.write(
        { type: "compareOmapValue", key, value: stored },
        // Disabling or enabling a key needs no space, and must work on a full cluster.
        entry.value.byteLength === stored?.byteLength
          ? call(indexClass.setRowEvenIfFull, entry)
          : { type: "setOmapValues", entries: [entry] },
      );
      this.#cache.delete(name);
      if (isWritten) return updated;
    }
  }

  async #readEntry(name: string): Promise<Uint8Array | undefined> {
    return (await this.#root.getOmapValues(utf8(name)))[0]?.value;
  }

  /** Missing keys and failures are not cached. */
  #readCached(name: string): Promise<KeyRecord | undefined> {
    return this.#cache.get(name, async () => {
      const entry = await this.#readEntry(name);
      if (entry === undefined) this.#cache.delete(name);
      return entry && decode(masterKeyRecord, entry);
    });
  }

  #newKey(name: string): KeyRecord {
    return { isEnabled: true, versions: [this.#newVersion(name)] };
  }

  #newVersion(name: string): KeyVersion {
    const { clock, randomBytes } = this.#options;
    const id = toHex(randomBytes(VERSION_ID_SIZE));
    const wrapped = wrapKey(wrappingKey(this.#secrets[0], name, id), randomBytes(KEY_SIZE));
    return { id, createdMs: Math.floor(clock.wallMs()), wrapped };
  }

  #unwrap(name: string, key: KeyRecord | undefined, version: string | undefined): MasterKey {
    if (key?.isEnabled === false) {
      throw new ServiceError("MASTER_KEY_DISABLED", `The KMS key ${name} is disabled.`);
    }
    const found = key?.versions.find(({ id }) => id === version);
    const material = found && unwrapVersion(this.#secrets, name, found);
    if (found !== undefined && material !== undefined) return { name, version: found.id, material };
    const problem = found === undefined ? "is missing" : "is corrupt or from another cluster";
    throw new ServiceError("DECRYPTION_FAILED", `Version ${version} of key ${name} ${problem}.`);
  }
}

function wrappingKey(secret: Uint8Array, name: string, version: string): Uint8Array {
  return deriveKey(secret, "master key", [name, version]);
}

function unwrapVersion(
  secrets: Generations<Uint8Array>,
  name: string,
  { id, wrapped }: KeyVersion,
) {
  return openWithAny(secrets, (secret) => unwrapKey(wrappingKey(secret, name, id), wrapped));
}

/** Whether the encoded key `current` has the same key material for each version of `backup`. */
export function hasAllVersions(
  current: Uint8Array | undefined,
  backup: OmapEntry,
  secrets: Generations<Uint8Array>,
): boolean {
  const key = current && tryDecode(masterKeyRecord, current);
  if (key === undefined) return false;
  const name = decodeUtf8Lossy(backup.key);
  // If an ID is repeated, a gateway uses its first entry.
  const { versions } = decode(masterKeyRecord, backup.value);
  const byId = new Map(versions.toReversed().map((version) => [version.id, version]));
  return [...byId.values()].every((version) => findIntact(key, name, version, secrets));
}

/** Returns the key's copy of a version from a backup, if it is identical or was only rewrapped. */
function findIntact(
  key: KeyRecord,
  name: string,
  backup: KeyVersion,
  secrets: Generations<Uint8Array>,
) {
  const found = key.versions.find(({ id }) => id === backup.id);
  if (found === undefined || equalBytes(found.wrapped, backup.wrapped)) return found;
  const material = unwrapVersion(secrets, name, found);
  // A backup from before a rotation is unreadable, and must not replace a readable version.
  const expected = unwrapVersion(secrets, name, backup);
  return material && equalBytes(material, expected ?? material) ? found : undefined;
}

function summarize(name: string, { isEnabled, versions }: KeyRecord): KeySummary {
  const { createdMs } = assertDefined(versions[0], `the first version of key ${name}`);
  const rotatedMs = versions.at(-1)?.createdMs ?? createdMs;
  return { name, isEnabled, versionCount: versions.length, createdMs, rotatedMs };
}
