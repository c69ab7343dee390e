import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { KelpCluster } from "../../kelp-cluster.ts";

let cluster: KelpCluster;
beforeEach(async () => {
  // The tree is all that it takes.
  cluster = await KelpCluster.start({ withController: false });
}, 30_000);
afterEach(() => cluster.stop());

const HEX = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

describe("kelp user", () => {
  test("makes a user with keys that are made up, and prints both parts once", async () => {
    const made = await cluster.out("user", "create", "alice");
    expect(made).toMatch(/^access key {2}[A-Z2-7]{20}\nsecret key {2}([a-z2-7]{40})\n$/);
    const secret = made.split(/\s+/).at(-2) ?? "";
    expect(await cluster.out("user", "info", "alice")).not.toContain(secret);
    expect(await cluster.out("user", "info", "alice", "--json")).not.toContain(secret);
    expect(await cluster.out("user", "info", "alice", "--secrets")).toContain(secret);
    expect(await cluster.out("user", "ls")).toBe("alice\n");
    expect(await cluster.out("user", "ls", "--detail")).toMatch(/^NAME .*\nalice +1 /);
  });

  // What the suite of Ceph wants to find.
  test.each([
    ["testid", "0555b35654ad1656d804", "h7GhxuBLTrlhVUyxSPUKUV8r/2EI4ngqJxD7iBdBYLhwluN30JaT3Q=="],
    [HEX, "NOPQRSTUVWXYZABCDEFG", "nopqrstuvwxyzabcdefghijklmnabcdefghijklm"],
    [`testx$${HEX}`, "HIJKLMNOPQRSTUVWXYZA", "opqrstuvwxyzabcdefghijklmnopqrstuvwxyzab", "testx"],
    ["RGW11111111111111111", "AAAAAAAAAAAAAAAAAAaa", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"],
  ])("makes %s as it is wanted", async (id, accessKey, secretKey, tenant = "") => {
    const keys = ["--access-key", accessKey, "--secret-key", secretKey];
    const about = ["--id", id, "--display-name", "testx$some one", "--email", "someone@ceph.com"];
    const of = tenant === "" ? [] : ["--tenant", tenant];
    const made = await cluster.json("user", "create", "someone", ...about, ...keys, ...of);
    expect(made).toMatchObject({ name: "someone", id, tenant, accessKey, secretKey });
    expect(made).toMatchObject({ displayName: "testx$some one", email: "someone@ceph.com" });
    expect(await cluster.json("user", "info", id)).toMatchObject({ name: "someone" });
  });

  test("gives and takes keys", async () => {
    const { accessKey } = await cluster.json("user", "create", "alice", "--admin");
    const added = await cluster.json("user", "key", "add", "alice");
    expect(added.keys).toHaveLength(2);
    const { keys } = await cluster.json("user", "key", "rm", "alice", accessKey);
    expect(keys).toEqual([expect.objectContaining({ accessKey: added.accessKey })]);
    const again = await cluster.run("user", "key", "rm", "alice", accessKey);
    expect(again).toMatchObject({ out: "", exitCode: 3 });
    expect(again.err).toContain(`alice has no access key ${accessKey}; it has ${added.accessKey}`);
  });

  test("changes what is said, and nothing else", async () => {
    const before = await cluster.json("user", "create", "alice", "--admin", "--email", "a@x");
    expect(await cluster.json("user", "suspend", "alice")).toMatchObject({ isSuspended: true });
    expect(await cluster.json("user", "resume", "alice")).toMatchObject({ isSuspended: false });
    await cluster.out("user", "quota", "alice", "--bytes", "10GiB", "--objects", "5");
    const limited = await cluster.json("user", "quota", "alice", "--objects", "0");
    expect(limited.quota).toEqual({ bytesMax: 10 * 2 ** 30 });
    await cluster.out("user", "modify", "alice", "--display-name", "Alice", "--max-buckets", "3");
    await cluster.out("user", "modify", "alice", "--no-admin", "--email", "");
    const { accessKey: _, secretKey: __, ...rest } = before;
    expect(await cluster.json("user", "info", "alice")).toEqual({
      ...rest,
      ...{ quota: limited.quota, displayName: "Alice", bucketsMax: 3, isAdmin: false, email: "" },
    });
  });

  test("removes nobody without being asked twice", async () => {
    await cluster.out("user", "create", "alice");
    const asked = await cluster.run("user", "rm", "alice");
    expect(asked).toMatchObject({ out: "", exitCode: 3 });
    expect(asked.err).toContain("--yes-i-really-mean-it");
    expect(await cluster.json("user", "ls")).toEqual(["alice"]);
    await cluster.out("user", "rm", "alice", "--yes-i-really-mean-it");
    expect(await cluster.json("user", "ls")).toEqual([]);
  });

  test("re-creating a removed user needs --reuse-id", async () => {
    await cluster.out("user", "create", "alice");
    await cluster.out("user", "rm", "alice", "--yes-i-really-mean-it");
    expect(await cluster.run("user", "create", "alice")).toMatchObject({ exitCode: 3 });
    await cluster.out("user", "create", "alice", "--reuse-id");
  });

  test("says what is wrong, and changes nothing", async () => {
    await cluster.out("user", "create", "alice", "--access-key", "AK");
    const refusals: [string[], number, string][] = [
      [["create", "alice"], 3, "there is a user alice already"],
      [["create", "bob", "--access-key", "AK"], 3, "the access key AK belongs to the user alice"],
      [["create", "b/b"], 2, "a user's name must be"],
      [["create", "bob", "--secret-key", "short"], 2, "a secret key must be 8 to 128"],
      [["info", "alcie"], 3, 'there is no user "alcie" (did you mean alice?)'],
      [["quota", "alice"], 2, "say how much: --bytes 10GiB"],
    ];
    for (const [words, exitCode, message] of refusals) {
      const outcome = await cluster.run("user", ...words);
      expect(outcome).toMatchObject({ out: "", exitCode });
      expect(outcome.err).toContain(message);
    }
    expect(await cluster.json("user", "ls")).toEqual(["alice"]);
  });
});
