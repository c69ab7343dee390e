import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { epoch } from "../../../cluster/base/ids.ts";
import { decodeIncremental, type Incremental } from "../../../cluster/coordination/map-reader.ts";
import {
  IncrementalCache,
  MapSubscription,
  type MapSubscriptionOptions,
} from "../../../cluster/coordination/map-subscription.ts";
import { trimMap } from "../../../cluster/coordination/map-trimmer.ts";
import { epochRecord } from "../../../cluster/map/epoch-record.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { type Controller, changeHost, MapFixture } from "./map-fixture.ts";

let fixture: MapFixture;
let controller: Controller;
beforeEach(async () => {
  fixture = await MapFixture.start();
  controller = await fixture.controller({ checkpointEpochs: 5 });
});

interface Subscriber {
  readonly client: ZooKeeperClient;
  readonly subscription: MapSubscription;
  /** Reported epochs: "3" if reported with its epoch record, "=3" if without. */
  readonly reported: string[];
  readonly failures: unknown[];
}

function subscribe(options: Partial<MapSubscriptionOptions> = {}): Subscriber {
  const client = fixture.connect();
  const reported: string[] = [];
  const failures: unknown[] = [];
  const subscription = new MapSubscription({
    client,
    log: fixture.log,
    onMap: (map, record) => {
      if (record !== undefined) expect(record.epoch).toBe(map.epoch);
      reported.push(record === undefined ? `=${map.epoch}` : `${map.epoch}`);
    },
    onFailure: (error) => failures.push(error),
    ...options,
  });
  return { client, subscription, reported, failures };
}

const waitForMap = (subscriber: Subscriber, map: OsdMap): Promise<void> =>
  fixture.untilTrue(() => subscriber.subscription.map?.digest === map.digest);

/** Publishes `count` epochs and waits until the subscriber has the last one. */
async function publishTo(subscriber: Subscriber, count: number): Promise<void> {
  await fixture.publish(controller, count);
  await waitForMap(subscriber, controller.map);
}

describe("a subscription", () => {
  test("reports the newest map, then every epoch in order", async () => {
    await fixture.publish(controller, 3);
    const subscriber = subscribe();
    await waitForMap(subscriber, controller.map);
    await fixture.publish(controller, 3);
    await fixture.publish(controller, 1, 70_000);
    await fixture.publish(controller, 2, 400_000);
    await waitForMap(subscriber, controller.map);
    expect(subscriber.reported).toEqual(["=3", "4", "5", "6", "7", "8", "9"]);
    expect(subscriber.subscription.map).toEqual(controller.map);
    expect(subscriber.failures).toEqual([]);
  });

  test("resumes from a known map without a gap", async () => {
    await fixture.publish(controller, 2);
    const known = controller.map;
    await fixture.publish(controller, 75);
    const subscriber = subscribe({ initialMap: known });
    await waitForMap(subscriber, controller.map);
    expect(subscriber.reported).toEqual(Array.from({ length: 75 }, (_, index) => `${index + 3}`));
  });

  test("reads only the epoch znode while up to date", async () => {
    const subscriber = subscribe();
    await publishTo(subscriber, 1);
    fixture.server.log.length = 0;
    for (let count = 0; count < 3; count++) {
      await publishTo(subscriber, 1);
    }
    expect(new Set(fixture.server.log.filter((line) => line.startsWith("get")))).toEqual(
      new Set(["getData /kelp/map/epoch"]),
    );
  });

  test("skips to the newest map if the history has been trimmed", async () => {
    await fixture.publish(controller, 1);
    const known = controller.map;
    await fixture.publish(controller, 12);
    await fixture.until(trimMap(controller.term, epoch(13)));
    const subscriber = subscribe({ initialMap: known });
    await waitForMap(subscriber, controller.map);
    expect(subscriber.reported).toEqual(["=13"]);
  });

  test("catches up after a disconnect and after session expiry", async () => {
    const subscriber = subscribe();
    await publishTo(subscriber, 1);
    const network = fixture.networkOf(subscriber.client);
    network.close();
    await fixture.publish(controller, 3);
    network.open();
    await waitForMap(subscriber, controller.map);
    network.close();
    await fixture.publish(controller, 3);
    fixture.server.expire(subscriber.client.sessionId);
    network.open();
    await waitForMap(subscriber, controller.map);
    expect(subscriber.reported.slice(-6)).toEqual(["2", "3", "4", "5", "6", "7"]);
    expect(subscriber.failures).toEqual([]);
  });

  test("reloads once if its known map has the wrong digest", async () => {
    await fixture.publish(controller, 3);
    const known = { ...controller.map, digest: 1n };
    const subscriber = subscribe({ initialMap: known });
    await waitForMap(subscriber, controller.map);
    await publishTo(subscriber, 1);
    expect(subscriber.reported).toEqual(["=3", "4"]);
    expect(fixture.logLines).toEqual([expect.stringContaining("reloading the map")]);
  });

  test.each([0, 2])("if strict, rejects another history that is %i epochs ahead", async (ahead) => {
    const { map: fork } = changeHost(controller.map, { osd: 9, host: "fork" });
    await fixture.publish(controller, 1 + ahead);
    const subscriber = subscribe({ initialMap: fork, isStrict: true });
    await fixture.untilTrue(() => subscriber.failures.length + subscriber.reported.length > 0);
    expect(subscriber.reported).toEqual([]);
    expect(subscriber.failures).toMatchObject([{ code: "MAP_ROLLED_BACK" }]);
  });

  test("if strict, does not skip a corrupt incremental", async () => {
    const initialMap = controller.map;
    await fixture.publish(controller, 8);
    await fixture.until(controller.client.setData("/kelp/map/inc/2", Uint8Array.of(9, 9)));
    const subscriber = subscribe({ initialMap, isStrict: true });
    await fixture.untilTrue(() => subscriber.failures.length + subscriber.reported.length > 0);
    expect(subscriber.reported).toEqual([]);
    expect(subscriber.failures).toMatchObject([{ code: "MAP_CORRUPT" }]);
  });

  test("fails with MAP_CORRUPT if an incremental is missing", async () => {
    await fixture.publish(controller, 3);
    fixture.server.nodes.delete("/kelp/map/inc/2");
    const subscriber = subscribe();
    await fixture.untilTrue(() => subscriber.failures.length > 0);
    expect(subscriber.failures).toMatchObject([{ code: "MAP_CORRUPT" }]);
    expect(subscriber.reported).toEqual([]);
  });

  test("fails with MAP_ROLLED_BACK if the coordinator is behind its known map", async () => {
    const { map } = changeHost(controller.map);
    const subscriber = subscribe({ initialMap: map });
    await fixture.untilTrue(() => subscriber.failures.length > 0);
    expect(subscriber.failures).toMatchObject([
      { code: "MAP_ROLLED_BACK", message: expect.stringContaining("ends at epoch 0") },
    ]);
  });

  test("reports nothing after stop", async () => {
    const subscriber = subscribe();
    await publishTo(subscriber, 1);
    await fixture.until(subscriber.subscription.stop());
    const reported = [...subscriber.reported];
    await fixture.publish(controller, 1);
    await fixture.advanceClock(1000);
    expect(subscriber.reported).toEqual(reported);
  });
});

describe("incrementals from peers", () => {
  test("keep a subscriber up to date while it cannot reach the coordinator", async () => {
    const [ahead, behind] = [subscribe(), subscribe()];
    await publishTo(ahead, 1);
    await waitForMap(behind, controller.map);
    const network = fixture.networkOf(behind.client);
    network.close();
    await publishTo(ahead, 4);
    behind.subscription.offer(ahead.subscription.recordsSince(epoch(1)));
    expect(behind.subscription.map).toEqual(controller.map);
    network.open();
    await publishTo(behind, 1);
    expect(behind.reported.slice(-5)).toEqual(["2", "3", "4", "5", "6"]);
    expect(behind.subscription.recordsSince(epoch(1))).toEqual(
      ahead.subscription.recordsSince(epoch(1)),
    );
    expect(behind.failures).toEqual([]);
  });

  test("are ignored if they are old, non-consecutive or invalid", async () => {
    const subscriber = subscribe();
    const first = changeHost(controller.map, { host: "one" });
    const second = changeHost(first.map, { host: "two" });
    const third = changeHost(second.map, { host: "three" });
    await fixture.until(controller.publisher.publish(first));
    await waitForMap(subscriber, first.map);
    const { subscription } = subscriber;
    subscription.offer([encode(epochRecord, first.record), encode(epochRecord, third.record)]);
    subscription.offer([Uint8Array.of(1, 2, 3)]);
    subscription.offer([encode(epochRecord, { ...second.record, digest: 5n })]);
    expect(subscription.map).toEqual(first.map);
    expect(fixture.logLines).toHaveLength(2);
    subscription.offer([first, second].map(({ record }) => encode(epochRecord, record)));
    expect(subscription.map).toEqual(second.map);
  });

  test("are ignored before the first map has been read", () => {
    const { subscription } = subscribe();
    subscription.offer([encode(epochRecord, changeHost(controller.map).record)]);
    expect(subscription.map).toBeUndefined();
    expect(subscription.recordsSince(epoch(0))).toEqual([]);
  });

  test("are limited by the bounds and by the cache", async () => {
    const subscriber = subscribe({ cacheLimits: { maxCount: 4, maxBytes: 1e6 } });
    await publishTo(subscriber, 1);
    await publishTo(subscriber, 8);
    const { subscription } = subscriber;
    const count = (from: number, maxCount = 100): number =>
      subscription.recordsSince(epoch(from), { maxCount, maxBytes: 1e6 }).length;
    expect([count(9), count(8), count(5), count(4), count(5, 2)]).toEqual([0, 1, 4, 0, 2]);
  });
});

test("a hundred subscribers all receive the newest map", async () => {
  const subscribers = Array.from({ length: 100 }, () => subscribe());
  await fixture.untilTrue(() => subscribers.every(({ subscription }) => subscription.map));
  await fixture.publish(controller, 5);
  for (const subscriber of subscribers) await waitForMap(subscriber, controller.map);
  for (const { reported } of subscribers) expect(reported).toEqual(["=0", "1", "2", "3", "4", "5"]);
});

/** Builds an incremental with the given epoch and approximate size. */
function incrementalAt(at: number, size: number): Incremental {
  const { record } = changeHost(EMPTY_MAP, { size });
  return decodeIncremental(encode(epochRecord, { ...record, epoch: epoch(at) }));
}

const NO_BOUNDS = { maxCount: 1e9, maxBytes: 1e9 };

test("IncrementalCache matches a reference list trimmed to its bounds", async () => {
  const bounds = fc.record({
    maxCount: fc.integer({ min: 1, max: 8 }),
    maxBytes: fc.integer({ min: 0, max: 3000 }),
  });
  await fc.assert(
    fc.property(
      fc.array(fc.nat({ max: 500 }), { maxLength: 20 }),
      fc.nat({ max: 25 }),
      bounds,
      bounds,
      (sizes, after, cacheLimits, readLimits) => {
        const cache = new IncrementalCache(cacheLimits);
        const all = sizes.map((size, index) => incrementalAt(index + 1, size));
        for (const incremental of all) cache.push(incremental);
        let retained = all;
        const bytesOf = (incrementals: Incremental[]): number =>
          incrementals.reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
        while (retained.length > cacheLimits.maxCount || bytesOf(retained) > cacheLimits.maxBytes)
          retained = retained.slice(1);
        expect(cache.sizeBytes).toBe(bytesOf(retained));
        const next = retained.findIndex(({ record }) => record.epoch === after + 1);
        let found = next < 0 ? [] : retained.slice(next);
        while (found.length > readLimits.maxCount || bytesOf(found) > readLimits.maxBytes)
          found = found.slice(0, -1);
        expect(cache.since(epoch(after), readLimits)).toEqual(found.map(({ bytes }) => bytes));
      },
    ),
  );
});

test("IncrementalCache rejects gaps, except after clear", () => {
  const cache = new IncrementalCache();
  cache.push(incrementalAt(5, 1));
  expect(() => cache.push(incrementalAt(7, 1))).toThrow("must be consecutive");
  cache.clear();
  cache.push(incrementalAt(7, 1));
  expect(cache.since(epoch(6), NO_BOUNDS)).toHaveLength(1);
  expect(cache.since(epoch(5), NO_BOUNDS)).toEqual([]);
});
