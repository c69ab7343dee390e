/** Users out of the tree. */
import { PATHS } from "../../cluster/coordination/paths.ts";
import { readAny } from "../../cluster/coordination/read-many.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { type User, UserError } from "./user.ts";
import { userNamesIn, userPath } from "./user-journal.ts";
import type { UserSeal } from "./user-seal.ts";

export interface UserTree {
  readonly client: ZooKeeperClient;
  readonly seal: UserSeal;
}

export async function readUserNames({ client }: Pick<UserTree, "client">): Promise<string[]> {
  return userNamesIn((await client.getChildren(PATHS.user)).children);
}

/** Undefined for who is not there, and for whose record is unreadable: the others count all the same. */
export async function readUsers(
  { client, seal }: UserTree,
  names: readonly string[],
  onUnreadable: (error: UserError) => void,
): Promise<Map<string, User | undefined>> {
  const records = await readAny(client, names.map(userPath));
  return new Map(names.map((name, index) => [name, opened(name, records[index])]));

  function opened(name: string, data: Uint8Array | undefined): User | undefined {
    if (data === undefined) return undefined;
    try {
      return seal.open(userPath(name), data);
    } catch (cause) {
      if (!(cause instanceof CodecError)) throw cause;
      const message = `the record of the user ${name} is unreadable: ${cause.message}`;
      onUnreadable(new UserError("UNREADABLE", message, { cause }));
      return undefined;
    }
  }
}
