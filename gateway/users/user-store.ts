/**
 * Creates, updates and removes users.
 *
 * Each change is one ZooKeeper transaction that updates the journal (conditional on the version
 * that was read), the user's uniqueness claims and the user record. Concurrent updates are
 * therefore never lost. If the response is lost, the change's token in the journal shows whether it
 * committed.
 */

import { NONCE_SIZE } from "../../cluster/auth/gcm.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { decodeUtf8, utf8 } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { MultiTransaction } from "../../cluster/zookeeper/client/transaction.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import {
  delayRetry,
  ignoreError,
  isTransient,
  withRetries,
} from "../../cluster/zookeeper/recipe/retry.ts";
import {
  type Claim,
  claimOf,
  claimsWithout,
  describeClaim,
  formatIdentity,
  type OidcIdentity,
  type RandomBytes,
  type User,
  validateUser,
} from "./user.ts";
import {
  CLAIMS_PATH,
  changedSince,
  decodeJournal,
  encodeJournal,
  readUserNames,
  readUsers,
  type UserJournal,
  userPath,
  withChange,
} from "./user-journal.ts";
import type { UserSeal } from "./user-seal.ts";

const TOKEN_SIZE = 6;

export interface UserStoreOptions {
  readonly client: ZooKeeperClient;
  readonly seal: UserSeal;
  readonly randomBytes: RandomBytes;
}

interface Change {
  readonly before: User | undefined;
  /** Undefined if the user is removed. */
  readonly after: User | undefined;
  /** The new user reuses the ID of a removed user. */
  readonly hasTombstone?: boolean;
  /** The paths of empty znodes to create with the change. */
  readonly markers?: readonly string[];
}

interface JournalNode extends UserJournal {
  readonly version: number;
}

export class UserStore {
  readonly #options: UserStoreOptions;

  constructor(options: UserStoreOptions) {
    this.#options = options;
  }

  /** Returns all users in name order. */
  async list(onUnreadable: (error: OperationError) => void): Promise<User[]> {
    const { client } = this.#options;
    const users = await withRetries(client, async () => {
      await client.sync(PATHS.user);
      return await readUsers(this.#options, await readUserNames(this.#options), onUnreadable);
    });
    return [...users.values()].filter((user) => user !== undefined);
  }

  /** Looks up a user by name or ID. Throws NOT_FOUND. */
  async get(nameOrId: string): Promise<User> {
    const { client } = this.#options;
    return await withRetries(client, async () => {
      await client.sync(PATHS.user);
      return await this.#read(nameOrId);
    });
  }

  async findByIdentity(identity: OidcIdentity): Promise<User | undefined> {
    const { client } = this.#options;
    return await withRetries(client, async () => {
      await client.sync(PATHS.user);
      const name = await this.#readHolder(claimOf("oidc", formatIdentity(identity)));
      return name === undefined ? undefined : await this.#read(name);
    });
  }

  /**
   * Buckets, grants and policies refer to users by ID and outlive them. Throws ID_RETIRED if the ID
   * belonged to a removed user, unless `reuseId` is set.
   */
  async create(user: User, { reuseId }: { readonly reuseId?: boolean } = {}): Promise<User> {
    await this.#commit(async () => {
      const hasTombstone = await this.isRetired(user);
      if (hasTombstone && reuseId !== true) {
        throw new OperationError(
          "ID_RETIRED",
          `the id ${user.id} belonged to a removed user, whose buckets, volumes and permissions the new ` +
            "user would inherit; choose another id, or confirm with --reuse-id (admin API: reuseId)",
        );
      }
      return { before: undefined, after: user, hasTombstone };
    });
    return user;
  }

  /** Throws EXISTS if another user has the access key. `update` checks this again atomically. */
  async checkAccessKeyFree(accessKey: string, { name }: User): Promise<void> {
    const claim = claimOf("accessKey", accessKey);
    const holder = await withRetries(this.#options.client, () => this.#readHolder(claim));
    if (holder !== undefined && holder !== name) throw claimTakenError(holder, claim);
  }

  /** Whether the user's ID belonged to a removed user. */
  async isRetired(user: User): Promise<boolean> {
    return (await this.#options.client.exists(this.#tombstonePath(user))) !== undefined;
  }

  /**
   * Returns the updated user. `edit` is called again after a conflict, and may throw to abort. The
   * same transaction creates an empty znode at each of `markers`, and throws EXISTS if one exists.
   */
  async update(
    nameOrId: string,
    edit: (user: User) => User,
    markers: readonly string[] = [],
  ): Promise<User> {
    const { after } = await this.#commit(async () => {
      const found = await this.#read(nameOrId);
      const edited = edit(found);
      assert(edited.name === found.name, "an update must not change the user name");
      assert(edited.id === found.id, "an update must not change the user ID");
      return { before: found, after: edited, markers };
    });
    return assertDefined(after, "the updated user");
  }

  async remove(nameOrId: string): Promise<void> {
    await this.#commit(async () => ({ before: await this.#read(nameOrId), after: undefined }));
  }

  async #read(nameOrId: string): Promise<User> {
    const name = await this.#readHolder(claimOf("name", nameOrId));
    const users = await readUsers(this.#options, name === undefined ? [] : [name], (error) => {
      throw error;
    });
    const user = name === undefined ? undefined : users.get(name);
    if (user === undefined) throw new OperationError("NOT_FOUND", `user ${nameOrId} not found`);
    return user;
  }

  /**
   * Retries until the change commits or is rejected. `plan` runs after the journal is read, so its
   * reads are still valid if the journal version is unchanged at commit.
   */
  async #commit(plan: () => Promise<Change>): Promise<Change> {
    const { client, randomBytes } = this.#options;
    const token = Buffer.from(randomBytes(TOKEN_SIZE)).readUIntBE(0, TOKEN_SIZE);
    for (;;) {
      const journal = await withRetries(client, () => this.#readJournal());
      const change = await withRetries(client, plan);
      const problem = change.after === undefined ? undefined : validateUser(change.after);
      if (problem !== undefined) throw usageError(problem);
      try {
        if (await this.#attempt(journal, change, token)) return change;
      } catch (error) {
        if (!isTransient(error)) throw error;
        await delayRetry(client, error);
        if (await this.#hasCommitted(journal, token).catch(throwUncertain)) return change;
      }
    }
  }

  /** Returns whether a change whose response was lost has committed. If not, it never will. */
  async #hasCommitted(baseJournal: JournalNode, token: number): Promise<boolean> {
    const { client } = this.#options;
    for (;;) {
      const journal = await withRetries(client, () => this.#readJournal());
      if (journal.recentChanges.some((change) => change.token === token)) return true;
      if (changedSince(journal, baseJournal.revision) === undefined) {
        throw new Error("the journal no longer reaches back to this change");
      }
      if (journal.version !== baseJournal.version) return false;
      // The request may still be in flight. Incrementing the journal version fences it off.
      const unchanged = encodeJournal(journal);
      await withRetries(client, () =>
        ignoreError("BADVERSION", client.setData(PATHS.user, unchanged, journal.version)),
      );
    }
  }

  async #readJournal(): Promise<JournalNode> {
    const { client } = this.#options;
    await client.sync(PATHS.user);
    const { data, stat } = await client.getData(PATHS.user);
    return { ...decodeJournal(data), version: stat.version };
  }

  /** Returns false if the journal has changed since it was read. */
  async #attempt(journal: JournalNode, change: Change, token: number): Promise<boolean> {
    const { before, after } = change;
    try {
      await this.#buildTransaction(journal, change, token).commit();
      return true;
    } catch (error) {
      if (isZooKeeperError(error, "BADVERSION")) return false;
      if (!isZooKeeperError(error, "NODEEXISTS")) throw error;
      if (change.markers?.some((path) => path === error.path))
        throw new OperationError("EXISTS", "this key has existed before; choose a new one", {
          cause: error,
        });
      const newClaims = claimsWithout(after, before);
      const conflict = newClaims.find((claim) => this.#claimPath(claim) === error.path);
      if (conflict === undefined) throw error;
      const holder = await this.#readHolder(conflict);
      if (holder === undefined) return false;
      throw claimTakenError(holder, conflict);
    }
  }

  #buildTransaction(journal: JournalNode, change: Change, token: number): MultiTransaction {
    const { before, after, hasTombstone, markers = [] } = change;
    const { client, seal, randomBytes } = this.#options;
    const user = assertDefined(after ?? before, "the changed user");
    const { name } = user;
    const path = userPath(name);
    const transaction = client
      .transaction()
      .setData(PATHS.user, encodeJournal(withChange(journal, { name, token })), journal.version);
    if (journal.revision === 0) transaction.create(CLAIMS_PATH);
    for (const claim of claimsWithout(before, after)) transaction.delete(this.#claimPath(claim));
    for (const claim of claimsWithout(after, before))
      transaction.create(this.#claimPath(claim), utf8(name));
    for (const marker of markers) transaction.create(marker);
    if (after === undefined) return transaction.delete(path).create(this.#tombstonePath(user));
    if (hasTombstone === true) transaction.delete(this.#tombstonePath(user));
    const data = seal.seal(after, { path, nonce: randomBytes(NONCE_SIZE) });
    return before === undefined ? transaction.create(path, data) : transaction.setData(path, data);
  }

  /** Returns the name of the user that holds the claim. */
  async #readHolder(claim: Claim): Promise<string | undefined> {
    const read = await ignoreError("NONODE", this.#options.client.getData(this.#claimPath(claim)));
    return read === undefined ? undefined : decodeUtf8(read.data);
  }

  #tombstonePath({ id }: User): string {
    return `${this.#claimPath(claimOf("name", id))}.removed`;
  }

  #claimPath(claim: Claim): string {
    return childPath(CLAIMS_PATH, this.#options.seal.claimName(claim));
  }
}

function claimTakenError(holder: string, claim: Claim): OperationError {
  const isOwnName = claim.kind === "name" && claim.text === holder;
  const text = isOwnName
    ? `user ${holder} already exists`
    : `${describeClaim(claim)} is already used by user ${holder}`;
  return new OperationError("EXISTS", text);
}

function throwUncertain(cause: unknown): never {
  const message = "the change may or may not have been applied; check the user before retrying";
  throw new ClusterError("CONNECTION_LOST", message, { cause });
}
