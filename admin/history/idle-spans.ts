/**
 * Records how long the data stayed equal to each snapshot: its "idle span". A restore uses that to
 * tell an idle volume or file system from one whose snapshots were skipped (invariant H15).
 *
 * Each volume or file system has a znode for this. Its catalog record is not used, because repairs
 * rely on that record's revision.
 */
import { HISTORY_IDLE_PATH } from "../../cluster/coordination/paths.ts";
import { encode, map, record, tryDecode, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { readNode, updateNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import type { HistoryKind } from "../view/history.ts";
import type { HistoryPoint } from "./timeline.ts";

const MAX_SPANS = 256;
/** Maps the time of a snapshot to the last time at which the data was found unchanged. */
const idleSpans = versioned(1, record({ ends: map(u53, u53, { max: MAX_SPANS }) }));

/** At `untilMs`, the data still equalled the last of the points. */
export type IdleSpan = Readonly<{ points: readonly HistoryPoint[]; untilMs: number }>;

export class IdleSpans {
  readonly #client: ZooKeeperClient;
  readonly #path: string;

  constructor(client: ZooKeeperClient, kind: HistoryKind) {
    this.#client = client;
    this.#path = `${HISTORY_IDLE_PATH}/${kind}`;
  }

  /**
   * Returns the last time at which the data was found equal to the snapshot of `pointMs`. A missing
   * or damaged record proves nothing, so the result is then `pointMs` itself.
   */
  async readEnd(id: string, pointMs: number): Promise<number> {
    const node = await readNode(this.#client, `${this.#path}/${id}`);
    const spans = node && tryDecode(idleSpans, node.data);
    return spans?.ends.get(pointMs) ?? pointMs;
  }

  /**
   * Extends the span of the last point, and forgets the spans of points that are no longer listed.
   */
  async record(id: string, { points, untilMs }: IdleSpan): Promise<void> {
    await updateNode(this.#client, `${this.#path}/${id}`, async (data) => {
      if (data === undefined) await ensurePath(this.#client, this.#path);
      const old = data && tryDecode(idleSpans, data);
      const ends = new Map<number, number>();
      for (const point of points.slice(-MAX_SPANS)) {
        const endMs = point === points.at(-1) ? untilMs : old?.ends.get(point.atMs);
        if (endMs !== undefined && endMs > point.atMs) ends.set(point.atMs, endMs);
      }
      return encode(idleSpans, { ends });
    });
  }
}
