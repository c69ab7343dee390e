import { beforeEach, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { AUTHORIZED, BUCKET, IndexWorld, shown } from "./index-world.ts";

let world: IndexWorld;
beforeEach(async () => {
  world = await IndexWorld.start();
});

test("who has the wrong shard, changes nothing", async () => {
  const put = (changes: object, key = "m") =>
    world.call(indexClass.put, {
      ...AUTHORIZED,
      bucket: BUCKET,
      ...changes,
      key,
      shown: shown("x"),
      details: { about: utf8(""), acl: utf8(""), tags: utf8("") },
      data: { type: "inline", bytes: utf8("") },
    });
  expect(await put({ bucket: "b2" })).toBe("GONE");
  world = await IndexWorld.start({ from: utf8("c"), to: utf8("n"), next: "shard" });
  expect(await Promise.all([put({}, "b"), put({}, "n")])).toEqual(["ELSEWHERE", "ELSEWHERE"]);
  expect(await put({}, "c")).toBeTypeOf("object");
});
