/**
 * The stored form of TempURL keys. They are encrypted (invariant S21), and are valid only in the
 * epoch that their owner's record had when they were set (invariant G50).
 */
import { isDeepStrictEqual } from "node:util";
import type { TextSeal } from "../../cluster/auth/text-seal.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { retryOnConflict } from "../service-error.ts";
import { BucketCatalog } from "../store/bucket-catalog.ts";
import { ignoreMissingBucket } from "../store/bucket-errors.ts";
import { storedSwiftSettings } from "../store/bucket-quota.ts";
import type { Buckets } from "../store/buckets.ts";
import type { RootedPool } from "../store/roots.ts";
import type { User } from "../users/user.ts";
import type { AccountStore } from "./account-store.ts";
import { getContainerSettings, type Settings } from "./settings.ts";

const KEY_SETTING = /^x-(?:account|container)-meta-temp-url-key(?:-2)?$/;
/** No header sets or shows this setting. */
const EPOCH_SETTING = "temp-url-epoch";

/** Replaces each key with the result of `convert`, or removes it if that is undefined. */
export function mapKeys(settings: Settings, convert: (key: string) => string | undefined) {
  const result = new Map<string, string>();
  for (const [name, value] of settings) {
    const converted = KEY_SETTING.test(name) ? convert(value) : value;
    if (converted !== undefined) result.set(name, converted);
  }
  return result;
}

/** Returns the keys that have not been revoked, in their stored form. */
export function listValidKeys(owner: User | undefined, stored: Settings): string[] {
  if (stored.get(EPOCH_SETTING) !== owner?.tempUrlEpoch) return [];
  return [...stored].flatMap(([name, value]) => (KEY_SETTING.test(name) ? value : []));
}

export class TempUrlKeys {
  readonly #seal: TextSeal;
  readonly #users: { byId(id: string): User | undefined };

  constructor(seal: TextSeal, users: { byId(id: string): User | undefined }) {
    this.#seal = seal;
    this.#users = users;
  }

  list(owner: string, stored: Settings): string[] {
    const keys = listValidKeys(this.#users.byId(owner), stored);
    return keys.flatMap((key) => this.#seal.open(key) ?? []);
  }

  /** Decrypts the valid keys, and removes the others. */
  open(owner: string, stored: Settings): Settings {
    const valid = listValidKeys(this.#users.byId(owner), stored);
    return mapKeys(stored, (key) => (valid.includes(key) ? this.#seal.open(key) : undefined));
  }

  /** Call this in the same turn as the authorization, so that both see the same user record. */
  seal(owner: string, settings: Settings): Settings {
    const stored = mapKeys(settings, (key) => this.#seal.seal(key));
    const epoch = this.#users.byId(owner)?.tempUrlEpoch;
    if (epoch === undefined) stored.delete(EPOCH_SETTING);
    else stored.set(EPOCH_SETTING, epoch);
    return stored;
  }
}

/** Encrypts the keys of all accounts and containers with the current secret. */
export async function resealTempUrlKeys(
  stores: { index: RootedPool; buckets: Buckets; accounts: AccountStore; seal: TextSeal },
  signal?: AbortSignal,
): Promise<void> {
  const { index, buckets, accounts, seal } = stores;
  const reseal = (stored: Settings) => mapKeys(stored, (key) => seal.reseal(key));
  const isOutdated = (stored: Settings) => !isDeepStrictEqual(reseal(stored), stored);
  for await (const owner of new BucketCatalog(index).listOwners()) {
    const stored = await accounts.get(owner);
    if (signal?.aborted) return;
    if (isOutdated(stored)) await accounts.update(owner, reseal);
  }
  for await (const listed of buckets.listAll()) {
    if (signal?.aborted) return;
    await retryOnConflict(async () => {
      const bucket = await buckets.reload(listed);
      const stored = getContainerSettings(bucket);
      if (isOutdated(stored) && !signal?.aborted)
        await buckets.set(bucket, "swift", encode(storedSwiftSettings, reseal(stored)));
    }).catch(ignoreMissingBucket);
  }
}
