import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { CLIENT_LIMITS, MAX_IDLE_MS } from "../../../fs/state/client-table.ts";
import { HostBudget } from "../../../fs/state/collections.ts";
import { SHARE } from "../../../fs/state/types.ts";
import {
  ANONYMOUS,
  FILE,
  identityOf,
  LEASE_MS,
  OTHER_FILE_SYSTEM,
  RECLAIM,
  StateFixture,
  startLocked,
} from "./fixture.ts";

const REBOOTED = { verifier: utf8("rebooted") };
const VERIFIER_OF_A = { verifier: utf8("a") };
const OVER_LEASE_MS = LEASE_MS + 1_000;
const failWrite = () => Promise.reject(new Error("timeout"));

describe("client identity", () => {
  test("a reboot releases the locks once the new incarnation is confirmed", async () => {
    const { f, a, b, locked } = await startLocked();
    expect(await f.connect("a")).toBe(a);
    f.table.clients.exchangeId(identityOf("a", REBOOTED), false);
    await f.write(a, locked);
    await f.connect("a", REBOOTED);
    expect(await f.statusOf(f.write(a, locked))).toBe("BADSESSION");
    await f.lock(b);
  });

  test("other hosts and users can neither replace nor name a client", async () => {
    const { f, a, locked } = await startLocked();
    expect(await f.connect("c", VERIFIER_OF_A)).not.toBe(a);
    await f.connect("a", { isPrivileged: false, ...REBOOTED });
    expect(await f.statusOf(f.connect("a", { principal: "sys:1", ...REBOOTED }))).toBe(
      "CLID_INUSE",
    );
    expect(() => f.table.clients.find(a.id, identityOf("c"))).toThrow("STALE_CLIENTID");
    expect(await f.statusOf(f.table.clients.destroy(a))).toBe("CLIENTID_BUSY");
    await f.write(a, locked);
  });

  test("a client reclaims from a new address, unless it has a clone", async () => {
    const { f } = await startLocked();
    await f.failOver();
    await f.lock(await f.connect("moved", VERIFIER_OF_A), RECLAIM);
    await f.connect("clone", VERIFIER_OF_A);
    await f.failOver();
    expect(await f.statusOf(f.lock(await f.connect("clone", VERIFIER_OF_A), RECLAIM))).toBe(
      "NO_GRACE",
    );
    await f.lock(await f.connect("moved", VERIFIER_OF_A), RECLAIM);
  });

  test("a host at its limit does not affect others, and its lapsed clients make room", async () => {
    const f = await StateFixture.start();
    for (let index = 0; index < CLIENT_LIMITS.maxPerHost; index++)
      await f.connect("a", { ownerId: utf8(`${index}`) });
    expect(await f.statusOf(f.connect("a"))).toBe("DELAY");
    await f.connect("b");
    await f.advance(OVER_LEASE_MS);
    expect(await f.statusOf(f.connect("a"))).toBe("DELAY");
    await f.connect("a");
    expect(f.table.counts.clients).toBe(2);
  });

  test("hosts that use much of a budget leave a reserve for the others", () => {
    const budget = new HostBudget({ max: 100, maxPerHost: 50, reservePerHost: 2 });
    budget.charge("a", 50);
    budget.charge("b", 25);
    expect(["a", "b", "c"].map((host) => budget.findShortage(host, 1))).toEqual([
      "host",
      "server",
      undefined,
    ]);
  });
});

describe("expiry", () => {
  test("a silent client keeps an uncontended lock for a limited time", async () => {
    const { f, a, locked } = await startLocked();
    await f.advance(MAX_IDLE_MS);
    await f.write(a, locked);
    await f.advance(1_000);
    expect(f.table.counts).toMatchObject({ clients: 0, locks: 0, expired: 1 });
    expect(f.store.records.size).toBe(0);
  });

  test("a lock is released only after running writes and the deletion of the record", async () => {
    const { f, a, b, locked } = await startLocked();
    expect(await f.statusOf(f.lock(b))).toBe("DENIED");
    const written = new Latch();
    void f.write(a, locked, written.released);
    const evicted = f.table.evict(a.key);
    expect(await f.statusOf(f.write(a, locked))).toBe("BADSESSION");
    expect(await f.statusOf(f.lock(b))).toBe("DELAY");
    f.store.beforeWrite = failWrite;
    written.release();
    expect(await f.statusOf(f.lock(b))).toBe("DELAY");
    f.store.beforeWrite = () => undefined;
    expect([await f.statusOf(f.lock(b)), await evicted]).toEqual(["OK", true]);
  });

  test("a lease does not run during a call, a pause or a lapse of the tenure", async () => {
    const { f, a, b } = await startLocked();
    const endCall = a.beginCall();
    await f.advance(OVER_LEASE_MS);
    expect(await f.statusOf(f.lock(b))).toBe("DENIED");
    endCall();
    f.clock.advance(OVER_LEASE_MS);
    const renewed = new Latch();
    f.store.waitForLease = () => renewed.released;
    await f.advance(OVER_LEASE_MS);
    renewed.release();
    expect(await f.statusOf(f.lock(b))).toBe("DENIED");
    await f.advance(LEASE_MS);
    await f.lock(b);
  });
});

describe("grace", () => {
  test("delays only conflicting requests, and ends with the last reclaim", async () => {
    const { f } = await startLocked();
    await f.failOver();
    const b = await f.mount("b");
    await f.write(b, ANONYMOUS);
    await f.lock(b, {}, OTHER_FILE_SYSTEM);
    expect(await f.statusOf(f.open(b, { deny: SHARE.read }))).toBe("GRACE");
    expect(f.table.isRetained("home", 99)).toBe(true);
    const held = f.lock(b);
    await f.advance(1_000);
    const a = await f.connect("a");
    await f.lock(a, RECLAIM);
    f.table.clients.completeReclaim(a);
    await expect(held).rejects.toThrow("DENIED");
    expect(f.onReleased.mock.calls).toEqual([["home"]]);
    expect(await f.statusOf(f.lock(a, RECLAIM))).toBe("NO_GRACE");
  });

  test("admits only what the record covers, and no new state before RECLAIM_COMPLETE", async () => {
    const { f } = await startLocked();
    await f.failOver();
    const a = await f.connect("a");
    expect(await f.statusOf(f.open(a, { deny: SHARE.read, ...RECLAIM }))).toBe("NO_GRACE");
    expect(await f.statusOf(f.open(a, RECLAIM, OTHER_FILE_SYSTEM))).toBe("NO_GRACE");
    expect(await f.statusOf(f.open(await f.connect("b")))).toBe("GRACE");
  });

  test("lasts for the lease that the client was told", async () => {
    const { f } = await startLocked();
    f.leaseMs = 5_000;
    await f.failOver();
    const b = await f.mount("b");
    while ((await f.statusOf(f.lock(b))) === "GRACE");
    expect(f.clock.nowMs()).toBe(LEASE_MS);
  });

  test("is extended while a reclaim waits for storage, but not by renewals", async () => {
    const { f } = await startLocked();
    await f.failOver();
    const [a, b] = [await f.connect("a"), await f.mount("b")];
    const endCall = a.beginCall();
    await f.advance(2 * LEASE_MS);
    endCall();
    while ((await f.statusOf(f.lock(b))) === "GRACE") a.beginCall()();
    expect(f.clock.nowMs()).toBe(3 * LEASE_MS);
  });

  test("blocks locks for one lease after a corrupt record", async () => {
    const { f, a: before } = await startLocked();
    f.store.records.set(before.key, Uint8Array.of(1, 2));
    await f.failOver();
    expect(await f.statusOf(f.lock(await f.connect("a"), RECLAIM))).toBe("NO_GRACE");
    const b = await f.mount("b");
    expect(await f.statusOf(f.lock(b))).toBe("GRACE");
    await f.advance(LEASE_MS);
    await f.lock(b);
    expect([...f.store.records.keys()]).toEqual([b.key]);
  });
});

describe("a client record", () => {
  test("is deleted when unused, and saved again before the next grant", async () => {
    const { f, a } = await startLocked();
    f.table.closeFile(a, FILE, await f.open(a));
    await f.advance(61_000);
    expect(f.store.records.size).toBe(0);
    f.store.beforeWrite = failWrite;
    await expect(f.open(a)).rejects.toThrow("timeout");
    expect(f.table.counts.opens).toBe(0);
  });

  test("does not regain a dropped file system in which the client lost a lock", async () => {
    const { f, a } = await startLocked();
    const reader = await f.mount("reader");
    await f.open(reader);
    await f.table.dropFileSystem("home");
    await f.open(reader);
    expect(await f.statusOf(f.lock(a))).toBe("BADSESSION");
    await f.failOver();
    expect(await f.statusOf(f.lock(await f.connect("a"), RECLAIM))).toBe("NO_GRACE");
  });

  test("loses a dropped file system, even if the first attempt fails", async () => {
    const { f, a } = await startLocked();
    await f.lock(a, {}, OTHER_FILE_SYSTEM);
    f.store.beforeWrite = failWrite;
    await expect(f.table.dropFileSystem("home")).rejects.toThrow("timeout");
    f.store.beforeWrite = () => undefined;
    await f.table.dropFileSystem("home");
    await f.failOver();
    const returned = await f.connect("a");
    expect(await f.statusOf(f.lock(returned, RECLAIM))).toBe("NO_GRACE");
    await f.lock(returned, RECLAIM, OTHER_FILE_SYSTEM);
  });
});
