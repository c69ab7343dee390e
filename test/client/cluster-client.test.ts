import { beforeEach, describe, expect, test } from "vitest";
import { ClusterClient } from "../../client/cluster-client.ts";
import type { OperationResult } from "../../client/pg-queue.ts";
import { locate } from "../../client/routing.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import {
  epoch,
  fenceableName,
  osdId,
  type PeerName,
  peerName,
  poolId,
} from "../../cluster/base/ids.ts";
import { createPrng } from "../../cluster/base/prng.ts";
import { trimMap } from "../../cluster/coordination/map-trimmer.ts";
import { RECOVERY_AUTHOR } from "../../cluster/coordination/recoveries.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  type ClientMessage,
  clientRegistry,
  MAX_OPERATION_BYTES,
} from "../../cluster/message/osd-op.ts";
import { type Controller, MapFixture, publicationOf } from "../cluster/coordination/map-fixture.ts";
import { buildOsdMap } from "../cluster/map/osd-map-fixture.ts";
import { NO_NETWORK_FAULTS } from "../sim/engine/channel.ts";
import { SimNetwork } from "../sim/engine/network.ts";
import { FakeCluster, handlerOf, POOL, withOsdUp } from "./fake-osds.ts";

const OSD_COUNT = 3;
const CHECKPOINT_EPOCHS = 5;
const FIRST_MAP = buildOsdMap(
  { racks: 1, hosts: OSD_COUNT, osds: 1 },
  { pools: [{ pgNum: 8 }, { pgNum: 8 }] },
);

/** Cluster clients and fake OSDs on a simulated network, with a map published through ZooKeeper. */
class ClientFixture {
  readonly zookeeper: MapFixture;
  readonly network: SimNetwork<ClientMessage>;
  readonly failures: unknown[] = [];
  readonly #controller: Controller;
  #osds: FakeCluster | undefined;
  #clientCount = 0;

  private constructor(zookeeper: MapFixture, controller: Controller) {
    this.zookeeper = zookeeper;
    this.#controller = controller;
    this.network = new SimNetwork({
      scheduler: zookeeper.scheduler,
      prng: createPrng(3),
      registry: clientRegistry,
      trace: { record: () => {} },
      faults: NO_NETWORK_FAULTS,
    });
  }

  static async start({ withMap = true } = {}): Promise<ClientFixture> {
    const zookeeper = await MapFixture.start();
    const fixture = new ClientFixture(
      zookeeper,
      await zookeeper.controller({ checkpointEpochs: CHECKPOINT_EPOCHS }),
    );
    if (withMap) await fixture.publishFirst();
    return fixture;
  }

  get osds(): FakeCluster {
    if (this.#osds === undefined) throw new Error("no map has been published");
    return this.#osds;
  }

  get map(): OsdMap {
    return this.#controller.map;
  }

  client(fenceable?: PeerName, session = this.zookeeper.connect()): ClusterClient {
    this.#clientCount += 1;
    const name = fenceable ?? peerName(`client.${this.#clientCount}`);
    return new ClusterClient({
      ...(fenceable && { fenceableName: fenceable }),
      client: session,
      clock: this.zookeeper.clock,
      log: this.zookeeper.log,
      attach: (handler) => this.network.attach(name, handler, this.zookeeper.clock),
      onFailure: (error) => this.failures.push(error),
    });
  }

  async publishFirst(): Promise<void> {
    await this.publish(({ epoch, digest }) => ({ ...FIRST_MAP, epoch, digest }));
  }

  /** Publishes a map. OSDs get it immediately, and clients through their watch. */
  async publish(edit: (map: OsdMap) => OsdMap, controller = "c"): Promise<void> {
    const edited = publicationOf(this.map, edit(this.map), "a test");
    const publication = { ...edited, record: { ...edited.record, controller } };
    await this.zookeeper.until(this.#controller.publisher.publish(publication));
    this.#controller.map = publication.map;
    if (this.#osds === undefined) {
      this.#osds = new FakeCluster(publication.map);
      for (const { osd } of this.#osds.osds.values()) this.startOsd(osd);
    }
    this.#osds.add(publication.map);
    for (const osd of this.#osds.osds.values()) osd.advanceTo(publication.map.epoch);
  }

  /** Publishes enough epochs for a checkpoint, and trims the history before it. */
  async skipEpochs(): Promise<void> {
    await this.zookeeper.publish(this.#controller, 2 * CHECKPOINT_EPOCHS);
    await this.until(trimMap(this.#controller.term, this.map.epoch));
  }

  startOsd(id: number): void {
    const osd = this.osds.osds.get(osdId(id));
    if (osd === undefined) throw new Error(`osd.${id} does not exist`);
    this.network.attach(peerName(`osd.${id}`), handlerOf(osd), this.zookeeper.clock);
  }

  /** Kills an OSD and marks it down a second later. */
  async kill(id: number): Promise<void> {
    this.network.detach(peerName(`osd.${id}`));
    await this.zookeeper.advanceClock(1_000);
    await this.publish((map) => withOsdUp(map, id, false));
  }

  until<T>(promise: Promise<T>, limitMs?: number): Promise<T> {
    return this.zookeeper.until(promise, limitMs);
  }
}

let fixture: ClientFixture;
let client: ClusterClient;
beforeEach(async () => {
  fixture = await ClientFixture.start();
  client = fixture.client();
  await fixture.until(client.ready());
});

function append(object: string, text: string, viaClient = client): Promise<OperationResult> {
  const data = utf8(text);
  return viaClient.operate({ pool: POOL, object }, [{ type: "append", length: data.length }], {
    data,
  });
}

async function textOf(object: string): Promise<string> {
  const steps = [{ type: "read", offset: 0, length: 1000 }] as const;
  const result = await fixture.until(client.operate({ pool: POOL, object }, steps));
  return result.type === "done" ? Buffer.from(result.data).toString() : result.failure.code;
}

function primaryOf(object: string): number {
  return Number(locate(fixture.map, POOL, object)?.acting.primary);
}

test("a disaster recovery fences the holder of a lock, and no other client", async () => {
  const holder = fixture.client(fenceableName("a"));
  await fixture.until(holder.ready());
  await fixture.publish((map) => withOsdUp(map, 0, false));
  await fixture.zookeeper.advanceClock(1_000);
  await fixture.until(append("object", "a", holder));
  await fixture.publish((map) => withOsdUp(map, 0, true), RECOVERY_AUTHOR);
  await fixture.zookeeper.advanceClock(1_000);
  await expect(fixture.until(append("late", "b", holder))).rejects.toMatchObject({
    code: "FENCED",
  });
  await fixture.until(append("late", "c"));
  expect(await textOf("late")).toBe("c");
});

describe("operations", () => {
  test("write and read an object", async () => {
    const written = await fixture.until(append("a", "one"));
    expect(written).toMatchObject({ type: "done", results: [{ type: "done" }] });
    expect(await textOf("a")).toBe("one");
    expect(await textOf("b")).toBe("NOT_FOUND");
  });

  test("are pipelined and execute in call order", async () => {
    const words = Array.from({ length: 300 }, (_, index) => `${index} `);
    await fixture.until(Promise.all(words.map((word) => append("a", word))));
    expect(await textOf("a")).toBe(words.join("").slice(0, 1000));
  });

  test("can start before the first map arrives", async () => {
    const early = await ClientFixture.start({ withMap: false });
    const waiting = early.client();
    const outcome = append("a", "x", waiting);
    await early.zookeeper.advanceClock(1_000);
    await early.publishFirst();
    expect(await early.until(outcome)).toMatchObject({ type: "done" });
  });

  test("are resent to a new primary and execute once", async () => {
    const osd = primaryOf("a");
    await fixture.until(append("a", "1"));
    const inFlight = [append("a", "2"), append("a", "3")];
    await fixture.kill(osd);
    inFlight.push(append("a", "4"));
    await fixture.until(Promise.all(inFlight));
    expect(await textOf("a")).toBe("1234");
    fixture.startOsd(osd);
    await fixture.publish((map) => withOsdUp(map, osd, true));
    await fixture.until(append("a", "5"));
    expect(await textOf("a")).toBe("12345");
  });

  test("survive connection resets", async () => {
    const peer = peerName(`osd.${primaryOf("a")}`);
    const outcomes: Promise<OperationResult>[] = [];
    for (let count = 0; count < 10; count++) {
      outcomes.push(append("a", `${count}`));
      await fixture.zookeeper.advanceClock(0.3);
      fixture.network.reset(peerName("client.1"), peer);
    }
    await fixture.until(Promise.all(outcomes));
    expect(await textOf("a")).toBe("0123456789");
  });

  test("wait while the pause flag is set", async () => {
    await fixture.publish((map) => ({ ...map, flags: new Set(["pause"]) }));
    await fixture.zookeeper.advanceClock(1_000);
    const outcome = append("a", "x");
    await fixture.zookeeper.advanceClock(5_000);
    expect(fixture.osds.executed).toEqual([]);
    await fixture.publish((map) => ({ ...map, flags: new Set() }));
    expect(await fixture.until(outcome)).toMatchObject({ type: "done" });
  });

  test("that are too large fail without being sent", async () => {
    const data = new Uint8Array(MAX_OPERATION_BYTES + 1);
    const steps = [{ type: "writeFull", length: data.length }] as const;
    expect(await client.operate({ pool: POOL, object: "a" }, steps, { data })).toEqual({
      type: "failed",
      failure: {
        code: "INVALID",
        step: 0,
        detail: "write too large: 16777217 bytes (limit 16777216)",
      },
    });
  });
});

describe("operations that cannot complete", () => {
  test("time out with an unknown outcome", async () => {
    const osd = primaryOf("a");
    fixture.network.partition([[peerName("client.1")], [peerName(`osd.${osd}`)]], "symmetric");
    const steps = [{ type: "remove" }] as const;
    const outcome = client.operate({ pool: POOL, object: "a" }, steps, { timeoutMs: 1_000 });
    await expect(fixture.until(outcome)).rejects.toMatchObject({
      code: "TIMEOUT",
      message: expect.stringContaining("its outcome is unknown"),
    });
  });

  test("can be cancelled before and after they are sent", async () => {
    const cancelled = { code: "CANCELLED" };
    const at = { pool: POOL, object: "a" };
    const steps = [{ type: "create", isExclusive: false }] as const;
    const none = client.operate(at, steps, { signal: AbortSignal.abort() });
    await expect(none).rejects.toMatchObject(cancelled);
    const controller = new AbortController();
    const { signal } = controller;
    fixture.network.detach(peerName(`osd.${primaryOf("a")}`), "silence");
    const outcome = client.operate(at, steps, { signal });
    outcome.catch(() => {});
    await fixture.zookeeper.advanceClock(10);
    controller.abort();
    await expect(outcome).rejects.toMatchObject(cancelled);
  });

  test("fail if their pool is deleted", async () => {
    await fixture.publish((map) => {
      const [pools, poolSettings] = [new Map(map.pools), new Map(map.poolSettings)];
      pools.delete(POOL);
      poolSettings.delete(POOL);
      return { ...map, pools, poolSettings };
    });
    const deleted = { code: "POOL_MISSING", message: "pool 1 was deleted" };
    await expect(fixture.until(append("a", "x"))).rejects.toMatchObject(deleted);
    await expect(fixture.until(client.list(POOL))).rejects.toMatchObject({ code: "REMOTE_FAILED" });
  });

  test("fail when the client closes", async () => {
    const outcome = append("a", "x");
    const closed = client.close();
    await expect(outcome).rejects.toMatchObject({ code: "INTERRUPTED" });
    await fixture.until(closed);
    await expect(append("a", "x")).rejects.toMatchObject({ code: "INTERRUPTED" });
    expect(fixture.failures).toEqual([]);
  });
});

test("a paged listing returns each object once while PGs move", async () => {
  const names = Array.from({ length: 60 }, (_, index) => `object-${index}`);
  await fixture.until(Promise.all(names.map((name) => append(name, "x"))));
  const listed: string[] = [];
  let page = await fixture.until(client.list(POOL, { limit: 7 }));
  for (let count = 1; ; count++) {
    expect(page.objects.length).toBeLessThanOrEqual(7);
    listed.push(...page.objects.map(({ name }) => name));
    if (page.cursor === undefined) break;
    if (count === 3) await fixture.kill(0);
    page = await fixture.until(client.list(POOL, { cursor: page.cursor, limit: 7 }));
  }
  expect(listed.toSorted()).toEqual(names.toSorted());
  expect((await fixture.until(client.list(poolId(2)))).objects).toEqual([]);
});

test("a missing map znode fails the client and ready()", async () => {
  const early = await ClientFixture.start({ withMap: false });
  early.zookeeper.server.nodes.delete("/kelp/map/epoch");
  const waiting = early.client();
  await expect(early.until(waiting.ready())).rejects.toThrow();
  expect(early.failures).toHaveLength(1);
});

describe("a fenceable client (B2)", () => {
  const name = fenceableName("1");
  const FENCED = { code: "FENCED" };

  test("stays closed after its blocklist entry is removed, and others stay open", async () => {
    const [fenced, other] = [fixture.client(name), fixture.client(fenceableName("2"))];
    await fixture.until(Promise.all([fenced.ready(), other.ready()]));
    await fixture.publish((map) => ({ ...map, blocklist: new Map([[name, 1]]) }));
    await fixture.publish((map) => ({ ...map, blocklist: new Map() }));
    await fixture.until(other.waitForEpoch(fixture.map.epoch));
    await expect(fixture.until(append("a", "x", fenced))).rejects.toMatchObject(FENCED);
    expect(await fixture.until(append("a", "y", other))).toMatchObject({ type: "done" });
  });

  test("closes if it misses epochs", async () => {
    const session = fixture.zookeeper.connect();
    const fenced = fixture.client(name, session);
    await fixture.until(fenced.ready());
    fixture.zookeeper.networkOf(session).close();
    await fixture.skipEpochs();
    fixture.zookeeper.networkOf(session).open();
    const waiting = fenced.waitForEpoch(fixture.map.epoch);
    await expect(fixture.until(waiting)).rejects.toMatchObject(FENCED);
  });

  test("times out waiting for an epoch that is never published", async () => {
    const waiting = client.waitForEpoch(epoch(fixture.map.epoch + 1));
    await expect(fixture.until(waiting, 130_000)).rejects.toMatchObject({ code: "TIMEOUT" });
  });
});

test("reports a disconnected OSD until it is reachable again or marked down", async () => {
  const osd = primaryOf("a");
  const peer = peerName(`osd.${osd}`);
  const stat = () => client.operate({ pool: POOL, object: "a" }, [{ type: "stat" }]);
  await fixture.until(stat());
  expect(client.listDisconnectedOsds()).toEqual([]);
  for (const recover of [
    () => fixture.startOsd(osd),
    () => fixture.publish((map) => withOsdUp(map, osd, false)),
  ]) {
    fixture.network.detach(peer, "silence");
    const result = stat();
    await fixture.zookeeper.advanceClock(15_000);
    expect(client.listDisconnectedOsds()).toEqual([peer]);
    await recover();
    await fixture.until(result);
    expect(client.listDisconnectedOsds()).toEqual([]);
  }
});
