/**
 * A PG whose every copy is gone is served by nobody: an OSD begins one only while the map lists it as being created (C7). This
 * lists it again.
 */
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { nextEpoch } from "../../../cluster/map/osd-map-delta.ts";
import { formatPgId } from "../../../cluster/map/pg-id.ts";
import { isInState } from "../../../cluster/map/pg-state.ts";
import { changedPgTable, pgEntry } from "../../../cluster/map/pg-table.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { edit, refused } from "../edit/edit.ts";
import type { CommandContext, CommandResult } from "./command-context.ts";
import { unknownPg } from "./pg-rows.ts";
import { unconfirmed } from "./sentence.ts";

export function pgRecreate(
  draft: OsdMap,
  { pg, confirm }: CommandOf<"pgRecreate">,
  { stats }: CommandContext,
): CommandResult {
  const wrong = unknownPg(draft, pg);
  if (wrong !== undefined) return wrong;
  const name = `PG ${formatPgId(pg)}`;
  if (pgEntry(draft.creating, pg) !== undefined) {
    return edit(draft, `${name} is being created already`);
  }
  for (const { pg: other, state, acting } of stats.reports()) {
    const isServed = other.pool === pg.pool && other.seed === pg.seed && state !== 0;
    if (!isServed || isInState(state, "stale")) continue;
    const remedy = `"kelp pg query ${formatPgId(pg)}" says what it waits for`;
    return refused("IN_USE", `osd.${acting[0]} has ${name}; ${remedy}`);
  }
  if (!confirm) {
    return unconfirmed(
      `${name} would begin anew with nothing in it, and what an OSD that is down has of it would be lost`,
    );
  }
  const creating = changedPgTable(draft.creating, [[pg, nextEpoch(draft)]]);
  return edit({ ...draft, creating }, `create ${name} anew`);
}
