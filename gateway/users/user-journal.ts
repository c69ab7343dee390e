/**
 * Where users stand in the tree, and how everybody hears of a change. The node above them holds which users changed last, and
 * every change writes it in the same transaction, if it is still as it was:
 *
 *   /kelp/user                 revision │ the latest changes: name, token
 *   /kelp/user/<name>          a user, sealed
 *   /kelp/user/.claim/<hash>   the name of the user to whom a name, an e-mail address or an access key belongs
 *   /kelp/user/.claim/<hash>.removed   tombstone for the id of a removed user
 *
 * So a gateway needs one watch for any number of users and reads only what changed; changes have one order; and who lost the
 * answer to one finds it by its token.
 */

import { PATHS } from "../../cluster/coordination/paths.ts";
import { decode, encode, list, record, str, type TypeOf, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";

/** Who is further behind reads all users. */
export const CHANGES_MAX = 128;

export const CLAIMS_PATH = childPath(PATHS.user, ".claim");

const change = record({ name: str, token: u53 });
export type UserChange = TypeOf<typeof change>;

const userJournal = versioned(
  1,
  record({
    /** How many changes there have been. */
    revision: u53,
    /** From old to new; the last is that of the revision. */
    latest: list(change, { max: CHANGES_MAX }),
  }),
);
export type UserJournal = TypeOf<typeof userJournal>;

export function userPath(name: string): string {
  return childPath(PATHS.user, name);
}

/** No user's name begins with a dot. */
export function userNamesIn(children: readonly string[]): string[] {
  return children.filter((name) => !name.startsWith(".")).toSorted();
}

/** A new cluster's node is empty. Throws CodecError. */
export function decodeJournal(data: Uint8Array): UserJournal {
  return data.byteLength === 0 ? { revision: 0, latest: [] } : decode(userJournal, data);
}

export function encodeJournal(journal: UserJournal): Uint8Array {
  return encode(userJournal, journal);
}

export function withChange({ revision, latest }: UserJournal, added: UserChange): UserJournal {
  return { revision: revision + 1, latest: [...latest, added].slice(-CHANGES_MAX) };
}

/** Who changed after that revision, each once; undefined if the journal does not go back so far. */
export function changedSince(
  { revision, latest }: UserJournal,
  known: number,
): string[] | undefined {
  const count = revision - known;
  if (count < 0 || count > latest.length) return undefined;
  return [...new Set(latest.slice(latest.length - count).map(({ name }) => name))];
}
