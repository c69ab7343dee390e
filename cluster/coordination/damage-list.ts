/**
 * The buckets, volumes and file systems that are known to be damaged, which raise DATA_DAMAGED.
 *
 * Each service has one persistent znode, which its daemons can write but neither delete nor add
 * children to. Daemons add entries, and `kelp check` adds and removes them.
 */
import { equalBytes, toWellFormed } from "../base/bytes.ts";
import { encode, list, record, str, type TypeOf, tryDecode } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { damagePath, type ServiceRole } from "./paths.ts";

/** Further entries are dropped. A check examines every subject, whether it is listed or not. */
export const MAX_DAMAGE_ENTRIES = 100;
export const MAX_DAMAGE_TEXT_LENGTH = 512;

const damageEntry = record({ subject: str, message: str });
export type DamageEntry = TypeOf<typeof damageEntry>;
const damageList = versioned(
  1,
  record({ entries: list(damageEntry, { max: MAX_DAMAGE_ENTRIES }) }),
);

export function decodeDamageList(data: Uint8Array): readonly DamageEntry[] {
  if (data.byteLength === 0) return [];
  const unreadable = { subject: "damage list", message: "the znode cannot be decoded" };
  return tryDecode(damageList, data)?.entries ?? [unreadable];
}

/** Returns the new list. `change` must be idempotent. The first entry of each subject is kept. */
export function updateDamageList(
  client: ZooKeeperClient,
  role: ServiceRole,
  change: (entries: readonly DamageEntry[]) => readonly DamageEntry[],
): Promise<readonly DamageEntry[]> {
  const path = damagePath(role);
  return withRetries(client, async () => {
    for (;;) {
      await client.sync(path);
      const { data, stat } = await client.getData(path);
      const entries = change(decodeDamageList(data))
        .map(({ subject, message }) => ({ subject: truncate(subject), message: truncate(message) }))
        .filter(({ subject }, at, all) => all.findIndex((each) => each.subject === subject) === at)
        .slice(0, MAX_DAMAGE_ENTRIES);
      const encoded = encode(damageList, { entries });
      if (equalBytes(encoded, data)) return entries;
      const write = client.setData(path, encoded, stat.version);
      if ((await ignoreError("BADVERSION", write)) !== undefined) return entries;
    }
  });
}

function truncate(text: string): string {
  return toWellFormed(text.slice(0, MAX_DAMAGE_TEXT_LENGTH));
}
