import { randomBytes } from "node:crypto";
import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { NONCE_SIZE } from "../../../cluster/auth/gcm.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { newUser, type User } from "../../../gateway/users/user.ts";
import {
  changedSince,
  decodeJournal,
  encodeJournal,
  MAX_JOURNAL_LENGTH,
  readUserNames,
  readUsers,
  type UserJournal,
  withChange,
} from "../../../gateway/users/user-journal.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { KEYRING, MapFixture } from "../../cluster/coordination/map-fixture.ts";

let fixture: MapFixture;
let store: UserStore;
const open = (): UserStore =>
  new UserStore({ client: fixture.connect(), seal: new UserSeal(KEYRING), randomBytes });
beforeEach(async () => {
  fixture = await MapFixture.start();
  store = open();
});

const key = (accessKey: string): User["keys"][number] => ({
  accessKey,
  secretKey: new Secret("secretsecret"),
  createdMs: 1,
});
const withKey = (accessKey: string) => (user: User) => ({
  ...user,
  keys: [...user.keys, key(accessKey)],
});
const alice = newUser({ name: "alice", createdMs: 1, id: "0123", email: "a@x", keys: [key("AK")] });
const bob = newUser({ name: "bob", createdMs: 1 });
const create = (user: User): Promise<User> => fixture.until(store.create(user));
const listUsers = () => fixture.until(store.list((error) => expect.unreachable(error.message)));
const revision = (): number =>
  decodeJournal(fixture.server.nodes.get("/kelp/user")?.data ?? new Uint8Array(0)).revision;

describe("UserStore", () => {
  test("creates, updates, finds and removes users by name or ID", async () => {
    await create(bob);
    await create(alice);
    expect(await listUsers()).toEqual([alice, bob]);
    const suspended = { ...alice, isSuspended: true };
    const suspend = (user: User): User => ({ ...user, isSuspended: true });
    expect(await fixture.until(store.update("0123", suspend))).toEqual(suspended);
    expect(await fixture.until(store.get("alice"))).toEqual(suspended);
    await fixture.until(store.remove("alice"));
    await expect(fixture.until(store.get("0123"))).rejects.toThrow("user 0123 not found");
    expect(await listUsers()).toEqual([bob]);
    // The name, email address and access key are free again.
    await create({ ...alice, id: "4567" });
  });

  test("rejects the ID of a removed user unless reuse is confirmed", async () => {
    await create(alice);
    for (const successor of [alice, { ...bob, id: alice.id }]) {
      await fixture.until(store.remove(alice.id));
      await expect(create(successor)).rejects.toMatchObject({ code: "ID_RETIRED" });
      expect(await listUsers()).toEqual([]);
      await fixture.until(store.create(successor, { reuseId: true }));
      expect(await listUsers()).toEqual([successor]);
    }
  });

  test("restricts the ACL of every znode that it writes", async () => {
    await create(alice);
    const userNodes = [...fixture.server.nodes].filter(([path]) => path.startsWith("/kelp/user/"));
    expect(userNodes).toHaveLength(6);
    for (const [, { acl }] of userNodes) {
      expect(acl.map(({ id, perms }) => `${id.id.split(":")[0]} ${perms}`)).toEqual([
        "kelp 31",
        "kelp-gateway 1",
      ]);
    }
  });

  test.each([
    [{ name: "alice" }, /^user alice\b/],
    [{ name: "0123" }, /0123 .*user alice$/],
    [{ name: "carol", id: "alice" }, /^user alice\b/],
    [{ name: "carol", email: "A@X" }, /a@x .*user alice$/],
    [{ name: "carol", keys: [key("AK")] }, /AK .*user alice$/],
  ])("rejects %j as taken and names the holder", async (fields, message) => {
    await create(alice);
    const { zxid } = fixture.server;
    const rejected = create(newUser({ createdMs: 1, ...fields }));
    await expect(rejected).rejects.toMatchObject({
      code: "EXISTS",
      message: expect.stringMatching(message),
    });
    expect(fixture.server.zxid).toBe(zxid);
  });

  test("rejects an invalid user without writing anything", async () => {
    await expect(create({ ...bob, email: "bob" })).rejects.toMatchObject({ code: "INVALID" });
    expect(revision()).toBe(0);
  });
});

describe("lost requests and responses", () => {
  test("each concurrent change applies exactly once", async () => {
    const losses = fc.array(fc.constantFrom("no", "request", "reply"), { maxLength: 30 });
    const run = async (lost: readonly string[]): Promise<void> => {
      fixture = await MapFixture.start();
      store = open();
      await create(bob);
      let count = 0;
      fixture.server.losesRequest = ({ op }) => op === "multi" && lost[count++] === "request";
      fixture.server.losesReply = ({ op }) => op === "multi" && lost[count - 1] === "reply";
      const names = ["K1", "K2", "K3", "K4"];
      // Adding a duplicate key is invalid, so a change that applied twice would fail.
      const changes = names.map((name) => open().update("bob", withKey(name)));
      await fixture.until(Promise.all(changes));
      const { keys } = await fixture.until(store.get("bob"));
      expect(keys.map(({ accessKey }) => accessKey).toSorted()).toEqual(names);
      expect(revision()).toBe(1 + names.length);
    };
    await fc.assert(fc.property(losses, run), { numRuns: 15 });
  });

  test("a delayed request is fenced off before the retry", async () => {
    await create(bob);
    const versionBefore = fixture.server.nodes.get("/kelp/user")?.version;
    let count = 0;
    fixture.server.losesRequest = ({ op }) => op === "multi" && count++ === 0;
    await fixture.until(store.update("bob", withKey("K1")));
    // The znode version increases once for the fencing write and once for the change.
    expect(fixture.server.nodes.get("/kelp/user")?.version).toBe((versionBefore ?? 0) + 2);
    expect(revision()).toBe(2);
  });

  test("reports an unknown outcome if the session ends", async () => {
    const client = fixture.connect({ renews: false });
    const disconnected = new UserStore({ client, seal: new UserSeal(KEYRING), randomBytes });
    fixture.server.losesReply = ({ op }) => {
      if (op === "multi") fixture.networkOf(client).close();
      return op === "multi";
    };
    const creating = fixture.until(disconnected.create(bob));
    await expect(creating).rejects.toMatchObject({
      code: "CONNECTION_LOST",
      message: expect.stringContaining("may or may not have been applied"),
    });
    expect(revision()).toBe(1);
  });

  test("reports an unknown outcome if the journal no longer holds the change", async () => {
    fixture.server.losesReply = ({ op }) => {
      if (op !== "multi") return false;
      let journal = decodeJournal(
        fixture.server.nodes.get("/kelp/user")?.data ?? new Uint8Array(0),
      );
      for (let token = 0; token < MAX_JOURNAL_LENGTH; token++) {
        journal = withChange(journal, { name: "x", token });
      }
      fixture.server.change("/kelp/user", encodeJournal(journal));
      return true;
    };
    await expect(create(bob)).rejects.toMatchObject({ code: "CONNECTION_LOST" });
  });
});

test("returns the users changed since any revision that the journal holds", async () => {
  const names = fc.array(fc.constantFrom("a", "b", "c"), { maxLength: MAX_JOURNAL_LENGTH + 20 });
  await fc.assert(
    fc.property(names, fc.nat({ max: MAX_JOURNAL_LENGTH + 30 }), (changes, baseRevision) => {
      let journal: UserJournal = decodeJournal(new Uint8Array(0));
      for (const [token, name] of changes.entries()) {
        journal = decodeJournal(encodeJournal(withChange(journal, { name, token })));
      }
      const isCovered =
        baseRevision <= changes.length && changes.length - baseRevision <= MAX_JOURNAL_LENGTH;
      const expected = isCovered ? [...new Set(changes.slice(baseRevision))] : undefined;
      expect(changedSince(journal, baseRevision)).toEqual(expected);
    }),
  );
});

test("a missing or unreadable user does not prevent reading the others", async () => {
  const source = { client: fixture.connect(), seal: new UserSeal(KEYRING) };
  const alice = newUser({ name: "alice", createdMs: 1 });
  const path = "/kelp/user/alice";
  fixture.server.change(path, source.seal.seal(alice, { path, nonce: new Uint8Array(NONCE_SIZE) }));
  fixture.server.change("/kelp/user/bob", utf8("x"));
  expect(await fixture.until(readUserNames(source))).toEqual(["alice", "bob"]);
  const codes: string[] = [];
  const read = readUsers(source, ["alice", "bob", "carol"], ({ code }) => codes.push(code));
  expect([...(await fixture.until(read))]).toEqual([
    ["alice", alice],
    ["bob", undefined],
    ["carol", undefined],
  ]);
  expect(codes).toEqual(["IO"]);
});
