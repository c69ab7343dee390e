/** What PGs go through in the tests of more than one rule. */
import { expect } from "vitest";
import { present } from "../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { type OsdId, peerName } from "../../cluster/base/ids.ts";
import type { OsdMessageOf } from "../../osd/message/peer-messages.ts";
import { PgWorld, type Two } from "../osd/pg/pg-world.ts";

export interface LateRemoval {
  /** Rewrites the interval of the delayed message so that it passes the interval check (O5). */
  readonly claimsCurrentInterval?: boolean;
  /** Happens at the moment at which the primary tells the other member. */
  readonly whenTold?: (world: PgWorld, primary: OsdId) => void;
  /** Ends with the same primary, and a PG without that removal. */
  readonly meanwhile: (world: PgWorld, primary: OsdId) => Promise<void>;
}

/**
 * A primary removes an object, and its word to the other member is late: that comes when the primary leads anew, just before it
 * writes the object under the number that the removal had. What the other member has of it in the end.
 */
export async function afterLateRemoval({
  claimsCurrentInterval = false,
  whenTold,
  meanwhile,
}: LateRemoval): Promise<string> {
  const world = await PgWorld.start({ osds: 2, size: 2, minSize: 1 });
  const [first, second] = world.acting as Two;
  await world.put("a", "old");
  let late: OsdMessageOf<"replicate"> | undefined;
  world.loses = (message) => {
    if (message.type !== "replicate") return false;
    late = message;
    whenTold?.(world, first);
    return true;
  };
  void world.ask(first, "a", [{ type: "remove" }], { client: "client.b" });
  await world.pass(5);
  world.loses = () => false;
  await meanwhile(world, first);
  await world.untilClean();
  expect(world.acting).toEqual([first, second]);
  const delayed = present(late, "the delayed removal");
  const { since } = claimsCurrentInterval ? present(world.leader, "a primary").interval : delayed;
  const message = { ...delayed, since };
  world.send(peerName(`osd.${first}`), second, { message, payload: EMPTY_BYTES });
  await world.pass(5);
  await world.put("a", "new");
  world.stop(first);
  return await world.get("a");
}
