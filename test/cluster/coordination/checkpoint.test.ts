import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { readCheckpoint, writeCheckpoint } from "../../../cluster/coordination/checkpoint.ts";
import type { LeaderTerm } from "../../../cluster/coordination/guarded-write.ts";
import { MAX_PIECE_SIZE } from "../../../cluster/coordination/map-nodes.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { ACL, type Controller, MapFixture, publicationOf } from "./map-fixture.ts";

let fixture: MapFixture;
let controller: Controller;
let term: LeaderTerm;
beforeEach(async () => {
  fixture = await MapFixture.start();
  controller = await fixture.controller();
  const { client, election } = controller;
  term = { client, check: assertDefined(election.check(), "the leader's check") };
});

/** Builds a map of `count` OSDs with host names of length `size`. */
function mapOf(count: number, size: number): OsdMap {
  const osds = new Map(
    Array.from({ length: count }, (_, id) => [
      osdId(id),
      { ...NEW_OSD, host: String(id).padEnd(size, "x") },
    ]),
  );
  return publicationOf(EMPTY_MAP, { ...EMPTY_MAP, osds }, "many").map;
}

const write = (map: OsdMap): Promise<boolean> => fixture.until(writeCheckpoint(term, map, ACL));
const read = (): Promise<OsdMap | undefined> =>
  fixture.until(readCheckpoint(controller.client, epoch(1)));

describe("a checkpoint", () => {
  test.each([
    ["of few map entries", 1, 10, 1],
    ["of many map entries per chunk znode", 5_000, 150, 4],
    ["of a map entry larger than a chunk znode", 1, 3 * MAX_PIECE_SIZE, 4],
  ])("%s round-trips", async (_, count, size, pieces) => {
    const map = mapOf(count, size);
    expect(await write(map)).toBe(true);
    expect(fixture.server.children("/kelp/map/full/1").length).toBeGreaterThanOrEqual(pieces);
    expect(await read()).toEqual(map);
  });

  test("that is missing or incomplete reads as undefined", async () => {
    expect(await read()).toBeUndefined();
    let count = 0;
    fixture.server.losesRequest = ({ op }) => {
      if (op === "multi" && ++count === 3) fixture.server.expire(controller.client.sessionId);
      return false;
    };
    expect(await write(mapOf(1, 3 * MAX_PIECE_SIZE))).toBe(false);
    expect(fixture.server.children("/kelp/map/full/1").length).toBeGreaterThan(0);
    expect(await read()).toBeUndefined();
  });

  test("is written despite lost responses", async () => {
    let count = 0;
    fixture.server.losesReply = ({ op }) => op === "multi" && ++count % 2 === 0;
    const map = mapOf(1, 2 * MAX_PIECE_SIZE);
    expect(await write(map)).toBe(true);
    expect(await read()).toEqual(map);
  });

  test.each([
    ["a piece is missing", (): void => fixture.server.change("/kelp/map/full/1/1", undefined)],
  ])("reads as undefined if %s", async (_, damage) => {
    await write(mapOf(1, 2 * MAX_PIECE_SIZE));
    damage();
    expect(await read()).toBeUndefined();
  });

  test.each(["/kelp/map/full/1/0", "/kelp/map/full/1/1", "/kelp/map/full/1"])(
    "with a flipped bit in %s is rejected",
    async (path) => {
      await write(mapOf(1, 2 * MAX_PIECE_SIZE));
      const data = Uint8Array.from(assertDefined(fixture.server.nodes.get(path), path).data);
      data[5] = (data[5] ?? 0) ^ 0x40;
      fixture.server.change(path, data);
      await expect(read()).rejects.toMatchObject({ name: "CodecError" });
    },
  );
});
