import { randomBytes } from "node:crypto";
import { beforeEach, describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { newUser, type User } from "../../../gateway/users/user.ts";
import { UserDirectory } from "../../../gateway/users/user-directory.ts";
import { CHANGES_MAX } from "../../../gateway/users/user-journal.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { KEY, MapWorld } from "../../cluster/coordination/map-world.ts";

const TRUST_MS = 60_000;
const seal = new UserSeal(KEY);

let world: MapWorld;
let store: UserStore;
let client: ZooKeeperClient;
let directory: UserDirectory;
let failures: unknown[];
beforeEach(async () => {
  world = await MapWorld.start();
  store = new UserStore({ client: world.tree(), seal, randomBytes });
  await world.until(store.create(user("alice")));
  await world.until(store.create(user("bob")));
  client = world.tree();
  failures = [];
  const onFailure = (error: unknown): number => failures.push(error);
  directory = new UserDirectory({ client, seal, log: world.log, trustMs: TRUST_MS, onFailure });
});

function user(name: string): User {
  const keys = [{ accessKey: `${name}-key`, secretKey: new Secret("secretsecret"), createdMs: 1 }];
  return newUser({ name, id: `id-${name}`, createdMs: 1, email: `${name}@x`, keys });
}
const holder = (name: string): string | undefined =>
  directory.byAccessKey(`${name}-key`)?.user.name;

describe("a directory of users", () => {
  test("lets nobody in before it has all, and then finds each", async () => {
    expect(() => holder("alice")).toThrow("cannot be found out now");
    await world.until(directory.loaded());
    expect(holder("alice")).toBe("alice");
    expect(holder("carol")).toBeUndefined();
    expect(directory.byId("id-bob")?.name).toBe("bob");
    expect(directory.byEmail("BOB@x")?.name).toBe("bob");
    expect(directory.unsureSinceMs).toBeUndefined();
  });

  test("forgets a revoked key at once, and reads only who changed", async () => {
    await world.until(directory.loaded());
    world.server.log.length = 0;
    await world.until(store.update("alice", (alice) => ({ ...alice, isSuspended: true })));
    const revokedMs = world.clock.nowMs();
    await world.untilTrue(() => holder("alice") === undefined);
    expect(world.clock.nowMs() - revokedMs).toBeLessThan(50);
    await world.pass(1_000);
    expect(world.server.log.filter((line) => line === "getData /kelp/user/bob")).toEqual([]);
    await world.until(store.remove("bob"));
    await world.untilTrue(() => holder("bob") === undefined);
    expect(directory.byId("id-bob")).toBeUndefined();
  });

  test("without its session trusts what it knows for a while, and then nobody", async () => {
    await world.until(directory.loaded());
    const lostMs = world.clock.nowMs();
    world.gateOf(client).close();
    await world.until(store.remove("alice"));
    await world.pass(TRUST_MS - 1_000);
    expect(directory.unsureSinceMs).toBeCloseTo(lostMs, -3);
    expect(holder("alice")).toBe("alice");
    await world.pass(2_000);
    expect(() => holder("bob")).toThrow(expect.objectContaining({ code: "ServiceUnavailable" }));
    world.gateOf(client).open();
    await world.untilTrue(() => directory.unsureSinceMs === undefined);
    expect([holder("alice"), holder("bob")]).toEqual([undefined, "bob"]);
    expect(failures).toEqual([]);
  });

  test("reads all anew if it has missed more than the journal remembers", async () => {
    await world.until(directory.loaded());
    world.gateOf(client).close();
    await world.until(store.remove("alice"));
    for (let count = 0; count < CHANGES_MAX; count++) {
      await world.until(store.update("bob", (bob) => ({ ...bob, bucketsMax: count })));
    }
    world.gateOf(client).open();
    await world.untilTrue(() => directory.unsureSinceMs === undefined);
    expect([holder("alice"), holder("bob")]).toEqual([undefined, "bob"]);
  });

  test("leaves out who is unreadable, and says so", async () => {
    await world.until(directory.loaded());
    world.server.change("/kelp/user/alice", utf8("x"));
    await world.until(store.update("bob", (bob) => ({ ...bob, isAdmin: true })));
    const other = new UserDirectory({ client, seal, log: world.log, onFailure: () => {} });
    await world.until(other.loaded());
    expect(other.byAccessKey("bob-key")?.user.isAdmin).toBe(true);
    expect(other.byAccessKey("alice-key")).toBeUndefined();
    expect(world.logged).toEqual([
      expect.stringMatching(/^error: the record of the user alice is unreadable: /),
    ]);
  });

  test("that is stopped does not count as sure any more", async () => {
    await world.until(directory.loaded());
    await world.until(directory.stop());
    await world.pass(TRUST_MS + 1);
    expect(() => holder("bob")).toThrow();
  });
});
