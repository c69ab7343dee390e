import { randomBytes } from "node:crypto";
import fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import { newUser, type User } from "../../../gateway/users/user.ts";
import {
  CHANGES_MAX,
  decodeJournal,
  encodeJournal,
  withChange,
} from "../../../gateway/users/user-journal.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { ACL, KEY, MapWorld } from "../../cluster/coordination/map-world.ts";

let world: MapWorld;
let store: UserStore;
const open = (): UserStore =>
  new UserStore({ client: world.tree(), seal: new UserSeal(KEY), randomBytes });
beforeEach(async () => {
  world = await MapWorld.start();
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
const create = (user: User): Promise<User> => world.until(store.create(user));
const listed = (): Promise<User[]> =>
  world.until(
    store.list((error) => {
      throw error;
    }),
  );
const revision = (): number =>
  decodeJournal(world.server.nodes.get("/kelp/user")?.data ?? new Uint8Array(0)).revision;

describe("a store of users", () => {
  test("has what was made and changed, by name and id, until it is removed", async () => {
    await create(bob);
    await create(alice);
    expect(await listed()).toEqual([alice, bob]);
    const suspended = { ...alice, isSuspended: true };
    const suspend = (user: User): User => ({ ...user, isSuspended: true });
    expect(await world.until(store.update("0123", suspend))).toEqual(suspended);
    expect(await world.until(store.get("alice"))).toEqual(suspended);
    await world.until(store.remove("alice"));
    await expect(world.until(store.get("0123"))).rejects.toThrow("there is no user 0123");
    expect(await listed()).toEqual([bob]);
    // The name, e-mail address and access key are free again.
    await create({ ...alice, id: "4567" });
  });

  test("refuses the id of a removed user unless reuse is confirmed", async () => {
    await create(alice);
    for (const successor of [alice, { ...bob, id: alice.id }]) {
      await world.until(store.remove(alice.id));
      await expect(create(successor)).rejects.toMatchObject({ code: "ID_RETIRED" });
      expect(await listed()).toEqual([]);
      await world.until(store.create(successor, { reuseId: true }));
      expect(await listed()).toEqual([successor]);
    }
  });

  test("closes all that it writes to strangers", async () => {
    await create(alice);
    const below = [...world.server.nodes].filter(([path]) => path.startsWith("/kelp/user/"));
    expect(below).toHaveLength(6);
    for (const [, { acl }] of below) expect(acl).toEqual(ACL);
  });

  test.each([
    [{ name: "alice" }, "there is a user alice already"],
    [{ name: "0123" }, "the name 0123 belongs to the user alice"],
    [{ name: "carol", id: "alice" }, "there is a user alice already"],
    [{ name: "carol", email: "A@X" }, "the e-mail address a@x belongs to the user alice"],
    [{ name: "carol", keys: [key("AK")] }, "the access key AK belongs to the user alice"],
  ])("refuses %j to another, and says whose it is", async (given, message) => {
    await create(alice);
    const { zxid } = world.server;
    const refused = create(newUser({ createdMs: 1, ...given }));
    await expect(refused).rejects.toMatchObject({ code: "TAKEN", message });
    expect(world.server.zxid).toBe(zxid);
  });

  test("refuses what is no legal user, and writes nothing", async () => {
    await expect(create({ ...bob, email: "bob" })).rejects.toMatchObject({ code: "INVALID" });
    expect(revision()).toBe(0);
  });
});

describe("a change", () => {
  test("is made once, whatever is lost on the way, and none takes another back", async () => {
    const losses = fc.array(fc.constantFrom("no", "request", "reply"), { maxLength: 30 });
    const run = async (lost: readonly string[]): Promise<void> => {
      world = await MapWorld.start();
      store = open();
      await create(bob);
      let count = 0;
      world.server.losesRequest = ({ op }) => op === "multi" && lost[count++] === "request";
      world.server.losesReply = ({ op }) => op === "multi" && lost[count - 1] === "reply";
      const names = ["K1", "K2", "K3", "K4"];
      // A key that is there cannot be added again, so a change that is made twice fails.
      const changes = names.map((name) => open().update("bob", withKey(name)));
      await world.until(Promise.all(changes));
      const { keys } = await world.until(store.get("bob"));
      expect(keys.map(({ accessKey }) => accessKey).toSorted()).toEqual(names);
      expect(revision()).toBe(1 + names.length);
    };
    await fc.assert(fc.asyncProperty(losses, run), { numRuns: 15 });
  });

  test("that does not arrive in time does not arrive any more", async () => {
    await create(bob);
    const late = world.server.nodes.get("/kelp/user")?.version;
    let count = 0;
    world.server.losesRequest = ({ op }) => op === "multi" && count++ === 0;
    await world.until(store.update("bob", withKey("K1")));
    // One for the change, one so that the lost request would have found another version than it expects.
    expect(world.server.nodes.get("/kelp/user")?.version).toBe((late ?? 0) + 2);
    expect(revision()).toBe(2);
  });

  test("whose answer is lost for good is said to be uncertain", async () => {
    const client = world.tree({ renews: false });
    const lonely = new UserStore({ client, seal: new UserSeal(KEY), randomBytes });
    world.server.losesReply = ({ op }) => {
      if (op === "multi") world.gateOf(client).close();
      return op === "multi";
    };
    const made = world.until(lonely.create(bob));
    await expect(made).rejects.toMatchObject({
      code: "CONNECTION_LOST",
      message: expect.stringContaining("not known"),
    });
    expect(revision()).toBe(1);
  });

  test("that so many others followed that the journal has forgotten it is uncertain, too", async () => {
    world.server.losesReply = ({ op }) => {
      if (op !== "multi") return false;
      let journal = decodeJournal(world.server.nodes.get("/kelp/user")?.data ?? new Uint8Array(0));
      for (let token = 0; token < CHANGES_MAX; token++) {
        journal = withChange(journal, { name: "x", token });
      }
      world.server.change("/kelp/user", encodeJournal(journal));
      return true;
    };
    await expect(create(bob)).rejects.toMatchObject({ code: "CONNECTION_LOST" });
  });
});
