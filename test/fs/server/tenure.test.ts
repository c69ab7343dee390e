/** One tenure for many file systems, and its client records (invariants F2, F6 and F11). */
import { randomBytes } from "node:crypto";
import { describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { fenceableName } from "../../../cluster/base/ids.ts";
import { CatalogFollower } from "../../../fs/catalog/catalog-follower.ts";
import { groupKey } from "../../../fs/catalog/server-group.ts";
import { createFileSystemChecker } from "../../../fs/check/checker.ts";
import { IDLE_MS } from "../../../fs/server/served-export.ts";
import { SHARE } from "../../../fs/state/types.ts";
import { ROOT_INO } from "../../../fs/store/schema.ts";
import { StoreBudget } from "../../../fs/store/store-budget.ts";
import { DATA_POOL, FakeClient, INDEX_POOL } from "../../gateway/store/fake-cluster.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { ROOT } from "../core/fixture.ts";
import { type Server, ServerFixture, startServing } from "./fixture.ts";

const EVERY_CLIENT = { maxClients: 10, maxLocks: 0 };
const ORIGIN = { host: "10.0.0.1", isPrivileged: true, principal: "sys:0" };

async function stateOf(fixture: ServerFixture, { member }: Server) {
  await fixture.untilTrue(() => member.isActive);
  return await fixture.until(Promise.resolve(assertDefined(member.exports, "the exports").state()));
}

/** Adds a client that has the file open. */
async function startWithClient() {
  const setup = await startServing();
  const { fixture, first, record, ino } = setup;
  const state = await stateOf(fixture, first);
  const identity = { ...ORIGIN, ownerId: randomBytes(8), verifier: randomBytes(8) };
  const client = state.clients.exchangeId(identity, false);
  await state.clients.confirm(client, ORIGIN);
  state.clients.completeReclaim(client);
  const request = { owner: "owner", access: SHARE.read, deny: 0, isReclaim: false };
  await fixture.until(state.open(client, { fileSystem: record.id, ino }, request));
  return { ...setup, state };
}

/** Freezes the active server, and returns the server that replaces it after `meanwhile`. */
async function failOver(
  fixture: ServerFixture,
  old: Server,
  meanwhile?: () => unknown,
  name = "b",
) {
  void old.objects.pauseAfter(0);
  await old.disconnect();
  fixture.server.expire(old.zookeeper.sessionId);
  await meanwhile?.();
  return await fixture.addServer(name);
}

describe("many file systems", () => {
  test("a takeover fences one client and changes no file system's record", async () => {
    const { fixture, fileSystems, cluster, first } = await startServing();
    for (const name of "abcde") await fixture.open(first, (await fileSystems.create(name)).name);
    const before = await fileSystems.list();
    const second = await failOver(fixture, first);
    await fixture.open(second, "e");
    expect(second.member.exports?.list().filter((each) => each.openFileSystem)).toHaveLength(1);
    expect([cluster.blocklist.size, await fileSystems.list()]).toEqual([1, before]);
  });

  test("an idle file system closes without losing its opens", async () => {
    const { fixture, first, state, ino } = await startWithClient();
    const served = await fixture.find(first);
    await fixture.untilTrue(() => !served?.openFileSystem, 2 * IDLE_MS);
    expect(served?.usage).toMatchObject({ usedBytes: 3 });
    expect(await (await fixture.open(first)).getAttributes(ino)).toMatchObject({ size: 3 });
    expect(state.counts.opens).toBe(1);
  });

  test("F27: a takeover and a failure count as recoveries, but an idle close does not", async () => {
    const { fixture, first } = await startServing();
    expect((await fixture.find(first))?.recoveredAtMs).toBe(Number.NEGATIVE_INFINITY);
    const second = await failOver(fixture, first);
    await fixture.open(second);
    const served = assertDefined(await fixture.find(second), "the export");
    const takeoverMs = served.recoveredAtMs;
    expect(takeoverMs).toBeGreaterThan(Number.NEGATIVE_INFINITY);

    await fixture.untilTrue(() => !served.openFileSystem, 2 * IDLE_MS);
    await fixture.open(second);
    expect(served.recoveredAtMs).toBe(takeoverMs);

    served.interrupt();
    await fixture.untilTrue(() => !served.openFileSystem);
    await fixture.open(second);
    expect(served.recoveredAtMs).toBeGreaterThan(takeoverMs);
  });

  test("a removed file is deleted with its last client, although no call arrives", async () => {
    const { fixture, cluster, first } = await startWithClient();
    await fixture.until(
      (await fixture.open(first)).remove(ROOT, { directory: ROOT_INO, name: "file" }),
    );
    const state = await stateOf(fixture, await failOver(fixture, first));
    await fixture.advanceClock(15_000);
    expect(cluster.objects.namesIn(DATA_POOL)).toHaveLength(1);
    for (const { id } of state.list(EVERY_CLIENT).clients) await fixture.until(state.evict(id));
    await fixture.untilTrue(() => cluster.objects.namesIn(DATA_POOL).length === 0);
  });

  test("a journal timeout is fenced without disturbing other file systems or any client", async () => {
    const { fixture, fileSystems, cluster, first, state, ino } = await startWithClient();
    await fileSystems.create("other");
    const [failing, other] = [await fixture.open(first), await fixture.open(first, "other")];
    const clients = await fixture.readClients();
    first.objects.dropResponseTo((steps) => steps.some(({ type }) => type === "setOmapValues"));
    await expectRejection(
      fixture.until(failing.setAttributes(ROOT, ino, { mode: 1 })),
      "INTERRUPTED",
    );
    await fixture.open(first);
    expect([...cluster.blocklist]).toEqual(clients);
    await fixture.writeFile(first, "other");
    expect(await fixture.open(first, "other")).toBe(other);
    expect(await stateOf(fixture, first)).toBe(state);
    await fixture.open(await failOver(fixture, first));
    expect(cluster.blocklist.size).toBe(2);
  });

  test("the owner that an earlier build recorded is fenced", async () => {
    const fixture = new ServerFixture();
    const { fileSystems, cluster } = fixture;
    const owner = { client: fenceableName("old"), server: "old", label: "old" };
    await fileSystems.catalog.update(await fileSystems.create("home"), (each) => ({
      ...each,
      owner,
    }));
    await fixture.writeFile(await fixture.addServer("a"));
    expect([...cluster.blocklist]).toEqual([owner.client]);
  });

  test("a server is fenced although a reverted catalog has forgotten its first open", async () => {
    const fixture = new ServerFixture();
    const { fileSystems, cluster } = fixture;
    await fileSystems.create("home");
    const revert = cluster.objects.saveObject(INDEX_POOL, "catalog");
    const first = await fixture.addServer("a");
    const ino = await fixture.writeFile(first);
    const clients = await fixture.readClients();
    const opened = await fixture.open(await failOver(fixture, first, revert));
    expect([...cluster.blocklist]).toEqual(clients);
    expect(await fixture.until(opened.getAttributes(ino))).toMatchObject({ size: 3 });
  });

  test("a server without file systems does not make NFSv4 calls wait", async () => {
    const fixture = new ServerFixture();
    const server = await fixture.addServer("a");
    const vacant = await stateOf(fixture, server);
    await fixture.open(server, (await fixture.fileSystems.create("home")).name);
    expect(await stateOf(fixture, server)).not.toBe(vacant);
  });

  test("only changed records are read, unless the catalog has reverted", async () => {
    const { fileSystems, cluster } = new ServerFixture();
    const follower = new CatalogFollower(fileSystems.catalog, "default");
    const read = async () => (await follower.read()).records.map(({ name }) => name).join("");
    await fileSystems.create("a");
    expect([await read(), await read()]).toEqual(["a", ""]);
    const revert = cluster.objects.saveObject(INDEX_POOL, "catalog");
    const scan = vi.spyOn(fileSystems.catalog, "scan");
    await fileSystems.create("b");
    expect([await read(), scan.mock.calls]).toEqual(["b", []]);
    revert();
    for (const name of "cd") await fileSystems.create(name);
    expect(await read()).toBe("acd");
  });

  test("an invalid record is an I/O error, and not a missing file system", async () => {
    const { catalog } = new ServerFixture().fileSystems;
    const follower = new CatalogFollower(catalog, "default");
    await catalog.operate([
      { type: "setOmapValues", entries: [{ key: utf8("a"), value: Uint8Array.of(9) }] },
    ]);
    expect(await follower.read()).toMatchObject({ corruptNames: ["a"] });
    await expectRejection(catalog.read("a"), "IO");
  });

  test("a busy store may use the budget that the others leave", () => {
    const [budget, busy, quiet] = [new StoreBudget(100), {}, {}];
    budget.report(quiet, { dirtyBytes: 0, replyCount: 10 });
    budget.report(busy, { dirtyBytes: 32 << 20, replyCount: 90 });
    expect([budget.maxReplies(busy), budget.maxReplies(quiet)]).toEqual([90, 50]);
    expect(budget.maxDirtyBytes).toBe(16 << 20);
    budget.report(busy, undefined);
    expect([budget.maxReplies(quiet), budget.maxDirtyBytes]).toEqual([
      100,
      Number.POSITIVE_INFINITY,
    ]);
  });
});

describe("client records", () => {
  const corrupt = ({ fileSystems }: ServerFixture, key: Uint8Array) =>
    fileSystems.catalog.operate([
      { type: "setOmapValues", entries: [{ key, value: Uint8Array.of(9) }] },
    ]);

  function checkLostCatalog(fixture: ServerFixture) {
    const objects = new FakeClient(fixture.cluster.objects);
    const checker = createFileSystemChecker(fixture.createEnvironment("check", objects));
    return checker.check(
      fixture.fileSystems.catalog.subject,
      createCheckContext(objects, { isLost: () => true }),
    );
  }

  const EVENTS: Record<string, (fixture: ServerFixture) => unknown> = {
    "a corrupt group record": (fixture) => corrupt(fixture, groupKey("default")),
    "a corrupt client record": async (fixture) => {
      for await (const { name } of fixture.group.listClients())
        await corrupt(fixture, fixture.group.clientKey(name));
    },
    "a lost PG": ({ cluster }) => cluster.objects.lost.add("catalog"),
    "a checked loss": checkLostCatalog,
    "a move and a move back": async ({ fileSystems }) => {
      for (const group of ["other", "default"]) await fileSystems.set("home", { group });
    },
  };

  test.each(Object.keys(EVENTS))(
    "after %s, the predecessor is fenced and no client reclaims",
    async (event) => {
      const { fixture, cluster, first } = await startWithClient();
      const clients = await fixture.readClients();
      const second = await failOver(fixture, first, () => EVENTS[event]?.(fixture));
      expect((await stateOf(fixture, second)).counts.reclaiming).toBe(0);
      await fixture.open(second);
      expect([...cluster.blocklist]).toEqual(clients);
    },
  );

  test.each(["a corrupt group record", "a corrupt client record", "a checked loss"])(
    "after %s, each tenure waits for unknown clients until one has waited for a lease",
    async (event) => {
      const { fixture, first } = await startWithClient();
      let server = await failOver(fixture, first, () => EVENTS[event]?.(fixture));
      for (const elapsedMs of [1_000, 25_000]) {
        expect((await stateOf(fixture, server)).clients.grace.hasUnknownClients).toBe(true);
        await fixture.advanceClock(elapsedMs);
        server = await failOver(fixture, server, undefined, `after-${elapsedMs}`);
      }
      expect((await stateOf(fixture, server)).clients.grace.hasUnknownClients).toBe(false);
    },
  );

  test("survive a check if the running server can tell that they have not reverted", async () => {
    const { fixture, first } = await startWithClient();
    await checkLostCatalog(fixture);
    await fixture.advanceClock(1_500);
    expect((await stateOf(fixture, await failOver(fixture, first))).counts.reclaiming).toBe(1);
  });

  test("an evicted client does not return with a catalog that reverts under its server", async () => {
    const { fixture, cluster, first, state } = await startWithClient();
    const revert = cluster.objects.saveObject(INDEX_POOL, "catalog");
    for (const { id } of state.list(EVERY_CLIENT).clients) await fixture.until(state.evict(id));
    revert();
    await checkLostCatalog(fixture);
    await fixture.advanceClock(6_000);
    expect((await stateOf(fixture, await failOver(fixture, first))).counts.reclaiming).toBe(0);
  });

  test("a move revokes the opens", async () => {
    const { fixture, fileSystems, first, state } = await startWithClient();
    await fileSystems.set("home", { group: "other" });
    await fixture.find(first);
    expect(state.counts.opens).toBe(0);
  });
});
