/** Users in memory, by everything that a request can name them by. */
import type { Secret } from "../../cluster/config/config-value.ts";
import { emailKey, type User } from "./user.ts";

export interface KeyHolder {
  readonly user: User;
  readonly secretKey: Secret;
}

export class UserIndex {
  readonly #byName = new Map<string, User>();
  readonly #byId = new Map<string, User>();
  readonly #byEmail = new Map<string, User>();
  /** Without those of suspended users. */
  readonly #byAccessKey = new Map<string, KeyHolder>();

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

  /** These are all that there are. */
  replace(users: ReadonlyMap<string, User | undefined>): void {
    this.#byName.clear();
    this.#byId.clear();
    this.#byEmail.clear();
    this.#byAccessKey.clear();
    this.update(users);
  }

  /**
   * By name, undefined for one who is gone. What is passed on from one user to another must leave the one before it comes to
   * the other, so all leave first.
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
  }

  #add(user: User | undefined): void {
    if (user === undefined) return;
    this.#byName.set(user.name, user);
    this.#byId.set(user.id, user);
    if (user.email !== "") this.#byEmail.set(emailKey(user.email), user);
    if (user.isSuspended) return;
    for (const { accessKey, secretKey } of user.keys) {
      this.#byAccessKey.set(accessKey, { user, secretKey });
    }
  }
}
