/**
 * Stores the webhooks in the omap of the object `webhooks` in the index pool.
 *
 *   w<name>    nonce (12 bytes), AES-256-GCM of the Webhook, tag (16 bytes)
 *   backlogs   the undelivered events of each webhook, by ID
 *
 * The encryption hides a webhook's secrets from the OSDs, and prevents them from changing its URL.
 */
import { NONCE_SIZE, openGcm, sealGcm } from "../../cluster/auth/gcm.ts";
import {
  concatBytes,
  decodeUtf8,
  EMPTY_BYTES,
  equalBytes,
  successorOf,
  toHex,
  utf8,
} from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { indexClass } from "../../cluster/client/class/bucket-index/index-class.ts";
import type { ObjectAddress } from "../../cluster/client/cluster-client.ts";
import type { ObjectStep, OmapEntry } from "../../cluster/message/osd-op.ts";
import { decode, encode, map, str } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import {
  callIndex,
  failureToError,
  type IndexPool,
  operateIfExists,
  rowsOf,
} from "../store/operation.ts";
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
const backlogsRow = versioned(1, map(str, backlogRecord, { max: 2 * MAX_WEBHOOKS }));

export interface WebhookState {
  readonly webhook: Webhook;
  /** Undefined if the last sweep found no events. */
  readonly backlog: Backlog | undefined;
}

export class WebhookStore {
  readonly #client: IndexPool["client"];
  readonly #address: ObjectAddress;
  readonly #key: Uint8Array;
  readonly #randomBytes: RandomBytes;

  /** `key` encrypts the webhooks. */
  constructor({ client, pool }: IndexPool, key: Uint8Array, randomBytes: RandomBytes) {
    this.#randomBytes = randomBytes;
    this.#client = client;
    this.#address = { pool, object: "webhooks" };
    this.#key = key;
  }

  async get(name: string): Promise<WebhookState | undefined> {
    return this.#decode(await this.#getRows(BACKLOGS_KEY, webhookKey(name)))[0];
  }

  /** Returns the webhooks in name order, or undefined if the cluster has never had one. */
  async list(): Promise<readonly WebhookState[] | undefined> {
    const rows: OmapEntry[] = [];
    for (;;) {
      const last = rows.at(-1);
      const from = last === undefined ? EMPTY_BYTES : successorOf(last.key);
      const [page] = (await this.#read({ type: "getRange", from, limit: MAX_WEBHOOKS })) ?? [];
      if (page?.type !== "rows") return undefined;
      rows.push(...page.rows);
      if (page.isComplete) return this.#decode(rows);
    }
  }

  /** Returns undefined if the name is taken. Throws CONFIG_INVALID. */
  async add(settings: WebhookSettings): Promise<Webhook | undefined> {
    checkWebhook(settings);
    if (((await this.list())?.length ?? 0) >= MAX_WEBHOOKS) {
      const message = `a cluster can have at most ${MAX_WEBHOOKS} webhooks; remove one first`;
      throw new ClusterError("CONFIG_INVALID", message);
    }
    const webhook = { ...settings, id: toHex(this.#randomBytes(8)) };
    return (await this.#swap(webhook.name, undefined, webhook)) ? webhook : undefined;
  }

  /** Keeps the webhook's events and the rules that use it. Returns undefined if it is missing. */
  async replace(settings: WebhookSettings): Promise<Webhook | undefined> {
    checkWebhook(settings);
    for (;;) {
      const [row] = await this.#getRows(webhookKey(settings.name));
      if (row === undefined) return undefined;
      const webhook = { ...settings, id: this.#unseal(row).id };
      if (await this.#swap(webhook.name, row.value, webhook)) return webhook;
    }
  }

  /** The gateways then discard the webhook's events. Returns false if it is missing. */
  async remove(name: string): Promise<boolean> {
    for (;;) {
      const [row] = await this.#getRows(webhookKey(name));
      if (row === undefined) return false;
      if (await this.#swap(name, row.value, undefined)) return true;
    }
  }

  /** Works on a full cluster too, where a stale backlog would otherwise block deletes. */
  async setBacklogs(byId: ReadonlyMap<string, Backlog>): Promise<void> {
    const row = { key: BACKLOGS_KEY, value: encode(backlogsRow, byId) };
    const [stored] = await this.#getRows(row.key);
    if (stored !== undefined && equalBytes(stored.value, row.value)) return;
    await callIndex(this.#client, this.#address, indexClass.setRowEvenIfFull, row);
  }

  #read(step: ObjectStep) {
    return operateIfExists(this.#client, this.#address, [step]);
  }

  async #getRows(...keys: Uint8Array[]): Promise<readonly OmapEntry[]> {
    return rowsOf((await this.#read({ type: "getRows", keys }))?.[0]);
  }

  /** Compare-and-swap. Returns false if the stored row differs from `before`. */
  async #swap(name: string, before: Uint8Array | undefined, after: Webhook | undefined) {
    const key = webhookKey(name);
    const result = await this.#client.operate(this.#address, [
      ...(before === undefined ? [{ type: "create", isExclusive: false } as const] : []),
      { type: "compareRow", key, value: before },
      after === undefined
        ? { type: "removeRows", keys: [key] }
        : { type: "setRows", rows: [{ key, value: this.#seal(key, after) }] },
    ]);
    if (result.type === "done") return true;
    if (result.failure.code === "MISMATCH") return false;
    throw failureToError(result.failure, this.#address);
  }

  #decode(rows: readonly OmapEntry[]): WebhookState[] {
    const stored = rows.find(({ key }) => equalBytes(key, BACKLOGS_KEY));
    const backlogs = stored && decode(backlogsRow, stored.value);
    return rows
      .filter((row) => row !== stored)
      .map((row) => this.#unseal(row))
      .map((webhook) => ({ webhook, backlog: backlogs?.get(webhook.id) }));
  }

  #seal(key: Uint8Array, webhook: Webhook): Uint8Array {
    const nonce = this.#randomBytes(NONCE_SIZE);
    const parameters = { key: this.#key, nonce, additionalData: key };
    return concatBytes(nonce, sealGcm(parameters, encode(webhookRecord, webhook)));
  }

  #unseal({ key, value }: OmapEntry): Webhook {
    const parameters = {
      key: this.#key,
      nonce: value.subarray(0, NONCE_SIZE),
      additionalData: key,
    };
    const plaintext = openGcm(parameters, value.subarray(NONCE_SIZE));
    if (plaintext !== undefined) return decode(webhookRecord, plaintext);
    const message = `cannot decrypt webhook ${decodeUtf8(key).slice(1)}; remove it and add it again`;
    throw new ClusterError("CONFIG_INVALID", message);
  }
}

function checkWebhook(settings: WebhookSettings): void {
  const problem = validateWebhook(settings);
  if (problem !== undefined) throw new ClusterError("CONFIG_INVALID", problem);
}

function webhookKey(name: string): Uint8Array {
  return utf8(`w${name}`);
}
