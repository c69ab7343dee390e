/**
 * Who changes users. A change is one transaction: the journal as it was read, what the user claims for itself alone, and its
 * record. So none is lost to another, and after a lost answer the journal tells by the change's token whether it was made.
 */
import { assert, present } from "../../cluster/base/assert.ts";
import { textOf, utf8 } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { Transaction } from "../../cluster/zookeeper/client/transaction.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/zookeeper-error.ts";
import {
  isPassing,
  pauseAfter,
  persistently,
  unless,
} from "../../cluster/zookeeper/recipe/retry.ts";
import type { RandomBytes } from "./key-pair.ts";
import { readUserNames, readUsers } from "./read-users.ts";
import { type User, UserError, userProblem } from "./user.ts";
import { type Claim, claimOf, claimsWithout, describeClaim } from "./user-claims.ts";
import {
  CLAIMS_PATH,
  changedSince,
  decodeJournal,
  encodeJournal,
  type UserJournal,
  userPath,
  withChange,
} from "./user-journal.ts";
import { NONCE_SIZE, type UserSeal } from "./user-seal.ts";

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
  /** The new user takes the id of a removed one. */
  readonly hasTombstone?: boolean;
}

interface JournalNode extends UserJournal {
  readonly version: number;
}

export class UserStore {
  readonly #options: UserStoreOptions;

  constructor(options: UserStoreOptions) {
    this.#options = options;
  }

  /** In the order of their names. */
  async list(onUnreadable: (error: UserError) => void): Promise<User[]> {
    const { client } = this.#options;
    const users = await persistently(client, async () => {
      await client.sync(PATHS.user);
      return await readUsers(this.#options, await readUserNames(this.#options), onUnreadable);
    });
    return [...users.values()].filter((user) => user !== undefined);
  }

  /** By name or id. Throws NOT_FOUND. */
  async get(nameOrId: string): Promise<User> {
    const { client } = this.#options;
    return await persistently(client, async () => {
      await client.sync(PATHS.user);
      return await this.#read(nameOrId);
    });
  }

  /**
   * Buckets, grants and policies refer to users by id and outlive them. Throws ID_RETIRED if the id
   * belonged to a removed user, unless `reuseId` is set.
   */
  async create(user: User, { reuseId }: { readonly reuseId?: boolean } = {}): Promise<User> {
    await this.#commit(async () => {
      const hasTombstone =
        (await this.#options.client.exists(this.#tombstonePath(user))) !== undefined;
      if (hasTombstone && reuseId !== true) {
        throw new UserError(
          "ID_RETIRED",
          `the id ${user.id} belonged to a removed user, whose buckets and permissions the new ` +
            "user would inherit; choose another id, or confirm with --reuse-id (admin API: reuseId)",
        );
      }
      return { before: undefined, after: user, hasTombstone };
    });
    return user;
  }

  /** `edit` is called again if somebody else was faster, and may refuse by throwing. Returns what came of it. */
  async update(nameOrId: string, edit: (user: User) => User): Promise<User> {
    const { after } = await this.#commit(async () => {
      const found = await this.#read(nameOrId);
      const edited = edit(found);
      assert(edited.name === found.name, "a user keeps its name");
      assert(edited.id === found.id, "a user keeps its id");
      return { before: found, after: edited };
    });
    return present(after, "a user who was changed");
  }

  async remove(nameOrId: string): Promise<void> {
    await this.#commit(async () => ({ before: await this.#read(nameOrId), after: undefined }));
  }

  async #read(nameOrId: string): Promise<User> {
    const name = await this.#holderOf(claimOf("name", nameOrId));
    const users = await readUsers(this.#options, name === undefined ? [] : [name], (error) => {
      throw error;
    });
    const user = name === undefined ? undefined : users.get(name);
    if (user === undefined) throw new UserError("NOT_FOUND", `there is no user ${nameOrId}`);
    return user;
  }

  /** Until it is made or refused. What the plan is made of is read behind the journal, so it counts if that stays as it is. */
  async #commit(plan: () => Promise<Change>): Promise<Change> {
    const { client, randomBytes } = this.#options;
    const token = Buffer.from(randomBytes(TOKEN_SIZE)).readUIntBE(0, TOKEN_SIZE);
    for (;;) {
      const journal = await persistently(client, () => this.#readJournal());
      const change = await persistently(client, plan);
      const problem = change.after === undefined ? undefined : userProblem(change.after);
      if (problem !== undefined) throw new UserError("INVALID", problem);
      try {
        if (await this.#attempt(journal, change, token)) return change;
      } catch (error) {
        if (!isPassing(error)) throw error;
        await pauseAfter(client, error);
        if (await this.#wasMade(journal, token).catch(throwUncertain)) return change;
      }
    }
  }

  /** Whether a change without an answer was made. If not, it never will be. */
  async #wasMade(tried: JournalNode, token: number): Promise<boolean> {
    const { client } = this.#options;
    for (;;) {
      const journal = await persistently(client, () => this.#readJournal());
      if (journal.latest.some((change) => change.token === token)) return true;
      if (changedSince(journal, tried.revision) === undefined) {
        throw new Error("the journal has forgotten it, so many others followed");
      }
      if (journal.version !== tried.version) return false;
      // It may still be on its way, and comes too late once the journal has another version.
      const same = encodeJournal(journal);
      await persistently(client, () =>
        unless("BADVERSION", client.setData(PATHS.user, same, journal.version)),
      );
    }
  }

  async #readJournal(): Promise<JournalNode> {
    const { client } = this.#options;
    await client.sync(PATHS.user);
    const { data, stat } = await client.getData(PATHS.user);
    return { ...decodeJournal(data), version: stat.version };
  }

  /** False if something has changed since the journal was read. */
  async #attempt(journal: JournalNode, change: Change, token: number): Promise<boolean> {
    const { before, after } = change;
    try {
      await this.#transactionOf(journal, change, token).commit();
      return true;
    } catch (error) {
      if (isZooKeeperError(error, "BADVERSION")) return false;
      if (!isZooKeeperError(error, "NODEEXISTS")) throw error;
      const claimed = claimsWithout(after, before);
      const taken = claimed.find((claim) => this.#pathOf(claim) === error.path);
      if (taken === undefined) throw error;
      const holder = await this.#holderOf(taken);
      if (holder === undefined) return false;
      throw takenBy(holder, taken);
    }
  }

  #transactionOf(journal: JournalNode, change: Change, token: number): Transaction {
    const { before, after, hasTombstone } = change;
    const { client, seal, randomBytes } = this.#options;
    const user = present(after ?? before, "who is changed");
    const { name } = user;
    const path = userPath(name);
    const made = client
      .transaction()
      .setData(PATHS.user, encodeJournal(withChange(journal, { name, token })), journal.version);
    if (journal.revision === 0) made.create(CLAIMS_PATH);
    for (const claim of claimsWithout(before, after)) made.delete(this.#pathOf(claim));
    for (const claim of claimsWithout(after, before)) made.create(this.#pathOf(claim), utf8(name));
    if (after === undefined) return made.delete(path).create(this.#tombstonePath(user));
    if (hasTombstone === true) made.delete(this.#tombstonePath(user));
    const data = seal.seal(after, { path, nonce: randomBytes(NONCE_SIZE) });
    return before === undefined ? made.create(path, data) : made.setData(path, data);
  }

  /** The name of the user who has it. */
  async #holderOf(claim: Claim): Promise<string | undefined> {
    const read = await unless("NONODE", this.#options.client.getData(this.#pathOf(claim)));
    return read === undefined ? undefined : textOf(read.data);
  }

  #tombstonePath({ id }: User): string {
    return `${this.#pathOf(claimOf("name", id))}.removed`;
  }

  #pathOf(claim: Claim): string {
    return childPath(CLAIMS_PATH, this.#options.seal.claimName(claim));
  }
}

function takenBy(holder: string, claim: Claim): UserError {
  const isOwnName = claim.kind === "name" && claim.text === holder;
  const text = isOwnName
    ? `there is a user ${holder} already`
    : `${describeClaim(claim)} belongs to the user ${holder}`;
  return new UserError("TAKEN", text);
}

function throwUncertain(cause: unknown): never {
  const message = "whether the user was changed is not known; look before you repeat it";
  throw new ClusterError("CONNECTION_LOST", message, { cause });
}
