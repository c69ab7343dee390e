/**
 * The repository of off-site backups: a directory of compressed, encrypted objects on the "remote",
 * an S3 server that is not trusted. series.ts describes what the objects are.
 *
 * Each object is sealed (encrypted and authenticated) under a key that is derived from its name, so
 * an object that was altered or swapped with another fails authentication (invariant P11). The seal
 * does not cover the object's age: the remote can still omit an object, or return an older one of
 * the same name.
 *
 * The directory's name is derived from the backup key. Every cluster generates its own key, and so
 * never writes to another's backups.
 */
import { createHmac } from "node:crypto";
import { constants, deflateRawSync, type ZlibOptions } from "node:zlib";
import { NONCE_SIZE, openRecord, sealRecord } from "../../cluster/auth/gcm.ts";
import { fromHex, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { isOperationError, usageError } from "../../cluster/base/operation-error.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import { type Codec, decode, map, str, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";

export const BACKUP_KEY_SIZE = 32;
const KEY_PREFIX = "kelp-backup-";
const FORMAT = utf8("kelp backup 1");
const DIGEST_SIZE = 16;
/** With this much more room than its input, zlib handles incompressible data in one buffer. */
const ZLIB_SLACK_BYTES = 1_024;
/** Bounds what a holder of the key can make a reader allocate. */
const MAX_INFLATED_BYTES = 64 << 20;
/**
 * `isCompressible` samples one byte in this many. A prime does not align with the data's blocks.
 */
const SAMPLE_STRIDE = 251;

/**
 * The time of each series' newest backup, or 0 if it has none yet. The server's listings are not
 * authenticated, so only this record shows that a series has been removed or rolled back.
 */
export const backupInventory = versioned(1, map(str, u53, { max: 1 << 20 }));

export interface RepositoryIo extends RandomSource {
  /** Raw DEFLATE, which in production completes on other threads. */
  readonly zlib: Record<
    "deflate" | "inflate",
    (data: Uint8Array, options: ZlibOptions) => Promise<Buffer>
  >;
}

export interface StoredObject {
  readonly name: string;
  readonly etag: string;
}

export interface ObjectStore {
  /** Returns the object's ETag. */
  put(name: string, data: Uint8Array): Promise<string>;
  /** Returns undefined if the object is missing, or is too large to be part of a backup. */
  get(name: string): Promise<Uint8Array | undefined>;
  /**
   * Yields the data of every stored version of an object, or undefined for an unreadable one. The
   * caller must check which version is the right one.
   */
  getVersions?(name: string): AsyncIterable<Uint8Array | undefined>;
  /**
   * Returns names relative to `directory`. Those of subdirectories end with a slash.
   * `includesDeleted` adds the names that have only old versions or a delete marker.
   */
  list(directory: string, includesDeleted?: boolean): Promise<StoredObject[]>;
  /** Deletes all versions, except those that are still locked. The caller must try those again. */
  remove(names: readonly string[]): Promise<void>;
}

export function formatBackupKey(key: Uint8Array): string {
  return KEY_PREFIX + toHex(key);
}

export function parseBackupKey(text: string): Uint8Array {
  const key = fromHex(text.trim().replace(KEY_PREFIX, ""));
  if (key?.byteLength === BACKUP_KEY_SIZE) return key;
  throw usageError(`invalid backup key: expected ${KEY_PREFIX} and 64 hexadecimal digits`);
}

export class Repository {
  readonly directory: string;
  readonly inventoryPath: string;
  readonly store: ObjectStore;
  readonly random: RandomSource;
  readonly #key: Uint8Array;
  readonly #zlib: RepositoryIo["zlib"];

  constructor(store: ObjectStore, key: Uint8Array, io: RepositoryIo) {
    this.#zlib = io.zlib;
    this.random = io;
    this.store = store;
    this.#key = key;
    this.directory = `kelp-${toHex(this.#derive("directory", "").subarray(0, 8))}/`;
    this.inventoryPath = `${this.directory}inventory`;
  }

  /**
   * Returns a keyed hash, so the remote cannot test for known data. Equal data has unrelated hashes
   * in different scopes.
   */
  digest(data: Uint8Array | string, scope = ""): string {
    return toHex(this.#derive(`digest${scope}`, data).subarray(0, DIGEST_SIZE));
  }

  /** Returns the object's ETag. */
  async write(name: string, data: Uint8Array): Promise<string> {
    const level = isCompressible(data) ? constants.Z_BEST_SPEED : constants.Z_NO_COMPRESSION;
    const packed = await this.#zlib.deflate(data, {
      level,
      chunkSize: data.byteLength + ZLIB_SLACK_BYTES,
    });
    const [key, nonce] = [this.#derive("object", name), this.random.randomBytes(NONCE_SIZE)];
    return await this.store.put(name, sealRecord({ key, nonce, additionalData: FORMAT }, packed));
  }

  /**
   * Returns undefined if the object is missing, unreadable or not authentic. An outage of the
   * remote throws, and so does any timeout on the inventory (see `#download`).
   */
  async read(name: string): Promise<Uint8Array | undefined> {
    return await this.#open(name, await this.#download(name));
  }

  /**
   * Like `read`, but returns only data that passes `matches`, because an intruder who has the key
   * can seal anything. Tries the object's other versions too, if the store offers them.
   */
  async readMatching(
    name: string,
    matches: (data: Uint8Array) => boolean,
  ): Promise<Uint8Array | undefined> {
    const data = await this.read(name);
    if (data && matches(data)) return data;
    for await (const sealed of this.store.getVersions?.(name) ?? []) {
      const other = await this.#open(name, sealed);
      if (other && matches(other)) return other;
    }
    return undefined;
  }

  async #open(name: string, sealed: Uint8Array | undefined): Promise<Uint8Array | undefined> {
    const packed = sealed && openRecord([this.#derive("object", name)], FORMAT, sealed);
    if (packed === undefined) return undefined;
    const chunkSize = Math.max(packed.byteLength + ZLIB_SLACK_BYTES, 1 << 17);
    return await this.#zlib
      .inflate(packed, { chunkSize, maxOutputLength: MAX_INFLATED_BYTES })
      .catch(() => undefined);
  }

  /** Like `read`, and decodes the object. Throws if it is authentic but cannot be decoded. */
  async readRecord<T>(name: string, codec: Codec<T>): Promise<T | undefined> {
    const data = await this.read(name);
    return data && decode(codec, data);
  }

  /**
   * Returns the sealed object, or undefined if it is missing or corrupt on the remote.
   *
   * A server that detects corruption fails the request in the same way as in an outage, and both
   * arrive as TIMEOUT. To tell them apart, this fetches the inventory and then retries. The object
   * counts as corrupt only if the inventory arrives and the retry fails too. The inventory itself
   * has no such test, so its first timeout throws.
   */
  async #download(name: string): Promise<Uint8Array | undefined> {
    for (const isFirst of [true, false]) {
      try {
        return await this.store.get(name);
      } catch (error) {
        if (!isOperationError(error, "TIMEOUT")) throw error;
        if (name === this.inventoryPath) throw error;
        if (!isFirst) break;
        const inventory = await this.store.get(this.inventoryPath);
        if (inventory === undefined) throw error;
      }
    }
    return undefined;
  }

  #derive(purpose: string, input: Uint8Array | string): Uint8Array {
    return createHmac("sha256", this.#key).update(`${purpose}\0`).update(input).digest();
  }
}

/** Deflate is slow on encrypted or compressed data, so a sample decides whether to use it. */
function isCompressible(data: Uint8Array): boolean {
  const length = Math.ceil(data.byteLength / SAMPLE_STRIDE);
  const sample = new Uint8Array(length).map((_, at) => data[at * SAMPLE_STRIDE] as number);
  return deflateRawSync(sample).byteLength < 0.95 * length;
}
