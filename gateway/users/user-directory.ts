/**
 * All users as a gateway has them in memory. It watches the journal alone, so who loses a key is refused a round trip later.
 *
 * Without its session a gateway hears of nothing. For a while it goes on with what it knows, since monitors that are being
 * restarted should not end what needs only OSDs, and while no monitor answers anybody, no key can be revoked either. Then it
 * refuses whoever signs: it may be the only one that is cut off.
 */
import type { Log } from "../../cluster/base/log.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { Routine } from "../../cluster/zookeeper/recipe/routine.ts";
import { S3Error } from "../s3/protocol/s3-error.ts";
import { readUserNames, readUsers, type UserTree } from "./read-users.ts";
import type { User } from "./user.ts";
import { type KeyHolder, UserIndex } from "./user-index.ts";
import { changedSince, decodeJournal } from "./user-journal.ts";

export const TRUST_MS_DEFAULT = 5 * 60_000;

export interface UserDirectoryOptions extends UserTree {
  readonly log: Log;
  /** For how long keys count after the connection was lost. A silent one counts as lost within a session's timeout. */
  readonly trustMs?: number;
  /** Users are not followed any more: the session is over for good, or a server refused. */
  readonly onFailure: (error: unknown) => void;
}

export class UserDirectory {
  readonly #options: UserDirectoryOptions;
  readonly #index = new UserIndex();
  readonly #routine: Routine;
  readonly #loaded: Promise<void>;
  #settleLoaded: { resolve(): void; reject(error: unknown): void } | undefined;
  /** Of the journal; undefined before the first look. */
  #revision: number | undefined;
  #unsureSinceMs: number | undefined;

  constructor(options: UserDirectoryOptions) {
    this.#options = options;
    this.#loaded = new Promise((resolve, reject) => {
      this.#settleLoaded = { resolve, reject };
    });
    // Nobody has to ask for it.
    this.#loaded.catch(() => {});
    this.#doubt();
    this.#routine = new Routine({
      client: options.client,
      look: () => this.#look(),
      statusChanged: ({ status }) => {
        if (status !== "connected") this.#doubt();
      },
      failed: (error) => {
        this.#doubt();
        this.#settleLoaded?.reject(error);
        options.onFailure(error);
      },
    });
  }

  /** Resolves when all users are there; rejects if they never will be. */
  loaded(): Promise<void> {
    return this.#loaded;
  }

  /** On the client's clock: since when users may have changed without this one hearing of it. Undefined if it hears. */
  get unsureSinceMs(): number | undefined {
    return this.#unsureSinceMs;
  }

  /** Whether what is known is new enough to let anybody in. */
  get isTrusted(): boolean {
    const { client, trustMs = TRUST_MS_DEFAULT } = this.#options;
    const unsureMs = client.clock.nowMs() - (this.#unsureSinceMs ?? client.clock.nowMs());
    return this.#revision !== undefined && unsureMs <= trustMs;
  }

  /** Not of suspended users. Throws ServiceUnavailable if what is known is too old. */
  byAccessKey(accessKey: string): KeyHolder | undefined {
    if (!this.isTrusted) {
      throw new S3Error(
        "ServiceUnavailable",
        "Whether your key still counts cannot be found out now. Please try again.",
      );
    }
    return this.#index.byAccessKey(accessKey);
  }

  byId(id: string): User | undefined {
    return this.#index.byId(id);
  }

  byEmail(email: string): User | undefined {
    return this.#index.byEmail(email);
  }

  async stop(): Promise<void> {
    this.#routine.stop();
    this.#doubt();
    await this.#routine.ended;
  }

  #doubt(): void {
    this.#unsureSinceMs ??= this.#options.client.clock.nowMs();
  }

  async #look(): Promise<void> {
    const { client, log } = this.#options;
    const { data } = await client.getData(PATHS.user, { watch: this.#routine.poke });
    const journal = decodeJournal(data);
    const changed =
      this.#revision === undefined ? undefined : changedSince(journal, this.#revision);
    const names = changed ?? (await readUserNames(this.#options));
    const users = await readUsers(this.#options, names, (error) => log.error(error.message));
    if (this.#routine.isStopped) return;
    // Some may be newer than the journal that was read. The next one then names them.
    if (changed === undefined) this.#index.replace(users);
    else this.#index.update(users);
    this.#revision = journal.revision;
    if (client.status === "connected") this.#unsureSinceMs = undefined;
    this.#settleLoaded?.resolve();
  }
}
