/**
 * Stores the webhooks in the omap of the object `webhooks` in the index pool.
 *
 *   w<name>    nonce (12 bytes), AES-256-GCM of the Webhook, tag (16 bytes)
 *   backlogs   the undelivered events of each webhook, by ID
 *
 * The encryption hides a webhook's secrets from the OSDs, and prevents them from changing its URL.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { call } from "../../client/class/class-method.ts";
import { NONCE_SIZE, openRecord, sealRecord } from "../../cluster/auth/gcm.ts";
import type { Generations } from "../../cluster/auth/secrets.ts";
import { decodeUtf8, equalBytes, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { configError } from "../../cluster/base/error.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { decode, encode, map, str } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { type RootedPool, RootObject, WEBHOOKS_OBJECT } from "../store/roots.ts";
import type { RandomBytes } from "../users/user.ts";
import {
  type Backlog,
  backlogRecord,
  MAX_WEBHOOKS,
  validateWebhook,
  type Webhook,
  type WebhookSettings,
  webhookRecord,
} from "./webhook.ts";

const BACKLOGS_KEY = utf8("backlogs");
/** Concurrent additions can exceed MAX_WEBHOOKS slightly. */
const backlogsCodec = versioned(1, map(str, backlogRecord, { max: 2 * MAX_WEBHOOKS }));
/** Sweeps run only if the omap has an entry. This one lets them discard a removed webhook's events. */
export const NO_BACKLOGS: OmapEntry = {
  key: BACKLOGS_KEY,
  value: encode(backlogsCodec, new Map()),
};

export interface WebhookState {
  readonly webhook: Webhook;
  /** Undefined if the last sweep found no events. */
  readonly backlog: Backlog | undefined;
}

export class WebhookStore {
  readonly #root: RootObject;
  readonly #secrets: Generations<Uint8Array>;
  readonly #randomBytes: RandomBytes;

  /** `secrets` encrypt the webhooks. */
  constructor(index: RootedPool, secrets: Generations<Uint8Array>, randomBytes: RandomBytes) {
    this.#randomBytes = randomBytes;
    this.#root = new RootObject(index, WEBHOOKS_OBJECT);
    this.#secrets = secrets;
  }

  async get(name: string): Promise<WebhookState | undefined> {
    return this.#decode(await this.#root.getOmapValues(BACKLOGS_KEY, webhookKey(name)))[0];
  }

  /** Returns the webhooks in name order, or undefined if the cluster has never had one. */
  async list(): Promise<readonly WebhookState[] | undefined> {
    const entries: OmapEntry[] = [];
    for await (const entry of this.#root.listOmapEntries()) entries.push(entry);
    return entries.length === 0 ? undefined : this.#decode(entries);
  }

  /** Returns undefined if the name is taken. Throws CONFIG_INVALID. */
  async add(settings: WebhookSettings): Promise<Webhook | undefined> {
    checkWebhook(settings);
    if (((await this.list())?.length ?? 0) >= MAX_WEBHOOKS) {
      throw configError(`a cluster can have at most ${MAX_WEBHOOKS} webhooks; remove one first`);
    }
    const webhook = { ...settings, id: toHex(this.#randomBytes(8)) };
    return (await this.#swap(webhook.name, undefined, webhook)) ? webhook : undefined;
  }

  /** Keeps the webhook's events and the rules that use it. Returns undefined if it is missing. */
  async replace(settings: WebhookSettings): Promise<Webhook | undefined> {
    checkWebhook(settings);
    for (;;) {
      const [entry] = await this.#root.getOmapValues(webhookKey(settings.name));
      if (entry === undefined) return undefined;
      const webhook = { ...settings, id: this.#unseal(entry).id };
      if (await this.#swap(webhook.name, entry.value, webhook)) return webhook;
    }
  }

  /** Encrypts every webhook with the current secret. */
  async reseal(): Promise<void> {
    for (const { webhook } of (await this.list()) ?? []) {
      for (let isDone = false; !isDone; ) {
        const [entry] = await this.#root.getOmapValues(webhookKey(webhook.name));
        isDone = !entry || (await this.#swap(webhook.name, entry.value, this.#unseal(entry)));
      }
    }
  }

  /** The gateways then discard the webhook's events. Returns false if it is missing. */
  async remove(name: string): Promise<boolean> {
    for (;;) {
      const [entry] = await this.#root.getOmapValues(webhookKey(name));
      if (entry === undefined) return false;
      await this.#root.write(
        { type: "compareOmapValue", key: BACKLOGS_KEY, value: undefined },
        call(indexClass.setRowEvenIfFull, NO_BACKLOGS),
      );
      if (await this.#swap(name, entry.value, undefined)) return true;
    }
  }

  /** Works on a full cluster too, where a stale backlog would otherwise block deletes. */
  async setBacklogs(byId: ReadonlyMap<string, Backlog>): Promise<void> {
    const entry = { key: BACKLOGS_KEY, value: encode(backlogsCodec, byId) };
    const [stored] = await this.#root.getOmapValues(entry.key);
    if (stored !== undefined && equalBytes(stored.value, entry.value)) return;
    await this.#root.write(call(indexClass.setRowEvenIfFull, entry));
  }

  /** Compare-and-swap. Returns false if the stored entry differs from `before`. */
  #swap(name: string, before: Uint8Array | undefined, after: Webhook | undefined) {
    const key = webhookKey(name);
    return this.#root.write(
      { type: "compareOmapValue", key, value: before },
      after === undefined
        ? { type: "removeOmapKeys", keys: [key] }
        : { type: "setOmapValues", entries: [{ key, value: this.#seal(key, after) }] },
    );
  }

  #decode(entries: readonly OmapEntry[]): WebhookState[] {
    const stored = entries.find(({ key }) => equalBytes(key, BACKLOGS_KEY));
    const backlogs = stored && decode(backlogsCodec, stored.value);
    return entries
      .filter((entry) => entry !== stored)
      .map((entry) => this.#unseal(entry))
      .map((webhook) => ({ webhook, backlog: backlogs?.get(webhook.id) }));
  }

  #seal(key: Uint8Array, webhook: Webhook): Uint8Array {
    const nonce = this.#randomBytes(NONCE_SIZE);
    const parameters = { key: this.#secrets[0], nonce, additionalData: key };
    return sealRecord(parameters, encode(webhookRecord, webhook));
  }

  #unseal({ key, value }: OmapEntry): Webhook {
    const plaintext = openRecord(this.#secrets, key, value);
    if (plaintext !== undefined) return decode(webhookRecord, plaintext);
    const message = `cannot decrypt webhook ${decodeUtf8(key).slice(1)}; remove it and add it again`;
    throw configError(message);
  }
}

function checkWebhook(settings: WebhookSettings): void {
  const problem = validateWebhook(settings);
  if (problem !== undefined) throw configError(problem);
}

function webhookKey(name: string): Uint8Array {
  return utf8(`w${name}`);
}
