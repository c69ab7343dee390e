import type { BackgroundKind, Turn } from "../../scheduler/scheduler.ts";
import type { LocalPg } from "../state/local-pg.ts";
import type { Interval } from "./interval.ts";
import type { PgHost } from "./pg-host.ts";
import type { PgWriter } from "./pg-writer.ts";

/** One PG on this OSD during one interval, as shared by peering, replication and recovery. */
export interface PgContext {
  readonly host: PgHost;
  readonly local: LocalPg;
  readonly writer: PgWriter;
  readonly interval: Interval;
}

/** The fields that start every PG request to a peer. */
export function requestHeader({ host, local, interval }: Omit<PgContext, "writer">) {
  return { sender: host.sender, pg: local.pg, since: interval.since };
}

/**
 * Records that an object is damaged on this OSD. Damage tends to affect neighbouring records, so the
 * PG needs a deep scrub, unless a deep scrub found this damage.
 */
export function recordDamage({ host, local, writer }: PgContext, needsScrub: boolean): void {
  host.recordRepair();
  if (needsScrub) writer.write([local.addFault()]).catch(() => {}); // PgWriter reports failures.
}

/** Runs one step of background work when the scheduler admits it. The caller must hold no lock. */
export async function runInTurn<T>(
  { host, interval }: PgContext,
  kind: BackgroundKind,
  work: (turn: Turn) => Promise<T>,
): Promise<T> {
  const turn = await host.admit(kind, interval.signal);
  try {
    interval.throwIfEnded();
    return await work(turn);
  } finally {
    turn.end();
  }
}
