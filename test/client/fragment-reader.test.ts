/** Direct reads of erasure-coded objects (invariant G29), from fake OSDs on a simulated network. */
import { expect, test } from "vitest";
import { ClusterClient } from "../../client/cluster-client.ts";
import { DECODE_MEMORY } from "../../client/fragment-reader.ts";
import { MAX_FRAGMENT_READS_PER_OSD, MAX_HEDGE_BURST } from "../../client/fragment-requests.ts";
import { locate } from "../../client/routing.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { epoch, osdId, peerName } from "../../cluster/base/ids.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { encodeObject, type Fragment } from "../../cluster/erasure/fragment.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { type ClientMessage, clientRegistry } from "../../cluster/message/osd-op.ts";
import type { OutboundMessage } from "../../cluster/net/transport.ts";
import { MapFixture, publicationOf } from "../cluster/coordination/map-fixture.ts";
import { buildOsdMap } from "../cluster/map/osd-map-fixture.ts";
import { VERSION } from "../osd/op/fake-object.ts";
import { NO_NETWORK_FAULTS } from "../sim/engine/channel.ts";
import { SimNetwork } from "../sim/engine/network.ts";
import { POOL, withOsdUp } from "./fake-osds.ts";

const PROFILE = { k: 4, m: 2 };
const ADDRESS = { pool: POOL, object: "stripe" };
const MAP = buildOsdMap(
  { racks: 1, hosts: 8, osds: 1 },
  {
    steps: ["take default", "chooseleaf indep 0 type host", "emit"],
    pools: [{ pgNum: 1, type: "erasure", size: 6, minSize: 5 }],
    edit: (map) => ({ ...map, erasureProfiles: new Map([[POOL, PROFILE]]) }),
  },
);
const UP = assertDefined(locate(MAP, POOL, ADDRESS.object), "the location").up.osds;

class FragmentOsd {
  fragment: Fragment | undefined;
  version = VERSION;
  isCorrupt = false;
  isPgDown = false;
  delay: (() => Promise<void>) | undefined;
  /** The lengths of the fragment reads received, except for those of headers. */
  readonly reads: number[] = [];

  pause(): () => void {
    const latch = new Latch();
    this.delay = () => latch.released;
    return latch.release;
  }

  /** As a primary, it reports every object as missing, which reveals a fallback. */
  async respond(request: ClientMessage): Promise<OutboundMessage<ClientMessage>> {
    if (request.type === "waitForPg") await new Latch().released;
    if (request.type !== "readFragment") {
      if (this.isPgDown) return { message: { type: "backoff", isUnavailable: true } };
      return { message: { type: "failed", code: "NOT_FOUND", step: 0, detail: "" } };
    }
    const { offset, length } = request;
    if (length > 0) this.reads.push(length);
    await this.delay?.();
    const { fragment, version, isCorrupt } = this;
    if (fragment === undefined || isCorrupt) return { message: { type: "fragment", isCorrupt } };
    return {
      message: { type: "fragment", found: { version, header: fragment.header }, isCorrupt },
      payload: fragment.data.subarray(offset, offset + length),
    };
  }
}

/** By default, fragments have 100 bytes, and the last data fragment is padded. */
async function start(size = 398) {
  const zookeeper = await MapFixture.start();
  const { clock, log, scheduler } = zookeeper;
  const controller = await zookeeper.controller();
  const prng = createPrng(1);
  const network = new SimNetwork({
    scheduler,
    prng,
    registry: clientRegistry,
    trace: { record() {} },
    faults: NO_NETWORK_FAULTS,
  });
  const data = randomBytes(prng, size);
  const fragments = encodeObject(PROFILE, ADDRESS.object, data);
  const osds = UP.map((id, position) => {
    const osd = new FragmentOsd();
    osd.fragment = fragments[position];
    network.attach(
      peerName(`osd.${id}`),
      { receive() {}, handleRequest: ({ message }) => osd.respond(message) },
      clock,
    );
    return osd;
  });
  const client = new ClusterClient({
    client: zookeeper.connect(),
    clock,
    log,
    attach: (handler) => network.attach(peerName("client.1"), handler, clock),
    onFailure: (error) => expect.unreachable(String(error)),
  });
  const publish = async (edit: (map: OsdMap) => OsdMap) => {
    const publication = publicationOf(controller.map, edit(controller.map), "a test");
    await zookeeper.until(controller.publisher.publish(publication));
    controller.map = publication.map;
    await zookeeper.until(client.waitForEpoch(publication.map.epoch));
  };
  await publish((map) => ({ ...MAP, epoch: map.epoch, digest: map.digest }));
  const startRead = (offset = 0, length = size, options = {}): Promise<string> =>
    client.readImmutable(ADDRESS, { offset, length, size }, { timeoutMs: 5_000, ...options }).then(
      (result) => {
        if (result.type === "failed") return result.failure.code;
        return Buffer.concat(result.chunks).equals(data.subarray(offset, offset + length))
          ? "ok"
          : "wrong data";
      },
      ({ code }) => code,
    );
  return {
    zookeeper,
    client,
    osds,
    fragments,
    publish,
    startRead,
    osd: (index: number) => assertDefined(osds[index], "the OSD"),
    read: (...range: Parameters<typeof startRead>) => zookeeper.until(startRead(...range)),
    markDown: (index: number) => publish((map) => withOsdUp(map, UP[index] ?? -1, false)),
    takeReads: () => osds.map(({ reads }) => reads.splice(0)),
  };
}

test("reads only the data fragments that hold the range", async () => {
  const s = await start();
  expect([await s.read(), s.takeReads()]).toEqual(["ok", [[100], [100], [100], [100], [], []]]);
  expect([await s.read(190, 15), s.takeReads()]).toEqual(["ok", [[], [10], [5], [], [], []]]);
});

test("an operation reads the fragments if it knows the size, and otherwise asks the primary", async () => {
  const s = await start();
  const read = (immutableSize?: number) =>
    s.zookeeper.until(
      s.client.operate(ADDRESS, [{ type: "read", offset: 0, length: 100 }], { immutableSize }),
    );
  const result = await read(398);
  expect(result.type === "done" && Buffer.from(result.data)).toEqual(
    Buffer.from(s.fragments[0]?.data ?? []),
  );
  expect([await read(), await read(360)]).toMatchObject([{ type: "failed" }, { type: "failed" }]);
});

test("decodes only the range that an OSD which is down holds", async () => {
  const s = await start();
  await s.markDown(1);
  expect([await s.read(), s.takeReads()]).toEqual(["ok", [[100], [], [100], [100], [100], []]]);
  expect([await s.read(120, 7), s.takeReads()]).toEqual(["ok", [[7], [], [7], [7], [7], []]]);
});

test.each([1, 5, 7])("reads every range of %i bytes without any two fragments", async (size) => {
  const s = await start(size);
  const ranges = Array.from(
    { length: size ** 2 },
    (_, at) => [at % size, Math.floor(at / size) + 1] as const,
  ).filter(([offset, length]) => offset + length <= size);
  for (let pair = 0; pair < 36; pair++) {
    const [corrupt, missing] = [pair % 6, Math.floor(pair / 6)];
    if (missing < corrupt) continue;
    // Positions keep changing, so that the client's guesses are wrong.
    for (const [index, osd] of s.osds.entries()) {
      const position = (index + pair) % 6;
      osd.isCorrupt = position === corrupt;
      osd.fragment = position === missing ? undefined : s.fragments[position];
    }
    const outcomes = await s.zookeeper.until(
      Promise.all(ranges.map((range) => s.startRead(...range))),
    );
    expect(new Set(outcomes)).toEqual(new Set(["ok"]));
  }
});

test("remembers positions that differ from the up set, also in later epochs", async () => {
  const s = await start();
  [s.osd(0).fragment, s.osd(5).fragment] = [s.fragments[5], s.fragments[0]];
  expect([await s.read(0, 9), s.takeReads()]).toEqual(["ok", [[9], [], [], [], [], [9]]]);
  await s.markDown(3);
  expect([await s.read(0, 9), s.takeReads()]).toEqual(["ok", [[], [], [], [], [], [9]]]);
});

test("asks the primary if fragments belong to different writes", async () => {
  const s = await start();
  s.osd(1).version = { ...VERSION, epoch: epoch(VERSION.epoch + 1) };
  expect(await s.read()).toBe("NOT_FOUND");
  s.osd(1).version = VERSION;
  s.osd(1).fragment = encodeObject(PROFILE, ADDRESS.object, new Uint8Array(398))[1];
  expect(await s.read()).toBe("NOT_FOUND");
});

test("asks the primary if the object has another size", async () => {
  const s = await start();
  const reading = s.client.readImmutable(ADDRESS, { offset: 90, length: 5, size: 360 });
  expect(await s.zookeeper.until(reading)).toMatchObject({ type: "failed" });
});

test("asks the primary if wrong parity decodes to other data", async () => {
  const s = await start();
  await s.markDown(1);
  s.fragments[4]?.data.fill(0);
  expect(await s.read()).toBe("NOT_FOUND");
});

test("fails without a timeout if fewer than k OSDs are up", async () => {
  const s = await start();
  for (const osd of s.osds) osd.isPgDown = true;
  for (const index of [0, 1, 2]) await s.markDown(index);
  expect([await s.read(), await s.read(300, 9)]).toEqual(["UNAVAILABLE", "ok"]);
});

test("hedges a read from an OSD that hangs, and avoids the OSD until it responds", async () => {
  const s = await start();
  const resume = s.osd(0).pause();
  for (let count = 0; count < 30; count++)
    expect(await s.read(0, 398, { timeoutMs: 500 })).toBe("ok");
  expect(s.takeReads().map(({ length }) => length)).toEqual([1, 30, 30, 30, 30, 0]);
  // The first request times out, so that only a probe can show the recovery.
  await s.zookeeper.advanceClock(1_000);
  resume();
  await s.read();
  await s.zookeeper.advanceClock(10);
  s.takeReads();
  expect([await s.read(0, 9), s.takeReads()]).toEqual(["ok", [[9], [], [], [], [], []]]);
});

test("hedges few reads if many are slow", async () => {
  const s = await start();
  let count = 0;
  s.osd(0).delay = () => sleep(s.zookeeper.clock, count++ % 2 === 0 ? 0 : 900);
  await s.zookeeper.until(Promise.all(Array.from({ length: 60 }, () => s.startRead(0, 9))));
  expect(s.osd(4).reads).toHaveLength(MAX_HEDGE_BURST);
});

test("stops hedging once it has adapted to slow disks", async () => {
  const s = await start();
  for (const osd of s.osds) osd.delay = () => sleep(s.zookeeper.clock, 1_500);
  for (let count = 0; count < 10; count++) await s.read();
  await s.zookeeper.advanceClock(2_000);
  s.takeReads();
  expect([await s.read(), s.takeReads().flat().length]).toEqual(["ok", PROFILE.k]);
});

test("limits the requests in flight to an OSD", async () => {
  const s = await start();
  const resume = s.osd(0).pause();
  const outcomes = Promise.all(Array.from({ length: 100 }, () => s.startRead(0, 9)));
  expect(new Set(await s.zookeeper.until(outcomes))).toEqual(new Set(["ok"]));
  resume();
  await s.zookeeper.advanceClock(100);
  expect(s.osd(0).reads).toHaveLength(MAX_FRAGMENT_READS_PER_OSD);
});

test("limits the memory of degraded range reads, and releases it after an abort", async () => {
  const length = 256 << 10;
  const s = await start(PROFILE.k * length);
  await s.markDown(0);
  const resume = s.osd(1).pause();
  const abort = new AbortController();
  const aborted = Array.from({ length: 7 }, () => s.startRead(0, length, { signal: abort.signal }));
  const last = s.startRead(0, length);
  await s.zookeeper.advanceClock(10);
  const limit = DECODE_MEMORY.capacity * DECODE_MEMORY.share;
  expect(s.osd(1).reads).toHaveLength(Math.floor(limit / ((PROFILE.k - 1) * length)));
  abort.abort();
  expect(new Set(await Promise.all(aborted))).toEqual(new Set(["CANCELLED"]));
  resume();
  expect(await s.zookeeper.until(last)).toBe("ok");
});

test("ends at its deadline, or when the client closes, if too many OSDs hang", async () => {
  const s = await start();
  for (const index of [1, 2, 3]) s.osd(index).pause();
  expect(await s.read()).toBe("TIMEOUT");
  const reading = s.startRead();
  await s.zookeeper.until(s.client.close());
  expect(await s.zookeeper.until(reading)).toBe("INTERRUPTED");
});

test("reads nothing while the pause flag is set", async () => {
  const s = await start();
  await s.publish((map) => ({ ...map, flags: new Set(["pause"]) }));
  expect([await s.read(), s.takeReads().flat()]).toEqual(["TIMEOUT", []]);
});

test("locates fragments without reading their data", async () => {
  const s = await start();
  s.osd(0).fragment = undefined;
  s.osd(1).isCorrupt = true;
  s.osd(2).pause();
  s.osd(3).fragment = s.fragments[0];
  const locations = await s.zookeeper.until(s.client.locateFragments(ADDRESS));
  expect(locations.map(({ state, position }) => position ?? state)).toEqual([
    "missing",
    "corrupt",
    "unreachable",
    0,
    4,
    5,
  ]);
  expect(s.takeReads().flat()).toEqual([]);
});

test.each([0, 1])("reads position %i from a slow OSD only as a last resort", async (position) => {
  const { publish, read, markDown, osd } = await start();
  await publish((map) => ({ ...map, slowOsds: new Set([osdId(UP[position] ?? -1)]) }));
  expect(await read()).toBe("ok");
  expect(osd(position).reads).toEqual([]);
  for (const index of [4, 5]) await markDown(index);
  expect(await read()).toBe("ok");
  expect(osd(position).reads).toEqual([100]);
});
