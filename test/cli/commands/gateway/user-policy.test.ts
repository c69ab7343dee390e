import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { identityPolicyJson } from "../../../gateway/s3/access/fixture.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll);
const directory = useTemporaryDirectory(beforeAll);
const policy = identityPolicyJson({ Action: "s3:GetObject" });

async function save(text: string): Promise<string> {
  const file = join(directory, "policy.json");
  await writeFile(file, text);
  return file;
}

test("sets, prints and removes the policies of a user and of a key", async () => {
  const file = await save(policy.replaceAll(",", ",\n  "));
  const { accessKey } = await cluster.json("user", "create", "alice", "--policy", file);
  await cluster.out("user", "key", "add", "alice", "--access-key", "app", "--policy", file);
  const alice = await cluster.json("user", "info", "alice");
  expect([alice, ...alice.keys].map((each) => each.policy)).toEqual([policy, undefined, policy]);
  expect(await cluster.out("user", "info", "alice")).toMatch(/^key policy +set/m);
  expect(await cluster.run("user", "modify", "alice", "--admin")).toMatchObject({
    exitCode: 2,
    err: expect.stringMatching(/role admin .*policy/),
  });
  await cluster.out("user", "policy", "alice", "--off");
  expect((await cluster.run("user", "policy", "alice")).err).toContain("has no policy");
  await cluster.out("user", "policy", "alice", file, "--access-key", accessKey);
  const printed = await cluster.out("user", "policy", "alice", "--access-key", accessKey);
  expect(JSON.parse(printed)).toEqual(JSON.parse(policy));
});

test("an invalid policy, file or key changes nothing", async () => {
  await cluster.out("user", "create", "bob");
  const before = await cluster.json("user", "info", "bob");
  const fail = async (...args: string[]) => (await cluster.run("user", ...args)).err;
  expect(await fail("key", "add", "bob", "--policy", await save("{}"))).toContain("invalid policy");
  expect(await fail("key", "add", "bob", "--policy", "")).toContain("cannot read");
  const file = await save(policy);
  expect(await cluster.run("user", "policy", "bob", file, "--access-key", "")).toMatchObject({
    exitCode: 3,
    err: expect.stringContaining(before.keys[0].accessKey),
  });
  expect(await cluster.json("user", "info", "bob")).toEqual(before);
});
