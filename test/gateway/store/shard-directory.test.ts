import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { LAST_POSITION, positionOfKey } from "../../../client/class/bucket-index/index-keys.ts";
import { compareBytes, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { listOmapEntries, objectExists, removeObject } from "../../../gateway/store/operation.ts";
import { RangeCache } from "../../../gateway/store/range-cache.ts";
import { readHeader } from "../../../gateway/store/shard-locator.ts";
import { DAY_MS, ENABLE_VERSIONING, runUntilDone } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "./fake-cluster.ts";
import { ascendingKeys, NAME, recordOperations, startShards } from "./shard-fixture.ts";

type Site = Awaited<ReturnType<typeof startShards>>;

/** The bucket record, the first shard, the directory and the owner. */
const COLD_GET = { status: 200, operations: 4 };
const MANY = ascendingKeys(300);

describe("routing", () => {
  test("a bucket gets its directory with its first split", async () => {
    const { fixture, client, alice, directoryAddress, measure } = await startShards();
    for (const key of ["a", "b"]) await alice.put(`/bucket/${key}`, key);
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    expect(await measure("/bucket/b")).toMatchObject({ status: 200, operations: 2 });
    expect(await objectExists(client, directoryAddress)).toBe(false);
    await (await fixture.gateway.buckets.get(NAME)).index.split("a");
    expect(await measure("/bucket/b")).toMatchObject(COLD_GET);
  });

  test("one walk along the links lets every gateway find any key directly", async () => {
    const { fixture, alice, measure } = await startShards(...MANY);
    for (const key of ["z", "k1000", "k1150"]) {
      await alice.put(`/bucket/${key}`, key);
      const gateway = fixture.startGateway();
      expect(await measure(`/bucket/${key}`, gateway)).toMatchObject(COLD_GET);
      expect(await measure(`/bucket/${key}`, gateway)).toMatchObject({ operations: 1 });
    }
  });

  test("a listing reads each shard once, and skips those within a common prefix", async () => {
    const { alice, measure } = await startShards("a/1", "a/2", "a/3", "a/4", "a/5", "a/6", "a/7");
    for (const key of ["a/0", "b"]) await alice.put(`/bucket/${key}`, key);
    expect((await measure("/bucket")).operations).toBe(1 + 8);
    const { response, operations } = await measure("/bucket?delimiter=%2F");
    expect([response.all("Key"), operations]).toEqual([["b"], 5]);
  });

  const entry = ({ shard }: Site, number: number, key: string) => ({
    object: shard(number).object,
    from: positionOfKey(key),
  });
  const FAULTS: Record<string, (site: Site) => Promise<unknown>> = {
    "is missing": ({ client, directoryAddress }) => removeObject(client, directoryAddress),
    "lacks a shard": (site) => site.directory.delete(entry(site, 2, "m")),
    "names a missing shard": (site) => site.directory.add([entry(site, 9, "n")]),
    "names an earlier shard": (site) => site.directory.add([entry(site, 1, "m")]),
    "names a later shard": (site) => site.directory.add([entry(site, 3, "n")]),
    async "cannot be decoded"({ client, directoryAddress }) {
      const entries = [{ key: Uint8Array.of(0xf0), value: utf8("x") }];
      for await (const { key } of listOmapEntries(client, directoryAddress))
        entries.push({ key: Uint8Array.from(key), value: utf8("x") });
      await client.operate(directoryAddress, [{ type: "setOmapValues", entries }]);
    },
  };

  test.each(Object.entries(FAULTS))("a request heals a directory that %s", async (_, inject) => {
    const site = await startShards("g", "m", "t");
    await site.alice.put("/bucket/p", "p");
    await inject(site);
    const { response, operations } = await site.measure("/bucket/p");
    expect(response.text).toBe("p");
    expect(operations).toBeGreaterThan(COLD_GET.operations);
    expect(await site.measure("/bucket/p")).toMatchObject(COLD_GET);
    expect([...site.fixture.damaged]).toEqual([]);
  });

  test("the audit builds the directory of an existing bucket", async () => {
    const { audit, measure } = await startShards("g", "m", "t");
    await audit();
    expect(await measure("/bucket/z")).toMatchObject({ ...COLD_GET, status: 404 });
  });

  test("a request waits only once for an unavailable directory", async () => {
    const { fixture, client, directoryAddress } = await startShards("g", "m");
    const gateway = fixture.startGateway();
    let timeouts = 0;
    gateway.client.operate = async (address, ...rest) => {
      if (address.object !== directoryAddress.object) return await client.operate(address, ...rest);
      timeouts += 1;
      throw new ClusterError("TIMEOUT", "the PG is down");
    };
    const { status } = await fixture.caller("alice", gateway).put("/bucket/p", "p");
    expect([status, timeouts]).toEqual([200, 1]);
  });

  test.each([
    { directory: "intact", listings: 0 },
    { directory: "lost", listings: 1 },
  ])("finds the keys after a lost shard if the directory is $directory", async (expected) => {
    const { fixture, client, alice, shard, directoryAddress, measure } = await startShards(
      "g",
      "m",
    );
    await alice.put("/bucket/p", "p");
    await removeObject(client, shard(1));
    if (expected.directory === "lost") await removeObject(client, directoryAddress);
    const gateway = fixture.startGateway();
    const list = vi.spyOn(gateway.client, "list");
    expect((await measure("/bucket/p", gateway)).status).toBe(200);
    expect((await measure("/bucket/h", gateway)).status).toBe(500);
    expect(list).toHaveBeenCalledTimes(expected.listings);
    expect(await measure("/bucket/p")).toMatchObject(COLD_GET);
  });

  test("a hint does not open the target of an uncommitted split", async () => {
    const { fixture, client, alice, directory } = await startShards();
    for (const key of ["a", "b", "c", "d"]) await alice.put(`/bucket/${key}`, key);
    const splitter = fixture.startGateway();
    const { index } = await splitter.buckets.get(NAME);
    await index.split("a");
    await fixture.caller("alice", splitter).get("/bucket/d");
    await Promise.race([splitter.client.pauseFrom("fill", 0), index.split("c")]);
    const { split } = await readHeader({ client, pool: INDEX_POOL }, index.shardOf("d"));
    await directory.add([{ object: `${split?.target}`, from: positionOfKey("d") }]);
    expect((await runUntilDone(fixture, fixture.newGatewayCaller().get("/bucket/d"))).text).toBe(
      "d",
    );
  });

  test("the directory is removed with the bucket, and a late update does not restore it", async () => {
    const site = await startShards("g", "m");
    const { fixture, client, alice, directoryAddress } = site;
    await alice.delete("/bucket");
    expect(await objectExists(client, directoryAddress)).toBe(true);
    await fixture.collectAfter(DAY_MS, 3);
    await site.directory.add([entry(site, 1, "g")]);
    expect(await objectExists(client, directoryAddress)).toBe(false);
  });

  test("the directory returns the shards at or before any position, nearest first", async () => {
    const { directory, shard } = await startShards();
    const bytes = fc.array(fc.constantFrom(0, 1, 0xfe, 0xff), { minLength: 1, maxLength: 4 });
    const position = bytes.map((values) => Uint8Array.from(values));
    const positions = fc.uniqueArray(position, { selector: toHex });
    await fc.assert(
      fc.property(positions, position, async (starts, at) => {
        const sorted = starts.toSorted(compareBytes);
        await directory.rebuild(sorted.map((from) => ({ object: shard(1).object, from })));
        const expected = sorted.filter((from) => compareBytes(from, at) <= 0).reverse();
        const found = await directory.readPage(at);
        expect(found.map(({ from }) => toHex(from))).toEqual(expected.map(toHex));
      }),
    );
  });

  test("the range cache is bounded across buckets, and keeps them apart", () => {
    const cache = new RangeCache(30_000);
    const from = positionOfKey("m");
    for (const bucket of MANY) {
      cache.add(bucket, { object: bucket, from });
      expect(cache.find(bucket, from)?.object).toBe(bucket);
      expect(cache.find(bucket, positionOfKey("a"))).toBeUndefined();
    }
    expect(MANY.filter((bucket) => cache.find(bucket, from)).length).toBeLessThanOrEqual(100);
  });
});

describe("changes that visit every shard", () => {
  async function readVersioning({ fixture }: Site): Promise<string[]> {
    const states = new Set<string>();
    for await (const { header } of (await fixture.gateway.buckets.get(NAME)).index.shards())
      states.add(header.versioning);
    return [...states];
  }

  test("settings reach the shards that the directory lacks, 16 at a time", async () => {
    const site = await startShards(...MANY.slice(0, 40));
    await site.alice.get("/bucket/z");
    for (const hint of (await site.directory.readPage(LAST_POSITION)).slice(5, 10))
      await site.directory.delete(hint);
    const gateway = site.fixture.startGateway();
    const record = recordOperations(gateway);
    await site.fixture.caller("alice", gateway).put("/bucket?versioning", ENABLE_VERSIONING);
    expect([await readVersioning(site), record.maxInFlight]).toEqual([["enabled"], 16]);
  });

  test("a retry resumes a change of the settings, but a new change starts over", async () => {
    const site = await startShards(...MANY);
    const { fixture, alice } = site;
    const crashing = fixture.startGateway();
    const crashed = crashing.client.pauseFrom("configure", 550);
    void fixture.caller("alice", crashing).put("/bucket?versioning", ENABLE_VERSIONING);
    await crashed;
    fixture.clock.advance(1_000);
    const { methods } = recordOperations(fixture.gateway);
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    expect(methods.filter((method) => method === "configure").length).toBeLessThan(50);
    expect(await readVersioning(site)).toEqual(["enabled"]);
    await alice.put("/bucket?versioning", ENABLE_VERSIONING.replace("Enabled", "Suspended"));
    expect(await readVersioning(site)).toEqual(["suspended"]);
  });

  test("a slow DeleteBucket is not rolled back while it makes progress", async () => {
    const { fixture, client, alice } = await startShards(...MANY);
    const paused = client.pauseFrom("close", 10);
    const deletion = alice.delete("/bucket");
    await paused;
    fixture.clock.advance(20_000);
    await client.pauseAfter(300);
    fixture.clock.advance(20_000);
    await fixture.newGatewayCaller().head("/bucket");
    client.resume();
    expect((await deletion).outcome).toBe("204");
  });
});
