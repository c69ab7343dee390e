import { expect, test } from "vitest";
import {
  indexClass,
  type VersionRole,
} from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { AUTHORIZED, BUCKET, IndexFixture } from "./index-fixture.ts";

test.each<[number, VersionRole, unknown]>([
  [1, { type: "noncurrent", successor: 2, newerCount: 1 }, {}],
  [1, { type: "noncurrent", successor: 2, newerCount: 2 }, "PRECONDITION"],
  [2, { type: "noncurrent", successor: 3, newerCount: 1 }, "PRECONDITION"],
  [3, { type: "noncurrent", successor: 4, newerCount: 0 }, "PRECONDITION"],
  [2, { type: "current" }, "PRECONDITION"],
  [3, { type: "loneMarker" }, "PRECONDITION"],
  [4, { type: "current" }, "NO_VERSION"],
])(
  "with two versions and a delete marker, expiring %i as %j returns %j",
  async (sequence, role, result) => {
    const fixture = await IndexFixture.start({ versioning: "enabled" });
    await fixture.put("a", "one");
    await fixture.put("a", "two");
    await fixture.remove("a");
    const target = { ...AUTHORIZED, bucket: BUCKET, key: "a", gatewayMs: fixture.wallMs };
    const input = { ...target, sequence, role, owner: "alice" };
    expect(await fixture.call(indexClass.expireVersion, input)).toEqual(result);
  },
);
