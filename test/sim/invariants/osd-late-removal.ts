/** The delayed-removal scenario, shared by the tests of invariants C5 and O5. */
import { expect, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { type OsdId, peerName } from "../../../cluster/base/ids.ts";
import type { OsdMessageOf } from "../../../osd/pg/message/peer-messages.ts";
import { PgCluster, type TwoOsds } from "../../osd/pg/pg-cluster.ts";

export interface LateRemoval {
  /** Rewrites the interval of the delayed message so that it passes the interval check (O5). */
  readonly claimsCurrentInterval?: boolean;
  /** Called when the primary sends the removal, which is not yet durable on its own disk. */
  readonly onReplicate?: (cluster: PgCluster, primary: OsdId) => void;
  /** Must end with the same primary and a log without the removal. */
  readonly interrupt: (cluster: PgCluster, primary: OsdId) => Promise<void>;
}

/**
 * A primary removes an object, but its message to the replica is delayed until a later interval. It
 * arrives just before a write that reuses the removal's log number. Returns the object as the
 * replica finally has it.
 */
export async function afterLateRemoval({
  claimsCurrentInterval = false,
  onReplicate,
  interrupt,
}: LateRemoval): Promise<string> {
  const cluster = await PgCluster.start({ osds: 2, size: 2, minSize: 1 });
  const [first, second] = cluster.acting as TwoOsds;
  await cluster.put("a", "old");
  let late: OsdMessageOf<"replicate"> | undefined;
  const send = vi.spyOn(cluster, "send").mockImplementation((_from, _to, { message }) => {
    if (message.type !== "replicate") return;
    late = message;
    onReplicate?.(cluster, first);
  });
  void cluster.sendOnce(first, "a", [{ type: "remove" }], { client: "client.b" });
  await cluster.advance(5);
  send.mockRestore();
  await interrupt(cluster, first);
  await cluster.untilClean();
  expect(cluster.acting).toEqual([first, second]);
  const delayed = assertDefined(late, "the delayed removal");
  const { since } = claimsCurrentInterval
    ? assertDefined(cluster.primary, "a primary").interval
    : delayed;
  const message = { ...delayed, since };
  cluster.send(peerName(`osd.${first}`), second, { message, payload: EMPTY_BYTES });
  await cluster.advance(5);
  await cluster.put("a", "new");
  cluster.stop(first);
  return await cluster.get("a");
}
