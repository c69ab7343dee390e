import { describe, expect, test, vi } from "vitest";
import { PgUnavailableError } from "../../../cluster/base/error.ts";
import { epoch, type PoolId, peerName } from "../../../cluster/base/ids.ts";
import { LEASE_MS } from "../../../fs/catalog/record.ts";
import { journalAddress, ROOT_INO } from "../../../fs/store/schema.ts";
import { FakeClient, INDEX_POOL } from "../../gateway/store/fake-cluster.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { ROOT } from "../core/fixture.ts";
import { CONTROLLER_NODE, type Server, ServerFixture, startServing } from "./fixture.ts";

/** Cuts a server off from the coordinator, and expires its session. */
async function depose(fixture: ServerFixture, server: Server): Promise<void> {
  await server.disconnect();
  fixture.server.expire(server.zookeeper.sessionId);
}

async function measureTakeoverMs(fixture: ServerFixture, server: Server, ino: number) {
  const startMs = fixture.clock.nowMs();
  const fileSystem = await fixture.open(server);
  expect(await fixture.until(fileSystem.getAttributes(ino))).toMatchObject({ size: 3 });
  return fixture.clock.nowMs() - startMs;
}

describe("F9: the floating address", () => {
  test("a live leader hands over to the holder without a lease wait", async () => {
    const { fixture, first, ino } = await startServing();
    const [second, third] = [await fixture.addServer("b"), await fixture.addServer("c")];
    third.member.setHoldsAddress(true);
    expect(await measureTakeoverMs(fixture, third, ino)).toBeLessThan(1_000);
    expect([first.member.isActive, second.member.isActive]).toEqual([false, false]);
  });

  test("the holder listens at once, and fences a dead leader whose session remains", async () => {
    const { fixture, cluster, first, ino } = await startServing();
    await fixture.addServer("b");
    const third = await fixture.addServer("c");
    first.member.setHoldsAddress(true);
    await fixture.advanceClock(1_000);
    await first.disconnect();
    void first.objects.pauseAfter(0);
    third.member.setHoldsAddress(true);
    await fixture.advanceClock(10);
    expect(fixture.ports.has("c")).toBe(true);
    const takeoverMs = await measureTakeoverMs(fixture, third, ino);
    expect(takeoverMs).toBeGreaterThan(LEASE_MS);
    expect(takeoverMs).toBeLessThan(7_000);
    expect(cluster.blocklist.size).toBe(1);
  });

  test("two holders do not evict each other in turn, and the remaining one leads", async () => {
    const { fixture, cluster, first, ino } = await startServing();
    const second = await fixture.addServer("b");
    for (const { member } of [first, second]) member.setHoldsAddress(true);
    await fixture.advanceClock(20_000);
    expect([cluster.blocklist.size, ...fixture.ports.values()]).toEqual([1, "b"]);
    second.member.setHoldsAddress(false);
    expect(await measureTakeoverMs(fixture, first, ino)).toBeLessThan(5_000);
  });

  test("the holder does not yield to a standby that clients cannot reach", async () => {
    const { fixture, first } = await startServing();
    const fileSystem = await fixture.open(first);
    await fixture.addServer("b");
    first.member.setHoldsAddress(true);
    fixture.disconnectedOsds.set("a", [peerName("osd.1")]);
    await fixture.advanceClock(10_000);
    expect(await fixture.open(first)).toBe(fileSystem);
  });
});

describe("failover", () => {
  test.each(["a", "b"])(
    "a shutdown hands over to endpoint %s without fencing",
    async (endpoint) => {
      const { fixture, cluster, first, ino } = await startServing();
      const second = await fixture.addServer("b", { endpoint });
      await fixture.advanceClock(5_000);
      expect([...fixture.ports.values()]).toEqual(["a"]);
      await fixture.until(first.member.stop());
      expect(await measureTakeoverMs(fixture, second, ino)).toBeLessThan(500);
      expect(cluster.blocklist.size).toBe(0);
    },
  );

  test("a server that gets the leader's port does not wait for its session to expire", async () => {
    const { fixture, cluster, first, ino } = await startServing();
    const second = await fixture.addServer("b", { endpoint: "a" });
    await first.disconnect();
    void first.objects.pauseAfter(0);
    fixture.ports.clear();
    expect(await measureTakeoverMs(fixture, second, ino)).toBeLessThan(5_000);
    expect(cluster.blocklist.size).toBe(1);
  });

  test("an isolated server stops answering from its cache before its successor starts", async () => {
    const { fixture, first, ino } = await startServing();
    const second = await fixture.addServer("b");
    const old = await fixture.open(first);
    void first.objects.pauseAfter(0);
    await depose(fixture, first);
    await fixture.open(second);
    const refused = expectRejection(old.getAttributes(ino), "INTERRUPTED");
    fixture.clock.after(100, () => first.objects.resume());
    await fixture.until(refused);
    // The catalog alone tells the old server to close its port.
    await fixture.untilTrue(() => !fixture.ports.has("a"));
  });

  test("a successor that stops during the lease wait does not release", async () => {
    const { fixture, cluster, first, ino } = await startServing();
    const second = await fixture.addServer("b");
    const third = await fixture.addServer("c");
    void first.objects.pauseAfter(0);
    await depose(fixture, first);
    await fixture.advanceClock(1_000);
    expect((await fixture.group.read())?.tenure?.server).toBe("b");
    await fixture.until(second.member.stop());
    expect(await measureTakeoverMs(fixture, third, ino)).toBeGreaterThan(LEASE_MS);
    expect(cluster.blocklist.size).toBe(2);
  });

  test("a deposed server does not fence its successor", async () => {
    const { fixture, cluster, first } = await startServing();
    const second = await fixture.addServer("b");
    await depose(fixture, first);
    const fileSystem = await fixture.open(second);
    await fixture.start("a:2181");
    await fixture.advanceClock(30_000);
    expect([cluster.blocklist.size, ...fixture.ports.values()]).toEqual([1, "b"]);
    expect(await fixture.open(second)).toBe(fileSystem);
  });

  test("the active server outlasts a loss of quorum, and the expiry of its session", async () => {
    const { fixture, first, ino } = await startServing();
    const fileSystem = await fixture.open(first);
    await depose(fixture, first);
    await fixture.advanceClock(60_000);
    await fixture.until(fileSystem.write(ROOT, ino, 0, Uint8Array.of(9)));
    await fixture.start("a:2181");
    await fixture.advanceClock(30_000);
    expect(await fixture.open(first)).toBe(fileSystem);
  });

  test("a server stays ready until it loses both the catalog and the coordinator", async () => {
    const { fixture, first } = await startServing();
    const isReadyLater = () => fixture.advanceClock(10_000).then(() => first.member.isReady);
    void first.objects.pauseAfter(0);
    expect(await isReadyLater()).toBe(true);
    await first.disconnect();
    expect(await isReadyLater()).toBe(false);
    first.objects.resume();
    expect(await isReadyLater()).toBe(true);
  });

  test("a leader that cannot listen yields to another address", async () => {
    const { fixture, first, ino } = await startServing();
    fixture.ports.set("b", "another program");
    await fixture.addServer("b");
    const third = await fixture.addServer("c");
    await fixture.until(first.member.stop());
    expect(await measureTakeoverMs(fixture, third, ino)).toBeLessThan(4_000);
  });

  test("a leader that cannot reach the OSDs yields to another address", async () => {
    const { fixture, first, ino } = await startServing();
    const second = await fixture.addServer("b");
    void first.objects.pauseAfter(0);
    expect(await measureTakeoverMs(fixture, second, ino)).toBeLessThan(35_000);
  });

  test("a leader that is cut off from one OSD yields to a standby that can reach it", async () => {
    const { fixture, first, ino } = await startServing();
    const second = await fixture.addServer("b");
    fixture.disconnectedOsds.set("a", [peerName("osd.1")]);
    expect(await measureTakeoverMs(fixture, second, ino)).toBeLessThan(6_000);
    expect(first.member.isActive).toBe(false);
  });

  test("a leader passes over a standby that is cut off from another OSD", async () => {
    const { fixture, cluster, first, ino } = await startServing();
    await fixture.addServer("b");
    fixture.disconnectedOsds.set("a", [peerName("osd.1")]).set("b", [peerName("osd.2")]);
    await fixture.advanceClock(10_000);
    expect(first.member.isActive).toBe(true);
    const third = await fixture.addServer("c");
    expect(await measureTakeoverMs(fixture, third, ino)).toBeLessThan(6_000);
    expect(cluster.blocklist.size).toBe(1);
  });

  test("a leader starts reads but no changes while the journal's PG is unavailable", async () => {
    const { fixture, first } = await startServing();
    const served = await fixture.find(first);
    fixture.outage = new PgUnavailableError("the PG is not active", async () => {});
    expect(() => served?.fileSystem("modify")).toThrow(PgUnavailableError);
    expect(served?.fileSystem("read")).toBe(served?.openFileSystem);
  });

  test("a leader does not yield while there is no controller to fence it", async () => {
    const { fixture, first } = await startServing();
    await fixture.addServer("b");
    await fixture.until(first.zookeeper.delete(CONTROLLER_NODE));
    fixture.disconnectedOsds.set("a", [peerName("osd.1")]);
    await fixture.advanceClock(60_000);
    expect(first.member.isActive).toBe(true);
  });

  test("a leader does not yield if the standby cannot reach the OSD either", async () => {
    const { fixture, cluster } = await startServing();
    await fixture.addServer("b");
    for (const name of ["a", "b"]) fixture.disconnectedOsds.set(name, [peerName("osd.1")]);
    await fixture.advanceClock(60_000);
    expect(cluster.blocklist.size).toBe(0);
  });

  test("a successor does not replace a lost journal with an empty one", async () => {
    const { fixture, cluster, first, record } = await startServing();
    await fixture.until(first.member.stop());
    const journal = journalAddress(record);
    await new FakeClient(cluster.objects).operate(journal, [{ type: "remove" }]);
    const second = await fixture.addServer("b");
    await fixture.advanceClock(10_000);
    expect(second.onFailedChange.mock.calls).toEqual([[[record.id]]]);
    expect(cluster.objects.namesIn(journal.pool)).not.toContain(journal.object);
    await expect(fixture.open(second)).rejects.toMatchObject({ code: "IO" });
  });

  test("a file system whose checkpoints fail is reopened with backoff", async () => {
    const { fixture, cluster, first } = await startServing();
    const operate = first.objects.operate.bind(first.objects);
    first.objects.operate = async (address, steps, options) =>
      steps.some(({ type }) => type === "removeRange")
        ? { type: "failed", failure: { code: "UNFOUND", step: 0, detail: "" } }
        : await operate(address, steps, options);
    await fixture.advanceClock(180_000);
    expect(first.onTenureFailure.mock.calls.length).toBeGreaterThan(3);
    expect(first.onTenureFailure.mock.calls.length).toBeLessThan(12);
    expect(cluster.blocklist.size).toBe(0);
  });

  test("the only server fails to start if it cannot listen", async () => {
    const fixture = new ServerFixture();
    fixture.ports.set("a", "another program");
    await expectRejection(fixture.addServer("a"), "CANNOT_LISTEN");
  });

  test("a file system that cannot be opened is retried with backoff, and affects no other", async () => {
    const { fixture, fileSystems, cluster, first } = await startServing();
    const broken = await fileSystems.create("broken");
    const { object } = journalAddress(broken);
    const operate = first.objects.operate.bind(first.objects);
    first.objects.operate = async (address, ...rest) =>
      address.object === object
        ? { type: "failed", failure: { code: "UNFOUND", step: 0, detail: "" } }
        : await operate(address, ...rest);
    const healthy = await fixture.open(first);
    await expectRejection(fixture.open(first, "broken"), "TIMEOUT");
    await fixture.advanceClock(120_000);
    expect(cluster.blocklist.size).toBe(0);
    expect(first.onTenureFailure.mock.calls.length).toBeLessThan(10);
    expect(await fixture.open(first)).toBe(healthy);
    first.objects.operate = operate;
    await fixture.advanceClock(10_000);
    await fixture.writeFile(first, "broken");
    await fixture.advanceClock(1_000);
    expect(first.onFailedChange.mock.calls).toEqual([[[broken.id]], [[]]]);
  });
});

describe("exports", () => {
  test("a new file system is found at once, even if the server's map lacks the pool", async () => {
    const fixture = new ServerFixture();
    let pool: PoolId | undefined;
    const syncMap = async () => {
      pool = INDEX_POOL;
      return epoch(1);
    };
    const server = await fixture.addServer("a", { findPool: () => pool, syncMap });
    await fixture.fileSystems.create("home", { root: { uid: 7, mode: 0o750 } });
    const root = await fixture.until((await fixture.open(server)).getAttributes(ROOT_INO));
    expect(root).toMatchObject({ uid: 7, gid: 0, mode: 0o750 });
  });

  test("changed settings reach an open file system", async () => {
    const { fixture, fileSystems, first, ino } = await startServing();
    const served = await fixture.find(first);
    const fileSystem = await fixture.open(first);
    expect(await served?.capacity()).toMatchObject({ totalBytes: 1_003, freeBytes: 1_000 });
    await fileSystems.set("home", { squashesRoot: false, maxBytes: 2, maxFiles: 5 });
    await fixture.advanceClock(1_001);
    expect(served?.options.squashesRoot).toBe(false);
    expect(await served?.capacity()).toEqual({
      totalBytes: 2,
      freeBytes: 0,
      totalFiles: 5,
      freeFiles: 3,
    });
    await expectRejection(fixture.until(fileSystem.write(ROOT, ino, 3, Uint8Array.of(4))), "DQUOT");
  });

  test("K2: a revocation returns once the server has dropped the host's addresses", async () => {
    const { fixture, fileSystems, first } = await startServing();
    await fileSystems.set("home", { clients: [] });
    await fileSystems.grant("home", "a", ["10.0.0.1", "10.0.0.2"]);
    await fileSystems.grant("home", "b", ["10.0.0.2"]);
    const served = await fixture.find(first);
    expect(served?.options.clients).toContain("10.0.0.1");
    await fixture.until(fileSystems.revoke("home", "a"));
    expect(served?.options.clients).toEqual(["10.0.0.2"]);
  });

  test("a file system moves to another group and back", async () => {
    const { fixture, fileSystems, first, ino } = await startServing();
    const second = await fixture.addServer("b", { group: "other" });
    for (const [group, from, to] of [
      ["other", first, second],
      ["default", second, first],
    ] as const) {
      await fileSystems.set("home", { group });
      expect(await measureTakeoverMs(fixture, to, ino)).toBeLessThan(5_000);
      expect(await fixture.find(from)).toBeUndefined();
    }
  });

  test("an idle server sends one request per second, and unknown handles share reads", async () => {
    const { fixture, fileSystems, first } = await startServing();
    await fileSystems.create("second");
    await fixture.advanceClock(20_500);
    const operate = vi.spyOn(first.objects, "operate");
    await fixture.advanceClock(10_000);
    expect(operate).toHaveBeenCalledTimes(10);
    const lookups = Array.from({ length: 100 }, (_, id) => first.member.exports?.findById(`${id}`));
    expect(new Set(await Promise.all(lookups))).toEqual(new Set([undefined]));
    expect(operate).toHaveBeenCalledTimes(12);
  });

  test("a lookup fails if the catalog is unreadable, instead of finding nothing", async () => {
    const { fixture, first } = await startServing();
    first.objects.dropResponseTo(() => true);
    await expectRejection(fixture.find(first, "new"), "TIMEOUT");
  });
});
