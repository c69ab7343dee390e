import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { EXIT_CODE } from "../../../../cli/args/errors.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeAll);
const directory = useTemporaryDirectory(beforeAll);

function apply(text: string, ...flags: string[]) {
  writeFileSync(join(directory, "kelp.yaml"), text);
  return kelp.run("apply", "-f", join(directory, "kelp.yaml"), ...flags);
}

test("says in JSON whether anything changed, and accepts what it prints", async () => {
  await kelp.out("user", "create", "other");
  const run = async (text: string, ...flags: string[]) =>
    JSON.parse((await apply(text, "--json", ...flags)).out);
  const text = "users: { ann: { quota: 1500 }, '007': { displayName: 'off' } }";
  const changed = { changed: true, changes: [{}, {}], undeclared: ["user other"] };
  expect(await run(text, "--dry-run")).toMatchObject(changed);
  expect(await run(text)).toMatchObject(changed);
  expect(await run(text)).toMatchObject({ ...changed, changed: false, changes: [] });
  for (const format of [[], ["--json"]]) {
    const printed = await kelp.out("apply", "--print", ...format);
    expect(await run(printed)).toMatchObject({ changed: false, undeclared: [] });
  }
});

test("tells an invalid file from a refused one", async () => {
  await apply("users: { bob: {} }");
  const promotion = "users: { bob: { role: admin } }";
  expect((await kelp.run("apply")).exitCode).toBe(EXIT_CODE.usage);
  expect((await apply("user: {}")).exitCode).toBe(EXIT_CODE.usage);
  // This cluster has no gateway.
  expect((await apply("buckets: { photos: { owner: bob } }")).exitCode).toBe(EXIT_CODE.rejected);
  expect((await apply(promotion)).exitCode).toBe(EXIT_CODE.rejected);
  expect((await apply(promotion, "--allow-less-protection")).exitCode).toBe(EXIT_CODE.ok);
});
