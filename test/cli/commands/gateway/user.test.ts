import { randomBytes } from "node:crypto";
import { beforeEach, describe, expect, test } from "vitest";
import { toUserView } from "../../../../admin/s3/users.ts";
import { formatUser, formatUsers } from "../../../../cli/commands/gateway/user.ts";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { newUser } from "../../../../gateway/users/user.ts";
import { UserSeal } from "../../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../../gateway/users/user-store.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeEach, { withController: false });

const HEX = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

describe("kelp user", () => {
  test("create prints a generated key, and info hides the secret by default", async () => {
    const created = await cluster.out("user", "create", "alice");
    expect(created).toMatch(/^access key {2}[A-Z2-7]{20}\nsecret key {2}([a-z2-7]{40})\n$/);
    const secret = created.split(/\s+/).at(-2) ?? "";
    expect(await cluster.out("user", "info", "alice")).not.toContain(secret);
    expect(await cluster.out("user", "info", "alice", "--json")).not.toContain(secret);
    expect(await cluster.out("user", "info", "alice", "--secrets")).toContain(secret);
    expect(await cluster.out("user", "ls")).toBe("alice\n");
    expect(await cluster.out("user", "ls", "--detail")).toMatch(/^NAME .*\nalice +1 /);
  });

  // The users that Ceph's s3-tests expects.
  test.each([
    ["testid", "0555b35654ad1656d804", "h7GhxuBLTrlhVUyxSPUKUV8r/2EI4ngqJxD7iBdBYLhwluN30JaT3Q=="],
    [HEX, "NOPQRSTUVWXYZABCDEFG", "nopqrstuvwxyzabcdefghijklmnabcdefghijklm"],
    [`testx$${HEX}`, "HIJKLMNOPQRSTUVWXYZA", "opqrstuvwxyzabcdefghijklmnopqrstuvwxyzab", "testx"],
    ["RGW11111111111111111", "AAAAAAAAAAAAAAAAAAaa", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"],
  ])(
    "creates user %s with an explicit ID and key",
    async (id, accessKey, secretKey, tenant = "") => {
      const keys = ["--access-key", accessKey, "--secret-key", secretKey];
      const identity = [
        "--id",
        id,
        "--display-name",
        "testx$some one",
        "--email",
        "someone@ceph.com",
      ];
      const tenantArgs = tenant === "" ? [] : ["--tenant", tenant];
      const created = await cluster.json(
        "user",
        "create",
        "someone",
        ...identity,
        ...keys,
        ...tenantArgs,
      );
      expect(created).toMatchObject({ name: "someone", id, tenant, accessKey, secretKey });
      expect(created).toMatchObject({ displayName: "testx$some one", email: "someone@ceph.com" });
      expect(await cluster.json("user", "info", id)).toMatchObject({ name: "someone" });
    },
  );

  test("adds and removes keys", async () => {
    const { accessKey } = await cluster.json("user", "create", "alice", "--admin");
    const added = await cluster.json("user", "key", "add", "alice");
    expect(added.keys).toHaveLength(2);
    const { keys } = await cluster.json("user", "key", "rm", "alice", accessKey);
    expect(keys).toEqual([expect.objectContaining({ accessKey: added.accessKey })]);
    const again = await cluster.run("user", "key", "rm", "alice", accessKey);
    expect(again).toMatchObject({ out: "", exitCode: 3 });
    for (const value of ["alice", accessKey, added.accessKey]) expect(again.err).toContain(value);
  });

  test("changes only the given attributes", async () => {
    const before = await cluster.json("user", "create", "alice", "--admin", "--email", "a@x");
    expect(await cluster.json("user", "set", "alice", "--suspend")).toMatchObject({
      isSuspended: true,
    });
    expect(await cluster.json("user", "set", "alice", "--no-suspend")).toMatchObject({
      isSuspended: false,
    });
    await cluster.out("user", "set", "alice", "--quota", "10GiB", "--max-objects", "5");
    const limited = await cluster.json("user", "set", "alice", "--max-objects", "0");
    expect(limited.quota).toEqual({ bytesMax: 10 * 2 ** 30 });
    await cluster.out("user", "modify", "alice", "--display-name", "Alice", "--max-buckets", "3");
    await cluster.out("user", "modify", "alice", "--role", "user", "--email", "");
    const { accessKey: _, secretKey: __, ...rest } = before;
    expect(await cluster.json("user", "info", "alice")).toEqual({
      ...rest,
      ...{ quota: limited.quota, displayName: "Alice", bucketsMax: 3, role: "user", email: "" },
    });
  });

  test("sets and removes the role, groups and rate limits", async () => {
    const options = ["--role", "read-only", "--groups", "a,b", "--request-rate", "5"];
    await cluster.out("user", "create", "alice", ...options);
    const set = (...args: string[]) => cluster.json("user", "set", "alice", ...args);
    expect(await set("--bandwidth", "1KiB")).toMatchObject({
      role: "read-only",
      groups: ["a", "b"],
      rateLimit: { requestsPerSecond: 5, bytesPerSecond: 1_024 },
    });
    expect((await cluster.run("user", "set", "alice", "--groups", "a*")).exitCode).toBe(2);
    const { groups, rateLimit } = await set(
      "--groups",
      "",
      "--request-rate",
      "0",
      "--bandwidth",
      "0",
    );
    expect([groups, rateLimit]).toEqual([[], undefined]);
  });

  test("rm requires confirmation", async () => {
    await cluster.out("user", "create", "alice");
    const result = await cluster.run("user", "rm", "alice");
    expect(result).toMatchObject({ out: "", exitCode: 3 });
    expect(result.err).toContain("--yes");
    expect(await cluster.json("user", "ls")).toEqual(["alice"]);
    await cluster.out("user", "rm", "alice", "--yes");
    expect(await cluster.json("user", "ls")).toEqual([]);
  });

  test("re-creating a removed user needs --reuse-id", async () => {
    await cluster.out("user", "create", "alice");
    await cluster.out("user", "rm", "alice", "--yes");
    expect(await cluster.run("user", "create", "alice")).toMatchObject({ exitCode: 3 });
    await cluster.out("user", "create", "alice", "--reuse-id");
  });

  test("rejects invalid commands without changing anything", async () => {
    await cluster.out("user", "create", "alice", "--access-key", "AK");
    const invalidCommands: [string[], number, string | RegExp][] = [
      [["create", "alice"], 3, "user alice already exists"],
      [["create", "bob", "--access-key", "AK"], 3, /AK .* alice/],
      [["create", "b/b"], 2, "user name must be"],
      [["create", "bob", "--secret-key", "short"], 2, /secret key .*8 to 128/],
      [["info", "alcie"], 3, 'no such user "alcie" (did you mean alice?)'],
      [["key", "create", "alice", "--rgw-admin"], 2, "needs --api"],
      [["key", "create", "alice", "--api", "--access-key", "K"], 2, "cannot be used with"],
    ];
    for (const [args, exitCode, message] of invalidCommands) {
      const outcome = await cluster.run("user", ...args);
      expect(outcome).toMatchObject({ out: "", exitCode });
      expect(outcome.err).toMatch(message);
    }
    expect(await cluster.json("user", "ls")).toEqual(["alice"]);
  });
});

const key = { accessKey: "AK", secretKey: new Secret("secretsecret"), createdMs: 0 };
const alice = newUser({
  name: "alice",
  id: "0123",
  tenant: "corp",
  createdMs: 0,
  isSuspended: true,
  keys: [key],
  quota: { bytesMax: 2 ** 30 },
});

test("omits secret keys unless they are requested", () => {
  expect(formatUser(toUserView(alice)).join("")).toBe(
    `user          alice
id            corp$0123
display name  alice
e-mail        -
tenant        corp
role          user
state         suspended
quota         1.0 GiB
buckets       at most 1,000
created       1970-01-01 00:00:00
access key    AK, created 1970-01-01 00:00:00
`,
  );
  expect(JSON.stringify(toUserView(alice))).not.toContain("secret");
  const revealed = { ...alice, keys: [{ ...key, secretKey: key.secretKey.reveal() }] };
  expect(formatUser(revealed).at(-1)).toBe("secret key    secretsecret\n");
});

test("lists users as a table", () => {
  const bob = newUser({ name: "bob", createdMs: 0, role: "admin", email: "bob@x" });
  expect(formatUsers([alice, bob]).join("")).toBe(
    `NAME   KEYS  ROLE   STATE      QUOTA    E-MAIL  DISPLAY NAME
alice     1  user   suspended  1.0 GiB  -       alice
bob       0  admin  active     none     bob@x   bob
`,
  );
});

test("shows a stored quota of 0 as a limit, and keeps it until it is changed", async () => {
  const store = new UserStore({
    client: cluster.client,
    seal: new UserSeal(cluster.keyring),
    randomBytes,
  });
  await store.create(newUser({ name: "old", createdMs: 0, quota: { bytesMax: 0 } }));
  expect(await cluster.out("user", "set", "old", "--max-objects", "5")).toMatch(/^quota +0 B/m);
  expect((await cluster.json("user", "set", "old", "--quota", "0")).quota).toEqual({
    objectsMax: 5,
  });
});
