import { randomBytes } from "node:crypto";
import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { newUser, type User } from "../../../gateway/users/user.ts";
import { UserDirectory, UserIndex } from "../../../gateway/users/user-directory.ts";
import { MAX_JOURNAL_LENGTH } from "../../../gateway/users/user-journal.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { KEYRING, MapFixture } from "../../cluster/coordination/map-fixture.ts";
import { withCode } from "../s3/protocol/fixture.ts";

const MAX_STALE_MS = 60_000;
const seal = new UserSeal(KEYRING);

let fixture: MapFixture;
let store: UserStore;
let client: ZooKeeperClient;
let directory: UserDirectory;
let failures: unknown[];
beforeEach(async () => {
  fixture = await MapFixture.start();
  store = new UserStore({ client: fixture.connect(), seal, randomBytes });
  await fixture.until(store.create(user("alice")));
  await fixture.until(store.create(user("bob")));
  client = fixture.connect();
  failures = [];
  const onFailure = (error: unknown): number => failures.push(error);
  directory = new UserDirectory({
    client,
    seal,
    log: fixture.log,
    maxStaleMs: MAX_STALE_MS,
    onFailure,
  });
});

function user(name: string): User {
  const keys = [{ accessKey: `${name}-key`, secretKey: new Secret("secretsecret"), createdMs: 1 }];
  return newUser({ name, id: `id-${name}`, createdMs: 1, email: `${name}@x`, keys });
}
const holder = (name: string): string | undefined =>
  directory.byAccessKey(`${name}-key`)?.user.name;

describe("UserDirectory", () => {
  test("rejects keys until it has loaded, and then finds every user", async () => {
    expect(() => holder("alice")).toThrow(expect.objectContaining({ code: "USER_CACHE_STALE" }));
    await fixture.until(directory.loaded());
    expect(holder("alice")).toBe("alice");
    expect(holder("carol")).toBeUndefined();
    expect(directory.byId("id-bob")?.name).toBe("bob");
    expect(directory.byEmail("BOB@x")?.name).toBe("bob");
    expect(directory.staleSinceMs).toBeUndefined();
  });

  test("drops a revoked key promptly, and reads only the changed users", async () => {
    await fixture.until(directory.loaded());
    fixture.server.log.length = 0;
    await fixture.until(store.update("alice", (alice) => ({ ...alice, isSuspended: true })));
    const revokedAtMs = fixture.clock.nowMs();
    await fixture.untilTrue(() => holder("alice") === undefined);
    expect(fixture.clock.nowMs() - revokedAtMs).toBeLessThan(50);
    await fixture.advanceClock(1_000);
    expect(fixture.server.log.filter((line) => line === "getData /kelp/user/bob")).toEqual([]);
    await fixture.until(store.remove("bob"));
    await fixture.untilTrue(() => holder("bob") === undefined);
    expect(directory.byId("id-bob")).toBeUndefined();
  });

  test("uses its cache for a limited time after disconnecting", async () => {
    await fixture.until(directory.loaded());
    const disconnectedAtMs = fixture.clock.nowMs();
    fixture.networkOf(client).close();
    await fixture.until(store.remove("alice"));
    await fixture.advanceClock(MAX_STALE_MS - 1_000);
    expect(directory.staleSinceMs).toBeCloseTo(disconnectedAtMs, -3);
    expect(holder("alice")).toBe("alice");
    await fixture.advanceClock(2_000);
    expect(() => holder("bob")).toThrow(withCode("USER_CACHE_STALE"));
    fixture.networkOf(client).open();
    await fixture.untilTrue(() => directory.staleSinceMs === undefined);
    expect([holder("alice"), holder("bob")]).toEqual([undefined, "bob"]);
    expect(failures).toEqual([]);
  });

  test("reloads all users if it has missed more changes than the journal holds", async () => {
    await fixture.until(directory.loaded());
    fixture.networkOf(client).close();
    await fixture.until(store.remove("alice"));
    for (let count = 0; count < MAX_JOURNAL_LENGTH; count++) {
      await fixture.until(store.update("bob", (bob) => ({ ...bob, bucketsMax: count })));
    }
    fixture.networkOf(client).open();
    await fixture.untilTrue(() => directory.staleSinceMs === undefined);
    expect([holder("alice"), holder("bob")]).toEqual([undefined, "bob"]);
  });

  test("skips and logs an unreadable user", async () => {
    await fixture.until(directory.loaded());
    fixture.server.change("/kelp/user/alice", utf8("x"));
    await fixture.until(store.update("bob", (bob) => ({ ...bob, role: "admin" })));
    const other = new UserDirectory({ client, seal, log: fixture.log, onFailure: () => {} });
    await fixture.until(other.loaded());
    expect(other.byAccessKey("bob-key")?.user.role).toBe("admin");
    expect(other.byAccessKey("alice-key")).toBeUndefined();
    expect(fixture.logLines).toEqual([expect.stringMatching(/^error: .*user alice\b/)]);
  });

  test("becomes stale after it is stopped", async () => {
    await fixture.until(directory.loaded());
    await fixture.until(directory.stop());
    await fixture.advanceClock(MAX_STALE_MS + 1);
    expect(() => holder("bob")).toThrow();
  });
});

const NAMES = ["a", "b", "c"];
const KEYS = ["K1", "K2", "K3"];

/** A random set of users in which each key and the email address have at most one owner. */
const userSet = fc.record({
  present: fc.subarray(NAMES),
  suspended: fc.subarray(NAMES),
  keys: fc.tuple(...KEYS.map(() => fc.constantFrom(...NAMES))),
  email: fc.constantFrom(...NAMES),
});
type UserSet = typeof userSet extends fc.Arbitrary<infer T> ? T : never;

function usersOf({ present, suspended, keys, email }: UserSet): User[] {
  return present.map((name) =>
    newUser({
      name,
      id: `id-${name}`,
      createdMs: 1,
      isSuspended: suspended.includes(name),
      email: email === name ? "One@x" : "",
      keys: KEYS.filter((_, at) => keys[at] === name).map((accessKey) => ({
        accessKey,
        secretKey: new Secret(accessKey + name),
        createdMs: 1,
      })),
    }),
  );
}

test("UserIndex stays correct when keys and email addresses move between users", async () => {
  await fc.assert(
    fc.property(fc.array(userSet, { minLength: 1, maxLength: 5 }), (userSets) => {
      const index = new UserIndex();
      for (const each of userSets) {
        const users = usersOf(each);
        index.update(new Map(NAMES.map((name) => [name, users.find((one) => one.name === name)])));
        expect(index.size).toBe(users.length);
        expect(index.byEmail("oNE@x")).toBe(users.find(({ email }) => email !== ""));
        for (const name of NAMES) {
          expect(index.byId(`id-${name}`)).toBe(users.find((one) => one.name === name));
        }
        for (const key of KEYS) {
          const holder = users.find(
            ({ keys, isSuspended }) =>
              !isSuspended && keys.some(({ accessKey }) => accessKey === key),
          );
          const found = index.byAccessKey(key);
          expect(found?.user).toBe(holder);
          expect(found?.secretKey.reveal()).toBe(holder && key + holder.name);
        }
      }
    }),
  );
});
