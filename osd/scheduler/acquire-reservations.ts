/** Places for the work of a PG, here and on other OSDs: its primary has all of them, or gives back what it has and asks again. */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import type { PeerCalls } from "../daemon/peer-calls.ts";
import { type Interval, IntervalOver } from "../pg/backend/interval.ts";
import type { PlacesWanted } from "../pg/backend/pg-host.ts";
import type { Reservations } from "./reservations.ts";

export interface PlacesParts {
  /** Of that kind, for the PGs that this OSD leads. */
  readonly own: Reservations;
  readonly peers: Pick<PeerCalls, "ask" | "sender">;
  readonly failed: (error: unknown) => void;
}

/** The returned function gives them back. Throws IntervalOver. */
export async function takePlaces(
  { own, peers, failed }: PlacesParts,
  interval: Interval,
  { pg, kind, osds, isUrgent = false }: PlacesWanted & { readonly pg: PgId },
): Promise<() => void> {
  const holder = `${pg.pool}.${pg.seed}`;
  const about = { pg, since: interval.since, kind };
  // All ask in one order: else each could hold what the next one waits for, again and again.
  const order = osds.toSorted((left, right) => left - right);
  const give = (taken: readonly OsdId[], isUsed = true): void => {
    own.release(holder, isUsed);
    for (const osd of taken) {
      const message = { type: "release", sender: peers.sender, ...about } as const;
      // Until it is heard: an interval can last for months, and the place with it.
      peers.ask(interval, osd, message, "done").catch((error: unknown) => {
        if (!(error instanceof IntervalOver)) failed(error);
      });
    }
  };
  for (;;) {
    while (!(await own.take(holder, () => !interval.isOver, isUrgent))) interval.check();
    const taken: OsdId[] = [];
    try {
      for (const osd of order) {
        const message = { type: "reserve", sender: peers.sender, ...about, isUrgent } as const;
        const answer = await peers.ask(interval, osd, message, "reserved");
        if (answer?.message.isGranted !== true) break;
        taken.push(osd);
      }
    } catch (error) {
      give(taken);
      throw error;
    }
    if (taken.length === osds.length) return () => give(taken);
    give(taken, false);
  }
}
