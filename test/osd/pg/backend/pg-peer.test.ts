import { expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import { PgMember } from "../../../../osd/pg/backend/pg-peer.ts";
import { NOTHING_BACKFILLED } from "../../../../osd/pg/state/pg-info.ts";
import { positionOf } from "../../../../osd/store/position.ts";

test("a member is to have what lies before the border up to which it was filled", () => {
  // By the reversed bits of its hash, the object of hash 1 is the last one.
  const objects = [0, 2, 1].map((hash) => ({ object: "o", hash }));
  const held = (border: Uint8Array | undefined): boolean[] => {
    const member = new PgMember(osdId(1), border);
    return objects.map((object) => member.holds(object));
  };
  expect(held(NOTHING_BACKFILLED)).toEqual([false, false, false]);
  expect(held(positionOf({ hash: 2, name: "o" }))).toEqual([true, false, false]);
  expect(held(undefined)).toEqual([true, true, true]);
});
