import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch } from "../../../cluster/base/ids.ts";
import { MapPublisher } from "../../../cluster/coordination/map-publisher.ts";
import {
  readEpochNode,
  readNewestMap,
  readUndo,
} from "../../../cluster/coordination/map-reader.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { ACL, type Controller, changeHost, MapFixture, toggleNoout } from "./map-fixture.ts";

async function newest(fixture: MapFixture): Promise<OsdMap> {
  return (await fixture.until(readNewestMap(fixture.connect()))).map;
}

async function startWithController(): Promise<{ fixture: MapFixture; controller: Controller }> {
  const fixture = await MapFixture.start();
  return { fixture, controller: await fixture.controller() };
}

describe("a publisher", () => {
  test("publishes consecutive epochs with their undo records", async () => {
    const { fixture, controller } = await startWithController();
    for (let index = 0; index < 3; index++) {
      const publication = toggleNoout(controller.map);
      expect(await fixture.until(controller.publisher.publish(publication))).toBe("published");
      controller.map = publication.map;
      const undo = await fixture.until(readUndo(controller.client, publication.map.epoch));
      expect(undo).toEqual(publication.undo);
    }
    expect(await newest(fixture)).toEqual(controller.map);
    expect(await fixture.until(readEpochNode(controller.client))).toMatchObject({
      epoch: 3,
      version: 3,
    });
    expect(fixture.server.children("/kelp/map/inc")).toEqual(["1", "2", "3"]);
  });

  test("creates every znode with the private ACL", async () => {
    const { fixture, controller } = await startWithController();
    await fixture.publish(controller, 2, 300_000);
    expect(fixture.server.children("/kelp/map/chunk").length).toBeGreaterThan(2);
    expect(fixture.server.children("/kelp/map/full/1").length).toBeGreaterThan(1);
    for (const [path, { acl }] of fixture.server.nodes) {
      if (path !== "/") expect(acl, path).toEqual(ACL);
    }
  });

  test.each(["losesRequest", "losesReply"] as const)(
    "publishes each epoch once despite the fault %s",
    async (loses) => {
      const { fixture, controller } = await startWithController();
      await fixture.publish(controller, 1);
      let left = 2;
      fixture.server[loses] = ({ op }) => op === "multi" && left-- > 0;
      await fixture.publish(controller, 2);
      expect(await newest(fixture)).toEqual(controller.map);
      expect((await fixture.until(readEpochNode(controller.client))).version).toBe(3);
    },
  );

  test("does not embed an incremental above 64 KiB in the epoch znode", async () => {
    const { fixture, controller } = await startWithController();
    await fixture.publish(controller, 1, 60_000);
    expect((await fixture.until(readEpochNode(controller.client))).incremental).toBeDefined();
    await fixture.publish(controller, 1, 70_000);
    expect((await fixture.until(readEpochNode(controller.client))).incremental).toBeUndefined();
    expect(fixture.server.children("/kelp/map/chunk")).toEqual([]);
    expect(await newest(fixture)).toEqual(controller.map);
  });

  test("writes an incremental above 256 KiB as chunks, despite lost connections", async () => {
    const { fixture, controller } = await startWithController();
    await fixture.publish(controller, 1);
    let count = 0;
    fixture.server.losesReply = ({ op }) => op === "multi" && ++count % 3 === 0 && count < 20;
    fixture.server.losesRequest = ({ op }) => op === "multi" && count % 5 === 1 && ++count < 20;
    await fixture.publish(controller, 1, 1_500_000);
    expect(fixture.server.children("/kelp/map/chunk")).toHaveLength(6);
    expect(await newest(fixture)).toEqual(controller.map);
  });

  test("writes a checkpoint at the first epoch and then periodically", async () => {
    const fixture = await MapFixture.start();
    const controller = await fixture.controller({ checkpointEpochs: 4 });
    await fixture.publish(controller, 1);
    expect((await fixture.until(readEpochNode(controller.client))).checkpoint).toBe(0);
    await fixture.publish(controller, 4);
    expect((await fixture.until(readEpochNode(controller.client))).checkpoint).toBe(1);
    await fixture.publish(controller, 6);
    expect((await fixture.until(readEpochNode(controller.client))).checkpoint).toBe(9);
    expect(fixture.server.children("/kelp/map/full")).toEqual(["1", "5", "9"]);
  });
});

describe("a deposed controller", () => {
  test("cannot publish, before or after its successor does", async () => {
    const fixture = await MapFixture.start();
    const first = await fixture.controller();
    await fixture.publish(first, 1);
    await fixture.depose(first);
    const second = await fixture.controller();
    expect(second.map).toEqual(first.map);
    const late = changeHost(first.map, { host: "late" });
    expect(await fixture.until(first.publisher.publish(late))).toBe("deposed");
    await fixture.publish(second, 1);
    expect(await fixture.until(first.publisher.publish(late))).toBe("deposed");
    expect(first.publisher.isDeposed).toBe(true);
    expect(await newest(fixture)).toEqual(second.map);
  });

  test("learns that a publish whose response was lost succeeded", async () => {
    const fixture = await MapFixture.start();
    const first = await fixture.controller();
    fixture.server.losesReply = ({ op }) => {
      if (op === "multi") fixture.server.rejectsSessions = true;
      return op === "multi";
    };
    const publication = changeHost(first.map);
    const outcome = first.publisher.publish(publication);
    await fixture.untilTrue(() => fixture.server.nodes.has("/kelp/map/inc/1"));
    await fixture.advanceClock(100);
    fixture.server.losesReply = () => false;
    fixture.server.rejectsSessions = false;
    await fixture.depose(first);
    const second = await fixture.controller();
    expect(second.map).toEqual(publication.map);
    expect(await fixture.until(outcome)).toBe("published");
    const next = changeHost(publication.map, { host: "late" });
    expect(await fixture.until(first.publisher.publish(next))).toBe("deposed");
    await fixture.publish(second, 1);
    expect(await newest(fixture)).toEqual(second.map);
  });

  test("does not mistake its successor's epoch for its own", async () => {
    const fixture = await MapFixture.start();
    const first = await fixture.controller();
    const gate = fixture.networkOf(first.client);
    fixture.server.losesRequest = ({ op }) => {
      if (op === "multi") gate.close();
      return op === "multi";
    };
    const outcome = first.publisher.publish(changeHost(first.map, { host: "first" }));
    await fixture.untilTrue(() => first.client.status === "disconnected");
    fixture.server.losesRequest = () => false;
    fixture.server.expire(first.client.sessionId);
    const second = await fixture.controller();
    await fixture.publish(second, 1);
    gate.open();
    expect(await fixture.until(outcome)).toBe("deposed");
    expect(await newest(fixture)).toEqual(second.map);
  });

  test("may leave orphaned chunks, but no partial epoch", async () => {
    const fixture = await MapFixture.start();
    const first = await fixture.controller();
    let count = 0;
    fixture.server.losesRequest = ({ op }) => {
      if (op === "multi" && ++count === 3) fixture.server.expire(first.client.sessionId);
      return false;
    };
    const large = changeHost(first.map, { size: 1_500_000 });
    expect(await fixture.until(first.publisher.publish(large))).toBe("deposed");
    expect(fixture.server.children("/kelp/map/chunk").length).toBeGreaterThan(0);
    expect(fixture.server.children("/kelp/map/inc")).toEqual([]);
    expect((await newest(fixture)).epoch).toBe(0);
  });
});

describe("with racing publishers", () => {
  // Shares the election znode, so that only the version check separates the two.
  async function createRival(
    { client, election }: Controller,
    fixture: MapFixture,
  ): Promise<MapPublisher> {
    const check = assertDefined(election.check(), "the leader's check");
    const newest = await fixture.until(readNewestMap(client));
    return new MapPublisher({ client, check, newest, acl: ACL, log: fixture.log });
  }

  test("one publishes the epoch and the other is deposed", async () => {
    const { fixture, controller } = await startWithController();
    const rival = await createRival(controller, fixture);
    const outcomes = await fixture.until(
      Promise.all([
        controller.publisher.publish(changeHost(controller.map, { host: "one" })),
        rival.publish(changeHost(controller.map, { host: "two" })),
      ]),
    );
    expect(outcomes.toSorted()).toEqual(["deposed", "published"]);
    expect((await newest(fixture)).epoch).toBe(1);
    expect(fixture.logged).toEqual([
      expect.stringContaining("epoch 1 was published by another writer"),
    ]);
  });

  test("a stale one is deposed even if its epoch has been trimmed", async () => {
    const { fixture, controller } = await startWithController();
    const rival = await createRival(controller, fixture);
    await fixture.publish(controller, 2);
    for (const path of ["/kelp/map/inc/1", "/kelp/map/undo/1"])
      fixture.server.change(path, undefined);
    const stale = changeHost(EMPTY_MAP, { host: "two" });
    expect(await fixture.until(rival.publish(stale))).toBe("deposed");
    expect((await newest(fixture)).epoch).toBe(2);
  });

  test.each([1, 2, 3, 4])(
    "and lost connections, no epoch is lost or duplicated (seed %i)",
    async (seed) => {
      const fixture = await MapFixture.start(seed);
      const published: string[] = [];
      let count = seed;
      fixture.server.losesReply = ({ op }) => op === "multi" && ++count % 4 === 0;
      fixture.server.losesRequest = ({ op }) => op === "multi" && ++count % 7 === 0;
      for (let term = 0; term < 4; term++) {
        const controller = await fixture.controller();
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
  const { fixture, controller } = await startWithController();
  const { map } = changeHost(controller.map);
  const next = changeHost(map, { host: "b" });
  await expect(fixture.until(controller.publisher.publish(next))).rejects.toThrow(
    "epoch 2 does not follow 0",
  );
  expect(epoch(0)).toBe((await newest(fixture)).epoch);
});
