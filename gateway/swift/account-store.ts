/** Stores an account's metadata, as an attribute of the object that lists its owner's buckets. */

import { PromiseCache } from "../../cluster/base/cache.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { retryOnConflict, ServiceError } from "../service-error.ts";
import { storedSwiftSettings } from "../store/bucket-quota.ts";
import { ownerObjectName } from "../store/bucket-record.ts";
import {
  attributesOf,
  failureToError,
  type IndexPool,
  operateIfExists,
} from "../store/operation.ts";
import { NO_SETTINGS, type Settings } from "./settings.ts";

const ATTRIBUTE = "swift";
/** How long another gateway may use an old TempURL key or account quota. */
const CACHE_TTL_MS = 1_000;
/** The metadata of an account has at most 4 KiB. */
const MAX_CACHED_ACCOUNTS = 2_000;

export class AccountStore {
  readonly #index: IndexPool;
  readonly #cache: PromiseCache<Settings>;

  constructor(index: IndexPool, clock: Clock) {
    this.#index = index;
    this.#cache = new PromiseCache(clock, { ttlMs: CACHE_TTL_MS, maxSize: MAX_CACHED_ACCOUNTS });
  }

  /** The result may be up to CACHE_TTL_MS old. */
  get(owner: string): Promise<Settings> {
    return this.#cache.get(owner, () => this.#read(owner).then(decodeSettings));
  }

  /** Compare-and-swap: `change` runs again if another request has changed the settings. */
  update(owner: string, change: (current: Settings) => Settings): Promise<void> {
    const { client, pool } = this.#index;
    const address = { pool, object: ownerObjectName(owner) };
    return retryOnConflict(async () => {
      const value = await this.#read(owner);
      const changed = encode(storedSwiftSettings, change(decodeSettings(value)));
      const result = await client.operate(address, [
        { type: "create", isExclusive: false },
        { type: "compareAttribute", name: ATTRIBUTE, value },
        { type: "setAttributes", attributes: new Map([[ATTRIBUTE, changed]]) },
      ]);
      this.#cache.delete(owner);
      if (result.type === "done") return;
      if (result.failure.code !== "MISMATCH") throw failureToError(result.failure, address);
      throw new ServiceError("CONFLICT", "The account was modified concurrently. Try again.");
    });
  }

  async #read(owner: string): Promise<Uint8Array | undefined> {
    const { client, pool } = this.#index;
    const address = { pool, object: ownerObjectName(owner) };
    const results = await operateIfExists(client, address, [{ type: "getAttributes" }]);
    return attributesOf(results?.[0]).get(ATTRIBUTE);
  }
}

function decodeSettings(stored: Uint8Array | undefined): Settings {
  return stored === undefined ? NO_SETTINGS : decode(storedSwiftSettings, stored);
}
