import fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch } from "../../../cluster/base/ids.ts";
import { encodeRecord } from "../../../cluster/coordination/map-nodes.ts";
import { decodeIncremental, type Incremental } from "../../../cluster/coordination/map-reader.ts";
import {
  MapSubscription,
  type MapSubscriptionOptions,
  RecordWindow,
} from "../../../cluster/coordination/map-subscription.ts";
import { trimMap } from "../../../cluster/coordination/map-trimmer.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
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
    const subscriber = subscribe({ known });
    await waitForMap(subscriber, controller.map);
    expect(subscriber.reported).toEqual(Array.from({ length: 75 }, (_, index) => `${index + 3}`));
  });

  test("reads only the epoch znode while up to date", async () => {
    const subscriber = subscribe();
    await fixture.publish(controller, 1);
    await waitForMap(subscriber, controller.map);
    fixture.server.log.length = 0;
    for (let count = 0; count < 3; count++) {
      await fixture.publish(controller, 1);
      await waitForMap(subscriber, controller.map);
    }
    expect(new Set(fixture.server.log.filter((line) => line.startsWith("get")))).toEqual(
      new Set(["getData /kelp/map/epoch"]),
    );
  });

  test("skips to the newest map if the history has been trimmed", async () => {
    await fixture.publish(controller, 1);
    const known = controller.map;
    await fixture.publish(controller, 12);
    const check = assertDefined(controller.election.check(), "the leader's check");
    await fixture.until(trimMap({ client: controller.client, check }, epoch(13)));
    const subscriber = subscribe({ known });
    await waitForMap(subscriber, controller.map);
    expect(subscriber.reported).toEqual(["=13"]);
  });

  test("catches up after a disconnect and after session expiry", async () => {
    const subscriber = subscribe();
    await fixture.publish(controller, 1);
    await waitForMap(subscriber, controller.map);
    const gate = fixture.networkOf(subscriber.client);
    gate.close();
    await fixture.publish(controller, 3);
    gate.open();
    await waitForMap(subscriber, controller.map);
    gate.close();
    await fixture.publish(controller, 3);
    fixture.server.expire(subscriber.client.sessionId);
    gate.open();
    await waitForMap(subscriber, controller.map);
    expect(subscriber.reported.slice(-6)).toEqual(["2", "3", "4", "5", "6", "7"]);
    expect(subscriber.failures).toEqual([]);
  });

  test("reloads once if its known map has the wrong digest", async () => {
    await fixture.publish(controller, 3);
    const known = { ...controller.map, digest: 1n };
    const subscriber = subscribe({ known });
    await waitForMap(subscriber, controller.map);
    await fixture.publish(controller, 1);
    await waitForMap(subscriber, controller.map);
    expect(subscriber.reported).toEqual(["=3", "4"]);
    expect(fixture.logged).toEqual([expect.stringContaining("reloading the map")]);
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
    const subscriber = subscribe({ known: map });
    await fixture.untilTrue(() => subscriber.failures.length > 0);
    expect(subscriber.failures).toMatchObject([
      { code: "MAP_ROLLED_BACK", message: expect.stringContaining("ends at epoch 0") },
    ]);
  });

  test("reports nothing after stop", async () => {
    const subscriber = subscribe();
    await fixture.publish(controller, 1);
    await waitForMap(subscriber, controller.map);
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
    await fixture.publish(controller, 1);
    await waitForMap(ahead, controller.map);
    await waitForMap(behind, controller.map);
    const gate = fixture.networkOf(behind.client);
    gate.close();
    await fixture.publish(controller, 4);
    await waitForMap(ahead, controller.map);
    behind.subscription.offer(ahead.subscription.recordsSince(epoch(1)));
    expect(behind.subscription.map).toEqual(controller.map);
    gate.open();
    await fixture.publish(controller, 1);
    await waitForMap(behind, controller.map);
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
    subscription.offer([encodeRecord(first.record), encodeRecord(third.record)]);
    subscription.offer([Uint8Array.of(1, 2, 3)]);
    subscription.offer([encodeRecord({ ...second.record, digest: 5n })]);
    expect(subscription.map).toEqual(first.map);
    expect(fixture.logged).toHaveLength(2);
    subscription.offer([first, second].map(({ record }) => encodeRecord(record)));
    expect(subscription.map).toEqual(second.map);
  });

  test("are ignored before the first map has been read", () => {
    const { subscription } = subscribe();
    subscription.offer([encodeRecord(changeHost(controller.map).record)]);
    expect(subscription.map).toBeUndefined();
    expect(subscription.recordsSince(epoch(0))).toEqual([]);
  });

  test("are limited by the bounds and by the cached window", async () => {
    const subscriber = subscribe({ windowBounds: { maxCount: 4, maxBytes: 1e6 } });
    await fixture.publish(controller, 1);
    await waitForMap(subscriber, controller.map);
    await fixture.publish(controller, 8);
    await waitForMap(subscriber, controller.map);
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
function incrementalAt(of: number, size: number): Incremental {
  const { record } = changeHost(EMPTY_MAP, { size });
  return decodeIncremental(encodeRecord({ ...record, epoch: epoch(of) }));
}

const NO_BOUNDS = { maxCount: 1e9, maxBytes: 1e9 };

test("RecordWindow matches a reference list trimmed to its bounds", () => {
  const bounds = fc.record({
    maxCount: fc.integer({ min: 1, max: 8 }),
    maxBytes: fc.integer({ min: 0, max: 3000 }),
  });
  fc.assert(
    fc.property(
      fc.array(fc.nat({ max: 500 }), { maxLength: 20 }),
      fc.nat({ max: 25 }),
      bounds,
      bounds,
      (sizes, after, own, wanted) => {
        const window = new RecordWindow(own);
        const all = sizes.map((size, index) => incrementalAt(index + 1, size));
        for (const incremental of all) window.push(incremental);
        let kept = all;
        const bytesOf = (some: Incremental[]): number =>
          some.reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
        while (kept.length > own.maxCount || bytesOf(kept) > own.maxBytes) kept = kept.slice(1);
        expect(window.sizeBytes).toBe(bytesOf(kept));
        const next = kept.findIndex(({ record }) => record.epoch === after + 1);
        let found = next < 0 ? [] : kept.slice(next);
        while (found.length > wanted.maxCount || bytesOf(found) > wanted.maxBytes)
          found = found.slice(0, -1);
        expect(window.since(epoch(after), wanted)).toEqual(found.map(({ bytes }) => bytes));
      },
    ),
  );
});

test("RecordWindow rejects gaps, except after clear", () => {
  const window = new RecordWindow();
  window.push(incrementalAt(5, 1));
  expect(() => window.push(incrementalAt(7, 1))).toThrow("must be consecutive");
  window.clear();
  window.push(incrementalAt(7, 1));
  expect(window.since(epoch(6), NO_BOUNDS)).toHaveLength(1);
  expect(window.since(epoch(5), NO_BOUNDS)).toEqual([]);
});
