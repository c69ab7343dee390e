/** Tests the client against real Apache ZooKeeper servers. */

import { describe, expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../../cluster/base/bytes.ts";
import { tcpNetwork } from "../../../../cluster/net/tcp.ts";
import type { WatchEvent, ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import type { StatusListener } from "../../../../cluster/zookeeper/client/status-feed.ts";
import {
  type Acl,
  CREATOR_ALL_ACL,
  digestId,
  OPEN_ACL,
  PERMS,
} from "../../../../cluster/zookeeper/protocol/acl.ts";
import { isZooKeeperError } from "../../../../cluster/zookeeper/protocol/errors.ts";
import { APACHE_TOOL } from "../../../harness/cluster/server-kind.ts";
import { GatedNetwork } from "../../../harness/gated-network.ts";
import { interopTool } from "../../../harness/interop.ts";
import { useApacheEnsemble } from "../interop-fixture.ts";

interopTool(APACHE_TOOL)("with Apache ZooKeeper", () => {
  const { ensemble, newClient } = useApacheEnsemble(3);

  /** Resolves when the client next enters the `target` status. */
  function nextStatus(client: ZooKeeperClient, target: string): Promise<string> {
    return new Promise((resolve) => {
      const listen: StatusListener = ({ status, reason }) => {
        if (status !== target) return;
        stop();
        resolve(reason);
      };
      const stop = client.onStatus(listen);
    });
  }

  describe("operations", () => {
    test("create, read, update and delete nodes, returning the right stat", async () => {
      const client = newClient();
      const { path, stat } = await client.create("/ops", utf8("one"));
      expect(path).toBe("/ops");
      expect(stat).toMatchObject({ version: 0, dataLength: 3, ephemeralOwner: 0n, numChildren: 0 });
      expect(stat.czxid).toBe(stat.mzxid);
      const changed = await client.setData("/ops", utf8("two"), 0);
      expect(changed).toMatchObject({ version: 1, czxid: stat.czxid });
      expect(changed.mzxid).toBeGreaterThan(stat.mzxid);
      const read = await client.getData("/ops");
      expect(decodeUtf8(read.data)).toBe("two");
      expect(read.stat).toEqual(changed);
      expect(await client.exists("/ops")).toEqual(changed);
      expect(await client.exists("/none")).toBeUndefined();
      await client.create("/ops/a");
      await client.create("/ops/b");
      const { children } = await client.getChildren("/ops");
      expect(children.toSorted()).toEqual(["a", "b"]);
      expect(await client.countDescendants("/ops")).toBe(2);
      await client.sync("/ops");
      await client.delete("/ops/a", 0);
      expect((await client.getChildren("/ops")).children).toEqual(["b"]);
    });

    test("fail with ZooKeeper's error codes", async () => {
      const client = newClient();
      await client.create("/codes");
      await client.create("/codes/eph", utf8(""), { mode: "EPHEMERAL" });
      const noAcl: readonly Acl[] = [];
      const cases: [string, () => Promise<unknown>][] = [
        ["NODEEXISTS", () => client.create("/codes")],
        ["NONODE", () => client.create("/codes/x/y")],
        ["NOCHILDRENFOREPHEMERALS", () => client.create("/codes/eph/x")],
        ["BADVERSION", () => client.setData("/codes", utf8(""), 7)],
        ["BADVERSION", () => client.delete("/codes", 7)],
        ["NOTEMPTY", () => client.delete("/codes")],
        ["NONODE", () => client.getData("/codes/x")],
        ["INVALIDACL", () => client.create("/codes/x", utf8(""), { acl: noAcl })],
        ["NOWATCHER", () => client.removeWatches("/codes", "any")],
        ["RECONFIGDISABLED", () => client.reconfigure({ newMembers: "", curConfigId: -1 })],
      ];
      for (const [code, act] of cases) await expect(act()).rejects.toMatchObject({ code });
      expect(client.status).toBe("connected");
    });

    test("create all kinds of nodes", async () => {
      const client = newClient();
      await client.create("/kinds");
      const first = await client.create("/kinds/n-", utf8(""), { mode: "PERSISTENT_SEQUENTIAL" });
      const second = await client.create("/kinds/n-", utf8(""), { mode: "EPHEMERAL_SEQUENTIAL" });
      expect([first.path, second.path]).toEqual(["/kinds/n-0000000000", "/kinds/n-0000000001"]);
      expect(second.stat.ephemeralOwner).toBe(client.sessionId);
      expect(await client.getEphemerals("/kinds")).toEqual([second.path]);
      await client.create("/kinds/c", utf8(""), { mode: "CONTAINER" });
      const mode = "PERSISTENT_WITH_TTL";
      const ttlNode = await client.create("/kinds/t", utf8(""), { mode, ttlMs: 100_000 });
      expect(ttlNode.stat.ephemeralOwner).toBe(0n);
    });

    test("in a multi are atomic", async () => {
      const client = newClient();
      const results = await client
        .transaction()
        .create("/multi")
        .create("/multi/s-", utf8(""), { mode: "PERSISTENT_SEQUENTIAL" })
        .create("/multi/c", utf8(""), { mode: "CONTAINER" })
        .setData("/multi", utf8("x"), 0)
        .check("/multi", 1)
        .delete("/multi/c")
        .commit();
      expect(results.map((result) => ("path" in result ? result.path : result.type))).toEqual([
        "/multi",
        "/multi/s-0000000000",
        "/multi/c",
        "setData",
        "check",
        "delete",
      ]);
      const failing = client.transaction().create("/multi/a").check("/multi", 9).delete("/multi");
      await expect(failing.commit()).rejects.toMatchObject({
        code: "BADVERSION",
        path: "/multi",
        failed: { index: 1, results: [{ err: 0 }, { err: -103 }, { err: -2 }] },
      });
      const reads = await client.multiRead([
        { type: "getData", path: "/multi" },
        { type: "getChildren", path: "/multi" },
        { type: "getData", path: "/multi/a" },
      ]);
      expect(reads).toMatchObject([
        { type: "getData", data: utf8("x") },
        { type: "getChildren", children: ["s-0000000000"] },
        { type: "error", err: -101 },
      ]);
    });

    test("respect the ACLs of authenticated clients", async () => {
      const owner = newClient();
      const other = newClient();
      await owner.addAuth("digest", "ann:secret");
      expect(await owner.whoAmI()).toContainEqual({ authScheme: "digest", user: "ann" });
      await owner.create("/private", utf8("x"), { acl: CREATOR_ALL_ACL });
      await other.sync("/private");
      await expect(other.getData("/private")).rejects.toMatchObject({ code: "NOAUTH" });
      const { acl, stat } = await owner.getAcl("/private");
      const id = { scheme: "digest", id: digestId("ann:secret") };
      expect(acl).toEqual([{ perms: PERMS.ALL, id }]);
      await owner.setAcl("/private", OPEN_ACL, stat.aversion);
      await other.sync("/private");
      expect(decodeUtf8((await other.getData("/private")).data)).toBe("x");
    });

    test("work under a chroot", async () => {
      await newClient().create("/below");
      const client = newClient({ servers: `${ensemble().connectString}/below` });
      await client.create("/a", utf8(""), { mode: "EPHEMERAL" });
      expect((await client.getChildren("/")).children).toEqual(["a"]);
      expect(await client.getEphemerals("/")).toEqual(["/a"]);
    });

    test("complete in order when 1,000 are pipelined", async () => {
      const client = newClient();
      await client.create("/many");
      const completed: number[] = [];
      const creates = Array.from({ length: 1000 }, async (_, index) => {
        const { path } = await client.create("/many/n", utf8("x"), {
          mode: "EPHEMERAL_SEQUENTIAL",
        });
        completed.push(index);
        expect(Number(path.slice(-10))).toBe(index);
      });
      await Promise.all(creates);
      expect(completed).toEqual(Array.from({ length: 1000 }, (_, index) => index));
      expect((await client.getChildren("/many")).children).toHaveLength(1000);
    });
  });

  test("each kind of watch fires on the right events", async () => {
    const client = newClient();
    const events: string[] = [];
    const watchNamed = (name: string) => (event: WatchEvent) =>
      events.push(`${name} ${event.type} ${event.path}`);
    await client.create("/w");
    await client.exists("/w/new", { watch: watchNamed("exist") });
    await client.getChildren("/w", { watch: watchNamed("child") });
    await client.getData("/w", { watch: watchNamed("data") });
    await client.create("/w/new");
    await client.setData("/w", utf8("1"));
    await client.setData("/w", utf8("2"));
    expect(events).toEqual([
      "exist nodeCreated /w/new",
      "child nodeChildrenChanged /w",
      "data nodeDataChanged /w",
    ]);
    events.length = 0;
    await client.addWatch("/w/new", "persistent", watchNamed("persistent"));
    await client.addWatch("/w", "persistentRecursive", watchNamed("recursive"));
    expect(await client.checkWatches("/w/new", "any")).toBe(true);
    await client.setData("/w/new", utf8("1"));
    await client.create("/w/new/deep");
    await client.delete("/w/new/deep");
    expect(events).toEqual([
      "persistent nodeDataChanged /w/new",
      "recursive nodeDataChanged /w/new",
      "recursive nodeCreated /w/new/deep",
      "persistent nodeChildrenChanged /w/new",
      "recursive nodeDeleted /w/new/deep",
      "persistent nodeChildrenChanged /w/new",
    ]);
    events.length = 0;
    await client.removeWatches("/w/new", "any");
    await client.removeWatches("/w", "any");
    expect(await client.checkWatches("/w", "any")).toBe(false);
    await client.setData("/w/new", utf8("2"));
    expect(events).toEqual([
      "persistent persistentWatchRemoved /w/new",
      "recursive persistentWatchRemoved /w",
    ]);
  });

  test("session expiry is reported, and the session is renewed if configured", async () => {
    const observer = newClient();
    const gatedNetwork = new GatedNetwork(tcpNetwork);
    const shortSession = { network: gatedNetwork, sessionTimeoutMs: 2000 };
    const expiringClient = newClient(shortSession);
    const renewingClient = newClient({ ...shortSession, renews: true });
    await expiringClient.create("/ends", utf8(""), { mode: "EPHEMERAL" });
    await renewingClient.create("/renews", utf8(""), { mode: "EPHEMERAL" });
    const oldSessionId = renewingClient.sessionId;
    await observer.sync("/");
    const deletions = ["/ends", "/renews"].map(
      (path) => new Promise((resolve) => observer.exists(path, { watch: resolve })),
    );
    await observer.sync("/");
    const expired = [nextStatus(expiringClient, "expired"), nextStatus(renewingClient, "expired")];
    gatedNetwork.close();
    await Promise.all(deletions);
    gatedNetwork.open();
    await Promise.all(expired);
    await expect(expiringClient.exists("/")).rejects.toMatchObject({ code: "SESSIONEXPIRED" });
    await renewingClient.create("/renews", utf8(""), { mode: "EPHEMERAL" });
    expect(renewingClient.sessionId).not.toBe(oldSessionId);
  });

  test("a session survives its server, and watches fire for missed changes", async () => {
    const gatedNetwork = new GatedNetwork(tcpNetwork);
    const client = newClient({ network: gatedNetwork });
    const connected = nextStatus(client, "connected");
    const firstServer = await connected;
    const others = ensemble()
      .members.map(({ address }) => address)
      .filter((address) => address !== firstServer)
      .join(",");
    const other = newClient({ servers: others });
    await other.create("/changed", utf8("1"));
    await other.create("/same", utf8("1"));
    await client.sync("/");
    const { sessionId } = client;
    await client.create("/mine", utf8(""), { mode: "EPHEMERAL" });
    const events: string[] = [];
    const watch = ({ type, path }: WatchEvent) => events.push(`${type} ${path}`);
    await Promise.all([
      ...["/changed", "/same"].map((path) => client.getData(path, { watch })),
      client.exists("/new", { watch }),
      client.addWatch("/same", "persistent", watch),
    ]);
    const lost = nextStatus(client, "disconnected");
    await ensemble()
      .members.find(({ address }) => address === firstServer)
      ?.kill();
    await lost;
    gatedNetwork.close();
    // The remaining servers may have to elect a leader first.
    await other.connected();
    for (;;) {
      try {
        await other.setData("/changed", utf8("2"), 0);
        break;
      } catch (error) {
        if (isZooKeeperError(error, "BADVERSION")) break; // An earlier attempt succeeded.
        expect(error).toMatchObject({ code: "CONNECTION_LOST" });
      }
    }
    await other.create("/new");
    const reconnected = nextStatus(client, "connected");
    gatedNetwork.open();
    expect(await reconnected).not.toBe(firstServer);
    expect(client.sessionId).toBe(sessionId);
    await client.sync("/");
    expect(events.toSorted()).toEqual(["nodeCreated /new", "nodeDataChanged /changed"]);
    expect((await client.exists("/mine"))?.ephemeralOwner).toBe(sessionId);
    await other.setData("/same", utf8("2"));
    await client.sync("/");
    // The listener has both a data watch and a persistent watch, but is called once.
    expect(events.slice(2)).toEqual(["nodeDataChanged /same"]);
  }, 40_000);
});
