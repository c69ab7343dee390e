/**
 * Named, encrypted records in the omap of the root object `webhooks`, which holds the definitions
 * of all external servers.
 *
 *   <prefix><name>    nonce (12 bytes), AES-256-GCM of the record, tag (16 bytes)
 *
 * The encryption hides a record's secrets from the OSDs, and prevents them from changing a URL.
 */

import { NONCE_SIZE, openRecord, sealRecord } from "../../cluster/auth/gcm.ts";
import type { Generations } from "../../cluster/auth/secrets.ts";
import { decodeUtf8, utf8 } from "../../cluster/base/bytes.ts";
import { configError } from "../../cluster/base/error.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { type Codec, decode, encode } from "../../cluster/wire/codec.ts";
import type { RandomBytes } from "../users/user.ts";
import { type RootedPool, RootObject, WEBHOOKS_OBJECT } from "./roots.ts";

export interface RecordKind<T> {
  /** One letter that starts no other key of the object. */
  readonly prefix: string;
  /** Names the kind in error messages. */
  readonly noun: string;
  readonly codec: Codec<T>;
}

export class SealedRecords<T extends { readonly name: string }> {
  readonly #root: RootObject;
  readonly #kind: RecordKind<T>;
  readonly #secrets: Generations<Uint8Array>;
  readonly #randomBytes: RandomBytes;

  constructor(
    index: RootedPool,
    kind: RecordKind<T>,
    secrets: Generations<Uint8Array>,
    randomBytes: RandomBytes,
  ) {
    this.#root = new RootObject(index, WEBHOOKS_OBJECT);
    this.#kind = kind;
    this.#secrets = secrets;
    this.#randomBytes = randomBytes;
  }

  async get(name: string): Promise<T | undefined> {
    const entry = await this.#read(name);
    return entry && this.#unseal(entry);
  }

  /** Returns the records in name order. */
  async list(): Promise<T[]> {
    const from = this.#keyOf("");
    const range = { from, until: Uint8Array.of(...from, 0xff) };
    const records: T[] = [];
    for await (const entry of this.#root.listOmapEntries(range)) records.push(this.#unseal(entry));
    return records;
  }

  /** Returns false if the name is taken. */
  create(record: T): Promise<boolean> {
    return this.#swap(record.name, undefined, record);
  }

  /** Calls `change` again after a concurrent update. Returns undefined if the record is missing. */
  async update(name: string, change: (record: T) => T | Promise<T>): Promise<T | undefined> {
    for (;;) {
      const entry = await this.#read(name);
      if (entry === undefined) return undefined;
      const record = await change(this.#unseal(entry));
      if (await this.#swap(name, entry.value, record)) return record;
    }
  }

  /** Also removes a record that cannot be decrypted. Returns false if it is missing. */
  async remove(name: string): Promise<boolean> {
    for (;;) {
      const entry = await this.#read(name);
      if (entry === undefined) return false;
      if (await this.#swap(name, entry.value, undefined)) return true;
    }
  }

  /** Encrypts every record with the current secret. */
  async reseal(): Promise<void> {
    for (const { name } of await this.list()) await this.update(name, (record) => record);
  }

  async #read(name: string): Promise<OmapEntry | undefined> {
    return (await this.#root.getOmapValues(this.#keyOf(name)))[0];
  }

  /** Compare-and-swap. Returns false if the stored entry differs from `before`. */
  #swap(name: string, before: Uint8Array | undefined, after: T | undefined) {
    const key = this.#keyOf(name);
    return this.#root.write(
      { type: "compareOmapValue", key, value: before },
      after === undefined
        ? { type: "removeOmapKeys", keys: [key] }
        : { type: "setOmapValues", entries: [{ key, value: this.#seal(key, after) }] },
    );
  }

  #seal(key: Uint8Array, record: T): Uint8Array {
    const nonce = this.#randomBytes(NONCE_SIZE);
    const parameters = { key: this.#secrets[0], nonce, additionalData: key };
    return sealRecord(parameters, encode(this.#kind.codec, record));
  }

  #unseal({ key, value }: OmapEntry): T {
    const plaintext = openRecord(this.#secrets, key, value);
    if (plaintext !== undefined) return decode(this.#kind.codec, plaintext);
    const subject = `${this.#kind.noun} ${decodeUtf8(key).slice(1)}`;
    throw configError(`cannot decrypt ${subject}; remove it and add it again`);
  }

  #keyOf(name: string): Uint8Array {
    return utf8(this.#kind.prefix + name);
  }
}
