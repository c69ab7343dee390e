/** Encrypts a secret that is one text field of a record on the OSDs (invariant S21). */
import { randomBytes } from "node:crypto";
import { decodeUtf8, EMPTY_BYTES, utf8 } from "../base/bytes.ts";
import { NONCE_SIZE, openRecord, sealRecord } from "./gcm.ts";
import type { Generations } from "./secrets.ts";

/** Marks an encrypted value. An HTTP header or a generated secret cannot contain it. */
const MARKER = "\0";

export class TextSeal {
  readonly #keys: Generations<Uint8Array>;
  readonly #features: () => ReadonlySet<string> | undefined;

  constructor(keys: Generations<Uint8Array>, features: () => ReadonlySet<string> | undefined) {
    this.#keys = keys;
    this.#features = features;
  }

  /** Secrets stay in plaintext until every daemon can decrypt them. */
  get isEnabled(): boolean {
    return this.#features()?.has("safe-recovery") ?? false;
  }

  seal(text: string): string {
    if (!this.isEnabled) return text;
    const nonce = randomBytes(NONCE_SIZE);
    const parameters = { key: this.#keys[0], nonce, additionalData: EMPTY_BYTES };
    return MARKER + Buffer.from(sealRecord(parameters, utf8(text))).toString("base64");
  }

  /** Returns undefined if the value is missing, corrupt, or encrypted with another key. */
  open(stored: string | undefined, keys = this.#keys): string | undefined {
    if (!stored?.startsWith(MARKER)) return stored;
    const plaintext = openRecord(keys, EMPTY_BYTES, Buffer.from(stored.slice(1), "base64"));
    return plaintext && decodeUtf8(plaintext);
  }

  /** Encrypts a value with the current key, unless that is unnecessary or impossible. */
  reseal(stored: string): string {
    const text = this.open(stored);
    const isCurrent = stored.startsWith(MARKER) && this.open(stored, [this.#keys[0]]) === text;
    return text === undefined || isCurrent || !this.isEnabled ? stored : this.seal(text);
  }
}
