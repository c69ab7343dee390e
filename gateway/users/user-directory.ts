/**
 * The gateway's in-memory cache of all users.
 *
 * One watch on the user journal keeps it current, so a revoked key stops working after one round
 * trip. When the monitors are unreachable, the cache is trusted for a limited time, so that
 * restarting them does not interrupt requests that need only OSDs. After that, signed requests
 * fail: this gateway may be partitioned and have missed a revocation.
 */

import type { Log } from "../../cluster/base/log.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { Reconciler } from "../../cluster/zookeeper/recipe/reconciler.ts";
import { ServiceError } from "../service-error.ts";
import { emailKey, formatIdentity, type OidcIdentity, type User, type UserKey } from "./user.ts";
import {
  changedSince,
  decodeJournal,
  readUserNames,
  readUsers,
  type UserSource,
} from "./user-journal.ts";

/** An access key and its user. `policy` is the key's policy, and `user.policy` also applies. */
export interface KeyHolder extends UserKey {
  readonly user: User;
}

export const DEFAULT_MAX_STALE_MS = 5 * 60_000;

export interface UserDirectoryOptions extends UserSource {
  readonly log: Log;
  /** How long the cache stays usable after a disconnection has been detected. */
  readonly maxStaleMs?: number;
  /** Called after each update of the cache. */
  readonly onUpdate?: () => void;
  /** Called when updates have stopped permanently: the session ended or a request was rejected. */
  readonly onFailure: (error: unknown) => void;
}

export class UserDirectory {
  readonly #options: UserDirectoryOptions;
  readonly #index = new UserIndex();
  readonly #reconciler: Reconciler;
  readonly #loaded: Promise<void>;
  #loadedResolvers: { resolve(): void; reject(error: unknown): void } | undefined;
  /** The journal revision that the cache reflects. Undefined until the first load. */
  #revision: number | undefined;
  #staleSinceMs: number | undefined;

  constructor(options: UserDirectoryOptions) {
    this.#options = options;
    this.#loaded = new Promise((resolve, reject) => {
      this.#loadedResolvers = { resolve, reject };
    });
    // Avoids an unhandled rejection if `loaded` is never called.
    this.#loaded.catch(() => {});
    this.#markStale();
    this.#reconciler = new Reconciler({
      client: options.client,
      reconcile: () => this.#refresh(),
      onStatus: ({ status }) => {
        if (status !== "connected") this.#markStale();
      },
      onFailure: (error) => {
        this.#markStale();
        this.#loadedResolvers?.reject(error);
        options.onFailure(error);
      },
    });
  }

  /** Resolves when all users are loaded. Rejects if loading has failed permanently. */
  loaded(): Promise<void> {
    return this.#loaded;
  }

  /** Monotonic time since which updates may have been missed. Undefined while up to date. */
  get staleSinceMs(): number | undefined {
    return this.#staleSinceMs;
  }

  /** Whether the cache is recent enough to authenticate requests. */
  get isUsable(): boolean {
    const { client, maxStaleMs = DEFAULT_MAX_STALE_MS } = this.#options;
    const staleMs = client.clock.nowMs() - (this.#staleSinceMs ?? client.clock.nowMs());
    return this.#revision !== undefined && staleMs <= maxStaleMs;
  }

  /** Ignores the keys of suspended users. Throws USER_CACHE_STALE. */
  byAccessKey(accessKey: string): KeyHolder | undefined {
    return this.#usableIndex().byAccessKey(accessKey);
  }

  /** Ignores suspended users. Throws USER_CACHE_STALE. */
  byApiKey(accessKey: string): User | undefined {
    return this.#usableIndex().byApiKey(accessKey);
  }

  /** Ignores suspended users. Throws USER_CACHE_STALE. */
  byIdentity(identity: OidcIdentity): User | undefined {
    return this.#usableIndex().byIdentity(identity);
  }

  #usableIndex(): UserIndex {
    if (!this.isUsable) {
      throw new ServiceError(
        "USER_CACHE_STALE",
        "Your access key cannot be verified at this time. Please try again.",
      );
    }
    return this.#index;
  }

  byId(id: string): User | undefined {
    return this.#index.byId(id);
  }

  byEmail(email: string): User | undefined {
    return this.#index.byEmail(email);
  }

  async stop(): Promise<void> {
    this.#reconciler.stop();
    this.#markStale();
    await this.#reconciler.ended;
  }

  #markStale(): void {
    this.#staleSinceMs ??= this.#options.client.clock.nowMs();
  }

  async #refresh(): Promise<void> {
    const { client, log } = this.#options;
    const { data } = await client.getData(PATHS.user, { watch: this.#reconciler.trigger });
    const journal = decodeJournal(data);
    const changed =
      this.#revision === undefined ? undefined : changedSince(journal, this.#revision);
    const names = changed ?? (await readUserNames(this.#options));
    const users = await readUsers(this.#options, names, (error) => log.error(error.message));
    if (this.#reconciler.isStopped) return;
    // A user may be newer than this journal revision. The next refresh then reads it again.
    if (changed === undefined) this.#index.replace(users);
    else this.#index.update(users);
    this.#revision = journal.revision;
    if (client.status === "connected") this.#staleSinceMs = undefined;
    this.#loadedResolvers?.resolve();
    this.#options.onUpdate?.();
  }
}

/** Indexes users by name, ID, email address and credentials. */
export class UserIndex {
  readonly #byName = new Map<string, User>();
  readonly #byId = new Map<string, User>();
  readonly #byEmail = new Map<string, User>();
  // The remaining maps exclude suspended users.
  readonly #byAccessKey = new Map<string, KeyHolder>();
  readonly #byApiKey = new Map<string, User>();
  readonly #byIdentity = new Map<string, User>();

  get size(): number {
    return this.#byName.size;
  }

  byId(id: string): User | undefined {
    return this.#byId.get(id);
  }

  byEmail(email: string): User | undefined {
    return this.#byEmail.get(emailKey(email));
  }

  byAccessKey(accessKey: string): KeyHolder | undefined {
    return this.#byAccessKey.get(accessKey);
  }

  byApiKey(accessKey: string): User | undefined {
    return this.#byApiKey.get(accessKey);
  }

  byIdentity(identity: OidcIdentity): User | undefined {
    return this.#byIdentity.get(formatIdentity(identity));
  }

  /** Replaces the entire contents. */
  replace(users: ReadonlyMap<string, User | undefined>): void {
    this.#byName.clear();
    this.#byId.clear();
    this.#byEmail.clear();
    this.#byAccessKey.clear();
    this.#byApiKey.clear();
    this.#byIdentity.clear();
    this.update(users);
  }

  /**
   * Applies changes by user name; undefined removes the user. All removals come first, because an
   * access key or email address may have moved from one changed user to another.
   */
  update(changed: ReadonlyMap<string, User | undefined>): void {
    for (const name of changed.keys()) this.#remove(this.#byName.get(name));
    for (const user of changed.values()) this.#add(user);
  }

  #remove(user: User | undefined): void {
    if (user === undefined) return;
    this.#byName.delete(user.name);
    this.#byId.delete(user.id);
    this.#byEmail.delete(emailKey(user.email));
    for (const { accessKey } of user.keys) this.#byAccessKey.delete(accessKey);
    for (const { accessKey } of user.apiKeys) this.#byApiKey.delete(accessKey);
    if (user.oidc !== undefined) this.#byIdentity.delete(formatIdentity(user.oidc));
  }

  #add(user: User | undefined): void {
    if (user === undefined) return;
    this.#byName.set(user.name, user);
    this.#byId.set(user.id, user);
    if (user.email !== "") this.#byEmail.set(emailKey(user.email), user);
    if (user.isSuspended) return;
    for (const key of user.keys) this.#byAccessKey.set(key.accessKey, { user, ...key });
    for (const { accessKey } of user.apiKeys) this.#byApiKey.set(accessKey, user);
    if (user.oidc !== undefined) this.#byIdentity.set(formatIdentity(user.oidc), user);
  }
}
