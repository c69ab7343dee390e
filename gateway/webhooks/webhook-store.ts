/** Stores the webhooks as sealed records, and their undelivered events in the entry `backlogs`. */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { call } from "../../client/class/class-method.ts";
import type { Generations } from "../../cluster/auth/secrets.ts";
import { equalBytes, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { configError } from "../../cluster/base/error.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { decode, encode, map, str } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { type RootedPool, RootObject, WEBHOOKS_OBJECT } from "../store/roots.ts";
import { SealedRecords } from "../store/sealed-records.ts";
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
/** Sweeps run only if a webhook or this entry exists. It lets them discard a removed webhook's events. */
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
  readonly records: SealedRecords<Webhook>;
  readonly #randomBytes: RandomBytes;

  /** `secrets` encrypt the webhooks. */
  constructor(index: RootedPool, secrets: Generations<Uint8Array>, randomBytes: RandomBytes) {
    this.#randomBytes = randomBytes;
    this.#root = new RootObject(index, WEBHOOKS_OBJECT);
    const kind = { prefix: "w", noun: "webhook", codec: webhookRecord };
    this.records = new SealedRecords(index, kind, secrets, randomBytes);
  }

  async get(name: string): Promise<WebhookState | undefined> {
    const [webhook, backlogs] = await Promise.all([this.records.get(name), this.#readBacklogs()]);
    return webhook && { webhook, backlog: backlogs?.get(webhook.id) };
  }

  /** Returns the webhooks in name order, or undefined if the cluster has never had one. */
  async list(): Promise<readonly WebhookState[] | undefined> {
    const webhooks = await this.records.list();
    const backlogs = await this.#readBacklogs();
    if (webhooks.length === 0 && backlogs === undefined) return undefined;
    return webhooks.map((webhook) => ({ webhook, backlog: backlogs?.get(webhook.id) }));
  }

  /** Returns undefined if the name is taken. Throws CONFIG_INVALID. */
  async add(settings: WebhookSettings): Promise<Webhook | undefined> {
    checkWebhook(settings);
    if (((await this.list())?.length ?? 0) >= MAX_WEBHOOKS) {
      throw configError(`a cluster can have at most ${MAX_WEBHOOKS} webhooks; remove one first`);
    }
    const webhook = { ...settings, id: toHex(this.#randomBytes(8)) };
    return (await this.records.create(webhook)) ? webhook : undefined;
  }

  /** Keeps the webhook's events and the rules that use it. Returns undefined if it is missing. */
  async replace(settings: WebhookSettings): Promise<Webhook | undefined> {
    checkWebhook(settings);
    return await this.records.update(settings.name, ({ id }) => ({ ...settings, id }));
  }

  /** The gateways then discard the webhook's events. Returns false if it is missing. */
  async remove(name: string): Promise<boolean> {
    await this.#root.write(
      { type: "compareOmapValue", key: BACKLOGS_KEY, value: undefined },
      call(indexClass.setRowEvenIfFull, NO_BACKLOGS),
    );
    return await this.records.remove(name);
  }

  /** Works on a full cluster too, where a stale backlog would otherwise block deletes. */
  async setBacklogs(byId: ReadonlyMap<string, Backlog>): Promise<void> {
    const entry = { key: BACKLOGS_KEY, value: encode(backlogsCodec, byId) };
    const [stored] = await this.#root.getOmapValues(entry.key);
    if (stored !== undefined && equalBytes(stored.value, entry.value)) return;
    await this.#root.write(call(indexClass.setRowEvenIfFull, entry));
  }

  async #readBacklogs() {
    const [stored] = await this.#root.getOmapValues(BACKLOGS_KEY);
    return stored && decode(backlogsCodec, stored.value);
  }
}

function checkWebhook(settings: WebhookSettings): void {
  const problem = validateWebhook(settings);
  if (problem !== undefined) throw configError(problem);
}
