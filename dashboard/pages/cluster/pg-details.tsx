import { useEffect, useState } from "preact/hooks";
import { formatBytes, formatQuantity } from "../../../cluster/base/format.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { formatPgState, type PgState } from "../../../cluster/map/pg-state.ts";
import type { PgRow } from "../../../cluster/message/query.ts";
import { NONE } from "../../../crush/map/types.ts";
import { describeError } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { Store, useStore } from "../../client/store.ts";
import { useApi } from "../../client/use-query.ts";

/** A PG is requested only after the pointer has rested on it for this long. */
const REQUEST_DELAY_MS = 100;

/** The PG whose OSDs are highlighted. */
export const inspectedPg = new Store<PgRow | undefined>(undefined);

/** Returns undefined for a replicated pool. */
export function findProfile(id: number): ErasureProfile | undefined {
  return live.status.value?.erasurePools.find(({ pool }) => pool === id)?.profile;
}

export function PgDetails({ pg, state }: { pg: PgId; state: PgState }) {
  const id = formatPgId(pg);
  const [restingId, setRestingId] = useState<string>();
  useEffect(() => {
    const timer = setTimeout(() => setRestingId(id), REQUEST_DELAY_MS);
    return () => clearTimeout(timer);
  }, [id]);
  return (
    <>
      <div>
        <strong>PG {id}</strong> <code>{formatPgState(state)}</code>
      </div>
      {restingId === id && <Placement pg={pg} state={state} />}
    </>
  );
}

function Placement({ pg, state }: { pg: PgId; state: PgState }) {
  const epoch = useStore(live.status)?.epoch;
  const { data, error } = useApi(
    "GET /pools/:pool/pgs/:seed",
    { pool: `${pg.pool}`, seed: `${pg.seed}` },
    `${state} ${epoch}`,
  );
  useEffect(() => {
    inspectedPg.set(data);
    return () => inspectedPg.set(undefined);
  }, [data]);
  if (error !== undefined) return <strong class="bad">{describeError(error)}</strong>;
  return data === undefined ? null : <div class="muted">{describePg(data).join(" · ")}</div>;
}

function describePg(row: PgRow): string[] {
  const { up, objects, bytes } = row;
  const acting = row.acting.filter((osd) => osd !== NONE);
  const noun = findProfile(row.pg.pool) ? "fragment" : "replica";
  const list = (osds: readonly number[]) => osds.map((osd) => `osd.${osd}`).join(", ");
  const targets = up.filter((osd) => osd !== NONE && !acting.includes(osd));
  const problems = [
    [row.degraded, `degraded ${noun}`],
    [row.misplaced, `misplaced ${noun}`],
    [row.unfound, "unfound object"],
    [row.scrubErrors, "scrub error"],
  ] as const;
  return [
    `On ${list(acting) || "no OSD"}`,
    ...(targets.length > 0 ? [`moving to ${list(targets)}`] : []),
    `${formatQuantity(objects, "object")}, ${formatBytes(bytes)}`,
    ...problems.flatMap(([count, noun]) => (count > 0 ? formatQuantity(count, noun) : [])),
  ];
}
