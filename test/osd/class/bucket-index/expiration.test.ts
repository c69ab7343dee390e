import { expect, test } from "vitest";
import {
  indexClass,
  type VersionRole,
} from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { AUTHORIZED, BUCKET, IndexWorld } from "./index-world.ts";

test.each<[number, VersionRole, unknown]>([
  [1, { type: "noncurrent", successor: 2, newerCount: 1 }, {}],
  [1, { type: "noncurrent", successor: 2, newerCount: 2 }, "PRECONDITION"],
  [2, { type: "noncurrent", successor: 3, newerCount: 1 }, "PRECONDITION"],
  [3, { type: "noncurrent", successor: 4, newerCount: 0 }, "PRECONDITION"],
  [2, { type: "current" }, "PRECONDITION"],
  [3, { type: "loneMarker" }, "PRECONDITION"],
  [4, { type: "current" }, "NO_VERSION"],
])("of two versions and a marker, expiring %i as %j returns %j", async (sequence, role, result) => {
  const world = await IndexWorld.start({ versioning: "enabled" });
  await world.put("a", "one");
  await world.put("a", "two");
  await world.remove("a");
  const target = { ...AUTHORIZED, bucket: BUCKET, key: "a", gatewayMs: world.wallMs };
  const input = { ...target, sequence, role, owner: "alice" };
  expect(await world.call(indexClass.expireVersion, input)).toEqual(result);
});
