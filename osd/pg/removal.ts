/** A copy of a PG goes away in small steps, which give way to clients. It counts for nothing already when this begins. */
import { positionsOfPg } from "../store/position.ts";
import type { Interval } from "./backend/interval.ts";
import type { PgHost } from "./backend/pg-host.ts";
import type { CopyWriter } from "./backend/pg-writer.ts";
import type { PgCopy } from "./state/local-pg.ts";
import { PgKeys } from "./state/pg-rows.ts";

const OBJECTS_PER_STEP = 64;
const OBJECT_COST = 4_096;

export async function removePg(
  host: PgHost,
  parts: {
    readonly copy: PgCopy;
    readonly writer: CopyWriter;
    readonly interval: Interval;
  },
): Promise<void> {
  const { copy, writer, interval } = parts;
  const { pool } = copy.pg;
  const all = positionsOfPg(copy.pg, interval.situation.pgNum);
  let { from } = all;
  for (;;) {
    const listed = await host.store.list({ pool, from, until: all.until, limit: OBJECTS_PER_STEP });
    interval.check();
    const last = listed.at(-1);
    if (last === undefined) break;
    await host.admit("trim", listed.length * OBJECT_COST, interval.signal);
    interval.check();
    const objects = listed.map(({ key: { name, hash } }) => ({ object: name, hash }));
    await writer.remove(objects, []);
    from = last.position;
  }
  const rows = [];
  for await (const [key] of host.store.scanRows(new PgKeys(copy.pg).range)) {
    rows.push({ type: "delete", key: Uint8Array.from(key) } as const);
  }
  interval.check();
  await writer.write(rows);
}
