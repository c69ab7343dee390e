import { randomBytes } from "node:crypto";
import { beforeEach, describe, expect, test } from "vitest";
import { MapPublisher } from "../../../cluster/coordination/map-publisher.ts";
import {
  readEpochNode,
  readNewestMap,
  readUndo,
} from "../../../cluster/coordination/map-reader.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { ACL, type Controller, changeHost, MapFixture, toggleNoout } from "./map-fixture.ts";

let fixture: MapFixture;
let controller: Controller;

beforeEach(async () => {
  fixture = await MapFixture.start();
  controller = await fixture.controller();
});

const epochNode = () => fixture.until(readEpochNode(controller.client));

async function newestMap(): Promise<OsdMap> {
  return (await fixture.until(readNewestMap(fixture.connect()))).map;
}

describe("a publisher", () => {
  test("publishes consecutive epochs with their undo records", async () => {
    for (let index = 0; index < 3; index++) {
      const publication = toggleNoout(controller.map);
      expect(await fixture.until(controller.publisher.publish(publication))).toBe("published");
      controller.map = publication.map;
      const undo = await fixture.until(readUndo(controller.client, publication.map.epoch));
      expect(undo).toEqual(publication.undo);
    }
    expect(await newestMap()).toEqual(controller.map);
    expect(await epochNode()).toMatchObject({ epoch: 3, version: 3 });
    expect(fixture.server.children("/kelp/map/inc")).toEqual(["1", "2", "3"]);
  });

  test("creates every znode with the ACL of the map", async () => {
    await fixture.publish(controller, 2, 300_000);
    expect(fixture.server.children("/kelp/map/chunk").length).toBeGreaterThan(2);
    expect(fixture.server.children("/kelp/map/full/1").length).toBeGreaterThan(1);
    for (const [path, { acl }] of fixture.server.nodes) {
      if (path.startsWith("/kelp/map")) expect(acl, path).toEqual(ACL);
    }
  });

  test.each(["losesRequest", "losesReply"] as const)(
    "publishes each epoch once despite lost connections (%s)",
    async (fault) => {
      await fixture.publish(controller, 1);
      fixture.server.loseNext(fault, "multi", 2);
      await fixture.publish(controller, 2);
      expect(await newestMap()).toEqual(controller.map);
      expect((await epochNode()).version).toBe(3);
    },
  );

  test("does not embed an incremental above 64 KiB in the epoch znode", async () => {
    await fixture.publish(controller, 1, 60_000);
    expect((await epochNode()).incremental).toBeDefined();
    await fixture.publish(controller, 1, 70_000);
    expect((await epochNode()).incremental).toBeUndefined();
    expect(fixture.server.children("/kelp/map/chunk")).toEqual([]);
    expect(await newestMap()).toEqual(controller.map);
  });

  test("writes an incremental above 256 KiB as chunks, despite lost connections", async () => {
    await fixture.publish(controller, 1);
    let count = 0;
    fixture.server.losesReply = ({ op }) => op === "multi" && ++count % 3 === 0 && count < 20;
    fixture.server.losesRequest = ({ op }) => op === "multi" && count % 5 === 1 && ++count < 20;
    await fixture.publish(controller, 1, 1_500_000);
    expect(fixture.server.children("/kelp/map/chunk")).toHaveLength(6);
    expect(await newestMap()).toEqual(controller.map);
  });

  test("writes a checkpoint at the first epoch and then periodically", async () => {
    await fixture.depose(controller);
    controller = await fixture.controller({ checkpointEpochs: 4 });
    await fixture.publish(controller, 1);
    expect((await epochNode()).checkpoint).toBe(0);
    await fixture.publish(controller, 4);
    expect((await epochNode()).checkpoint).toBe(1);
    await fixture.publish(controller, 6);
    expect((await epochNode()).checkpoint).toBe(9);
    expect(fixture.server.children("/kelp/map/full")).toEqual(["1", "5", "9"]);
  });
});

describe("a deposed controller", () => {
  test("cannot publish, before or after its successor does", async () => {
    await fixture.publish(controller, 1);
    await fixture.depose(controller);
    const successor = await fixture.controller();
    expect(successor.map).toEqual(controller.map);
    const late = changeHost(controller.map, { host: "late" });
    expect(await fixture.until(controller.publisher.publish(late))).toBe("deposed");
    await fixture.publish(successor, 1);
    expect(await fixture.until(controller.publisher.publish(late))).toBe("deposed");
    expect(controller.publisher.isDeposed).toBe(true);
    expect(await newestMap()).toEqual(successor.map);
  });

  test("learns that a publish whose response was lost succeeded", async () => {
    fixture.server.losesReply = ({ op }) => {
      if (op === "multi") fixture.server.rejectsSessions = true;
      return op === "multi";
    };
    const publication = changeHost(controller.map);
    const outcome = controller.publisher.publish(publication);
    await fixture.untilTrue(() => fixture.server.nodes.has("/kelp/map/inc/1"));
    await fixture.advanceClock(100);
    fixture.server.losesReply = () => false;
    fixture.server.rejectsSessions = false;
    await fixture.depose(controller);
    const successor = await fixture.controller();
    expect(successor.map).toEqual(publication.map);
    expect(await fixture.until(outcome)).toBe("published");
    const next = changeHost(publication.map, { host: "late" });
    expect(await fixture.until(controller.publisher.publish(next))).toBe("deposed");
    await fixture.publish(successor, 1);
    expect(await newestMap()).toEqual(successor.map);
  });

  test("does not mistake its successor's epoch for its own", async () => {
    const network = fixture.networkOf(controller.client);
    fixture.server.losesRequest = ({ op }) => {
      if (op === "multi") network.close();
      return op === "multi";
    };
    const outcome = controller.publisher.publish(changeHost(controller.map, { host: "first" }));
    await fixture.untilTrue(() => controller.client.status === "disconnected");
    fixture.server.losesRequest = () => false;
    fixture.server.expire(controller.client.sessionId);
    const successor = await fixture.controller();
    await fixture.publish(successor, 1);
    network.open();
    expect(await fixture.until(outcome)).toBe("deposed");
    expect(await newestMap()).toEqual(successor.map);
  });

  test("may leave orphaned chunks, but no partial epoch", async () => {
    let count = 0;
    fixture.server.losesRequest = ({ op }) => {
      if (op === "multi" && ++count === 3) fixture.server.expire(controller.client.sessionId);
      return false;
    };
    const large = changeHost(controller.map, { size: 1_500_000 });
    expect(await fixture.until(controller.publisher.publish(large))).toBe("deposed");
    expect(fixture.server.children("/kelp/map/chunk").length).toBeGreaterThan(0);
    expect(fixture.server.children("/kelp/map/inc")).toEqual([]);
    expect((await newestMap()).epoch).toBe(0);
  });
});

describe("with racing publishers", () => {
  // Shares the election znode, so that only the version check separates the two.
  async function createRival(): Promise<MapPublisher> {
    const newest = await fixture.until(readNewestMap(controller.client));
    return new MapPublisher({
      ...controller.term,
      newest,
      acl: ACL,
      log: fixture.log,
      randomBytes,
    });
  }

  test("one publishes the epoch and the other is deposed", async () => {
    const rival = await createRival();
    const outcomes = await fixture.until(
      Promise.all([
        controller.publisher.publish(changeHost(controller.map, { host: "one" })),
        rival.publish(changeHost(controller.map, { host: "two" })),
      ]),
    );
    expect(outcomes.toSorted()).toEqual(["deposed", "published"]);
    expect((await newestMap()).epoch).toBe(1);
    expect(fixture.logLines).toEqual([
      expect.stringContaining("epoch 1 was published by another writer"),
    ]);
  });

  test("a stale one is deposed even if its epoch has been trimmed", async () => {
    const rival = await createRival();
    await fixture.publish(controller, 2);
    for (const path of ["/kelp/map/inc/1", "/kelp/map/undo/1"])
      fixture.server.change(path, undefined);
    const stale = changeHost(EMPTY_MAP, { host: "two" });
    expect(await fixture.until(rival.publish(stale))).toBe("deposed");
    expect((await newestMap()).epoch).toBe(2);
  });

  test.each([1, 2, 3, 4])(
    "and lost connections, no epoch is lost or duplicated (seed %i)",
    async (seed) => {
      fixture = await MapFixture.start(seed);
      const published: string[] = [];
      let count = seed;
      fixture.server.losesReply = ({ op }) => op === "multi" && ++count % 4 === 0;
      fixture.server.losesRequest = ({ op }) => op === "multi" && ++count % 7 === 0;
      for (let term = 0; term < 4; term++) {
        controller = await fixture.controller();
        for (let index = 0; index < 5; index++) {
          const host = `t${term}-${index}`;
          const publication = changeHost(controller.map, { osd: index, host });
          const outcome = controller.publisher.publish(publication);
          if (index === 3) fixture.server.expire(controller.client.sessionId);
          if ((await fixture.until(outcome)) === "deposed") break;
          controller.map = publication.map;
          published.push(host);
        }
        await fixture.until(controller.election.stop());
      }
      const client = fixture.connect();
      const { map } = await fixture.until(readNewestMap(client));
      expect(map.epoch).toBeGreaterThanOrEqual(12);
      const numbers = fixture.server.children("/kelp/map/inc").map(Number);
      expect(numbers.toSorted((a, b) => a - b)).toEqual(
        Array.from({ length: map.epoch }, (_, index) => index + 1),
      );
      // Every acknowledged epoch exists. An unacknowledged one may exist, at most once.
      expect(published.length).toBeLessThanOrEqual(map.epoch);
      expect((await fixture.until(readEpochNode(client))).version).toBe(map.epoch);
    },
  );
});

test("publishing a non-consecutive epoch fails an assertion", async () => {
  const { map } = changeHost(controller.map);
  const next = changeHost(map, { host: "b" });
  await expect(fixture.until(controller.publisher.publish(next))).rejects.toThrow(
    "epoch 2 does not follow 0",
  );
  expect((await newestMap()).epoch).toBe(0);
});
