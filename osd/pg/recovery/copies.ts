/** What the primary must know about a PG's copies before it deletes data to free space. */
import type { OsdId } from "../../../cluster/base/ids.ts";
import { pgEntry } from "../../../cluster/map/pg-table.ts";
import type { PgContext } from "../backend/pg-context.ts";
import type { PgPeer } from "../backend/pg-peer.ts";
import type { Replication } from "../backend/replication.ts";
import { isSuspect } from "../state/pg-damage.ts";

export interface CopiesContext extends PgContext {
  readonly peers: readonly PgPeer[];
  readonly replication: Replication;
}

/** Lists the complete copies without missing objects. The suspect ones await a scrub (invariant O13). */
export function listCurrentCopies({ host, local, peers }: CopiesContext) {
  const own = { osd: host.self, missing: local.missing, damage: local.damage };
  const copies = { intact: [] as OsdId[], suspect: [] as OsdId[] };
  for (const { osd, missing, damage } of [own, ...peers.filter((peer) => peer.isComplete)]) {
    if (missing.size > 0) continue;
    if (isSuspect(damage)) copies.suspect.push(osd);
    else copies.intact.push(osd);
  }
  return copies;
}

/** Whether objects are unfound or a loss is unchecked, so that old data may be the best that is left. */
export function mayNeedOldData({ host, local }: PgContext, unfound: ReadonlySet<string>): boolean {
  return unfound.size > 0 || pgEntry(host.map.lostPgs, local.pg) !== undefined;
}
