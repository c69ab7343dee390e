/** What a PG's primary tells the controller of it, with its states in words. */
import { present } from "../../../cluster/base/assert.ts";
import { formatPgState } from "../../../cluster/map/pg-state.ts";
import type { PgStat } from "../../../cluster/message/osd-report.ts";
import { type LedPg, statOfPg } from "../../../osd/daemon/pg-statistics.ts";
import type { PgWorld } from "./pg-world.ts";

export function led(world: PgWorld): LedPg {
  const primary = present(world.acting[0], "a primary");
  const { copy, leader } = present(world.osds.get(primary)?.pgs.get(world.pg), "its PG");
  return { copy, leader: present(leader, "a leader"), isCreating: false };
}

export function ledStat(world: PgWorld): Omit<PgStat, "sequence"> & { readonly states: string } {
  const stat = statOfPg(led(world));
  return { ...stat, states: formatPgState(stat.state) };
}
