/**
 * The znode layout of users, and functions to read it.
 *
 *   /kelp/user                         journal: revision and latest changes (name, token)
 *   /kelp/user/<name>                  the encrypted user record
 *   /kelp/user/.claim/<hash>           owner of a unique name, email address or access key
 *   /kelp/user/.claim/<hash>.removed   tombstone for the ID of a removed user
 *
 * Every change also updates the journal in the same transaction, conditional on its version. This
 * orders all changes, lets a gateway follow any number of users with one watch, and lets a writer
 * that lost the response find its change by token.
 */

import { OperationError } from "../../cluster/base/operation-error.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { readExistingNodes } from "../../cluster/coordination/read-many.ts";
import { decode, encode, list, record, str, type TypeOf, u53 } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import type { User } from "./user.ts";
import type { UserSeal } from "./user-seal.ts";

/** Length of the journal. A reader that is further behind reloads all users. */
export const MAX_JOURNAL_LENGTH = 128;

export const CLAIMS_PATH = childPath(PATHS.user, ".claim");

const change = record({ name: str, token: u53 });
export type UserChange = TypeOf<typeof change>;

const userJournal = versioned(
  1,
  record({
    /** Total number of changes. */
    revision: u53,
    /** Oldest first. The last entry is the change that produced `revision`. */
    recentChanges: list(change, { max: MAX_JOURNAL_LENGTH }),
  }),
);
export type UserJournal = TypeOf<typeof userJournal>;

export function userPath(name: string): string {
  return childPath(PATHS.user, name);
}

/** The znode is empty in a new cluster. Throws CodecError. */
export function decodeJournal(data: Uint8Array): UserJournal {
  return data.byteLength === 0 ? { revision: 0, recentChanges: [] } : decode(userJournal, data);
}

export function encodeJournal(journal: UserJournal): Uint8Array {
  return encode(userJournal, journal);
}

export function withChange(
  { revision, recentChanges }: UserJournal,
  newChange: UserChange,
): UserJournal {
  return {
    revision: revision + 1,
    recentChanges: [...recentChanges, newChange].slice(-MAX_JOURNAL_LENGTH),
  };
}

/** Returns the users changed after `baseRevision`, or undefined if the journal is too short. */
export function changedSince(
  { revision, recentChanges }: UserJournal,
  baseRevision: number,
): string[] | undefined {
  const count = revision - baseRevision;
  if (count < 0 || count > recentChanges.length) return undefined;
  return [...new Set(recentChanges.slice(recentChanges.length - count).map(({ name }) => name))];
}

export interface UserSource {
  readonly client: ZooKeeperClient;
  readonly seal: UserSeal;
}

export async function readUserNames({ client }: Pick<UserSource, "client">): Promise<string[]> {
  const { children } = await client.getChildren(PATHS.user);
  // Skip the claims znode. User names cannot start with a dot.
  return children.filter((name) => !name.startsWith(".")).toSorted();
}

/** Maps a missing or unreadable user to undefined, so that the others still load. */
export async function readUsers(
  { client, seal }: UserSource,
  names: readonly string[],
  onUnreadable: (error: OperationError) => void,
): Promise<Map<string, User | undefined>> {
  const records = await readExistingNodes(client, names.map(userPath));
  return new Map(names.map((name, index) => [name, decrypt(name, records[index])]));

  function decrypt(name: string, data: Uint8Array | undefined): User | undefined {
    if (data === undefined) return undefined;
    try {
      return seal.open(userPath(name), data);
    } catch (cause) {
      if (!(cause instanceof CodecError)) throw cause;
      const message = `the record of user ${name} is unreadable: ${cause.message}`;
      onUnreadable(new OperationError("IO", message, { cause }));
      return undefined;
    }
  }
}
