import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { readCheckpoint, writeCheckpoint } from "../../../cluster/coordination/checkpoint.ts";
import { MAX_CHUNK_SIZE } from "../../../cluster/coordination/map-nodes.ts";
import {
  readEpochNode,
  readHistory,
  readIncrementals,
  readLatestMap,
  readNewestMap,
  readUndo,
} from "../../../cluster/coordination/map-reader.ts";
import { applyRecord } from "../../../cluster/map/epoch-record.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { ADDRESSES } from "../zookeeper/client/client-fixture.ts";
import { ACL, type Controller, changeHost, MapFixture, publicationOf } from "./map-fixture.ts";

let fixture: MapFixture;
let controller: Controller;
let client: ZooKeeperClient;
beforeEach(async () => {
  fixture = await MapFixture.start();
  controller = await fixture.controller({ checkpointEpochs: 10 });
  client = fixture.connect();
});

function flipBit(path: string, offset: number): void {
  const data = Uint8Array.from(assertDefined(fixture.server.nodes.get(path), path).data);
  const index = offset < 0 ? data.length + offset : offset;
  data[index] = (data[index] ?? 0) ^ 0x40;
  fixture.server.change(path, data);
}

describe("a repeated read of the latest map", () => {
  const read = () => fixture.until(readLatestMap(client));

  test("fetches only the epochs since the previous read", async () => {
    await fixture.publish(controller, 5);
    await read();
    await fixture.publish(controller, 3);
    fixture.server.nodes.delete("/kelp/map/inc/4");
    expect(await read()).toEqual(controller.map);
  });

  test("starts again from the checkpoint if an epoch since then has been trimmed", async () => {
    await fixture.publish(controller, 5);
    await read();
    await fixture.publish(controller, 30);
    fixture.server.nodes.delete("/kelp/map/inc/6");
    expect(await read()).toEqual(controller.map);
  });

  test.each([3, 5, 8])("follows a restored tree with %i other epochs", async (count) => {
    await fixture.publish(controller, 5);
    await read();
    const restored = await MapFixture.start();
    const other = await restored.controller();
    await restored.publish(other, count, 7);
    for (const [path, node] of restored.server.nodes)
      if (path.startsWith("/kelp/map/")) fixture.server.nodes.set(path, node);
    expect(await read()).toEqual(other.map);
  });
});

describe("the newest map", () => {
  test.each([0, 1, 2, 9, 12, 70, 133])("is read after %i epochs", async (count) => {
    await fixture.publish(controller, count);
    const newest = await fixture.until(readNewestMap(client));
    expect(newest.map).toEqual(controller.map);
    expect(newest.version).toBe(count);
  });

  test("is read whether the last incremental is embedded, inline or chunked", async () => {
    for (const size of [10, 70_000, 400_000, 10]) {
      await fixture.publish(controller, 1, size);
      expect((await fixture.until(readNewestMap(client))).map).toEqual(controller.map);
    }
  });

  test("is read again from the start if a znode is missing", async () => {
    await fixture.publish(controller, 8);
    const removedNode = assertDefined(fixture.server.nodes.get("/kelp/map/inc/5"), "epoch 5");
    fixture.server.nodes.delete("/kelp/map/inc/5");
    let reads = 0;
    fixture.server.losesRequest = ({ op, path }) => {
      if (op === "getData" && path === "/kelp/map/epoch" && ++reads === 2) {
        fixture.server.nodes.set("/kelp/map/inc/5", removedNode);
      }
      return false;
    };
    expect((await fixture.until(readNewestMap(client))).map).toEqual(controller.map);
    expect(reads).toBe(2);
  });

  test("is reported as corrupt if an incremental stays missing", async () => {
    await fixture.publish(controller, 8);
    fixture.server.nodes.delete("/kelp/map/inc/5");
    const result = fixture.until(readNewestMap(client));
    await expectRejection(result, "MAP_CORRUPT", "missing between checkpoint 1 and epoch 8");
  });

  test.each([
    ["an incremental's map entries", "/kelp/map/inc/5", -40],
    ["an incremental's digest", "/kelp/map/inc/5", -3],
    ["the epoch znode's digest", "/kelp/map/epoch", 10],
    ["the epoch znode's version", "/kelp/map/epoch", 0],
    ["a chunk of the checkpoint", "/kelp/map/full/1/0", 20],
  ])("is reported as corrupt after a bit flip in %s", async (_, path, offset) => {
    await fixture.publish(controller, 8);
    flipBit(path, offset);
    await expectRejection(fixture.until(readNewestMap(client)), "MAP_CORRUPT");
  });

  test("cannot be read before the cluster is initialized", async () => {
    const other = new MapFixture();
    await other.start(...ADDRESSES);
    const result = other.until(readNewestMap(other.connect()));
    await expectRejection(result, "CONFIG_INVALID", "kelp cluster init");
  });
});

describe("an epoch record", () => {
  test("applies only to the preceding epoch, and only with a matching digest", () => {
    const first = changeHost(EMPTY_MAP);
    const second = changeHost(first.map, { host: "b" });
    expect(applyRecord(EMPTY_MAP, first.record)).toEqual(first.map);
    for (const [map, record] of [
      [EMPTY_MAP, second.record],
      [first.map, first.record],
      [EMPTY_MAP, { ...first.record, digest: 1n }],
    ] as const) {
      expect(() => applyRecord(map, record)).toThrow(CodecError);
    }
  });
});

describe("incrementals", () => {
  test("are read in batches up to the newest epoch", async () => {
    await fixture.publish(controller, 100);
    const node = await fixture.until(readEpochNode(client));
    const found: number[] = [];
    for (let after = epoch(3); after < 100; after = epoch(found.at(-1) ?? 0)) {
      const batch = await fixture.until(readIncrementals(client, { after, node }));
      found.push(...assertDefined(batch, "incrementals").map(({ record }) => record.epoch));
    }
    expect(found).toEqual(Array.from({ length: 97 }, (_, index) => index + 4));
  });

  test("read as undefined if one is missing", async () => {
    await fixture.publish(controller, 5);
    const node = await fixture.until(readEpochNode(client));
    fixture.server.nodes.delete("/kelp/map/inc/3");
    expect(
      await fixture.until(readIncrementals(client, { after: epoch(1), node })),
    ).toBeUndefined();
    const later = await fixture.until(readIncrementals(client, { after: epoch(3), node }));
    expect(later?.map(({ record }) => record.epoch)).toEqual([4, 5]);
  });
});

describe("history", () => {
  const list = async (from: number, to: number): Promise<string[]> => {
    const lines: string[] = [];
    for await (const record of readHistory(client, { from: epoch(from), to: epoch(to) })) {
      lines.push(`${record.epoch} ${record.causes[0]?.author} ${record.causes[0]?.what}`);
    }
    return lines;
  };

  test("lists the author and cause of each retained epoch", async () => {
    await fixture.publish(controller, 12);
    fixture.server.nodes.delete("/kelp/map/inc/10");
    expect(await fixture.until(list(9, 11))).toEqual([
      "9 admin osd.3 is on h8-",
      "11 admin osd.0 is on h10-",
    ]);
    expect(await fixture.until(list(0, 1000))).toHaveLength(11);
    expect(await fixture.until(list(13, 1000))).toEqual([]);
  });

  test("has an undo record for each epoch", async () => {
    await fixture.publish(controller, 2);
    expect(await fixture.until(readUndo(client, epoch(2)))).toEqual({ epoch: 2, undoEntries: [] });
    expect(await fixture.until(readUndo(client, epoch(3)))).toBeUndefined();
    flipBit("/kelp/map/undo/2", 0);
    await expectRejection(fixture.until(readUndo(client, epoch(2))), "MAP_CORRUPT");
  });
});

/** Builds a map of `count` OSDs with host names of length `size`. */
function largeMap(count: number, size: number): OsdMap {
  const osds = new Map(
    Array.from({ length: count }, (_, id) => [
      osdId(id),
      { ...NEW_OSD, host: String(id).padEnd(size, "x") },
    ]),
  );
  return publicationOf(EMPTY_MAP, { ...EMPTY_MAP, osds }, "many").map;
}

const storeCheckpoint = (map: OsdMap): Promise<boolean> =>
  fixture.until(writeCheckpoint(controller.term, map, ACL));
const loadCheckpoint = (): Promise<OsdMap | undefined> =>
  fixture.until(readCheckpoint(controller.client, epoch(1)));

describe("a checkpoint", () => {
  test.each([
    ["of few map entries", 1, 10, 1],
    ["of many map entries per chunk znode", 5_000, 150, 4],
    ["of a map entry larger than a chunk znode", 1, 3 * MAX_CHUNK_SIZE, 4],
  ])("%s round-trips", async (_, count, size, chunkCount) => {
    const map = largeMap(count, size);
    expect(await storeCheckpoint(map)).toBe(true);
    expect(fixture.server.children("/kelp/map/full/1").length).toBeGreaterThanOrEqual(chunkCount);
    expect(await loadCheckpoint()).toEqual(map);
  });

  test("that is missing or incomplete reads as undefined", async () => {
    expect(await loadCheckpoint()).toBeUndefined();
    let count = 0;
    fixture.server.losesRequest = ({ op }) => {
      if (op === "multi" && ++count === 3) fixture.server.expire(controller.client.sessionId);
      return false;
    };
    expect(await storeCheckpoint(largeMap(1, 3 * MAX_CHUNK_SIZE))).toBe(false);
    expect(fixture.server.children("/kelp/map/full/1").length).toBeGreaterThan(0);
    expect(await loadCheckpoint()).toBeUndefined();
  });

  test("is written despite lost responses", async () => {
    let count = 0;
    fixture.server.losesReply = ({ op }) => op === "multi" && ++count % 2 === 0;
    const map = largeMap(1, 2 * MAX_CHUNK_SIZE);
    expect(await storeCheckpoint(map)).toBe(true);
    expect(await loadCheckpoint()).toEqual(map);
  });

  test("reads as undefined if a chunk is missing", async () => {
    await storeCheckpoint(largeMap(1, 2 * MAX_CHUNK_SIZE));
    fixture.server.change("/kelp/map/full/1/1", undefined);
    expect(await loadCheckpoint()).toBeUndefined();
  });

  test.each(["/kelp/map/full/1/0", "/kelp/map/full/1/1", "/kelp/map/full/1"])(
    "with a flipped bit in %s is rejected",
    async (path) => {
      await storeCheckpoint(largeMap(1, 2 * MAX_CHUNK_SIZE));
      flipBit(path, 5);
      await expect(loadCheckpoint()).rejects.toMatchObject({ name: "CodecError" });
    },
  );
});
