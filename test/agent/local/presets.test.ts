import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { takePresets } from "../../../agent/local/presets.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeAll);

test("reads values and files, and removes them from the environment", () => {
  const file = join(directory, "secret");
  writeFileSync(file, "password\n");
  const env = { KELP_ACCESS_KEY: "app", KELP_SECRET_KEY_FILE: file, KELP_BUCKETS: "one, two" };
  const { key, buckets } = takePresets(env);
  expect([key?.accessKey, key?.secretKey.reveal()]).toEqual(["app", "password"]);
  expect(buckets).toEqual(["one", "two"]);
  expect(env).toEqual({});
});

test.each([
  { KELP_ACCESS_KEY: "app" },
  { KELP_SECRET_KEY: "password" },
  { KELP_ACCESS_KEY: "", KELP_SECRET_KEY: "" },
  { KELP_ACCESS_KEY: "app", KELP_SECRET_KEY: "short" },
  { KELP_BUCKETS: "one,Two" },
  { KELP_BUCKETS_FILE: "/missing" },
  { KELP_BUCKETS: "one", KELP_BUCKETS_FILE: "/dev/null" },
])("rejects %o", (env) => {
  expect(() => takePresets(env)).toThrow(expect.objectContaining({ code: "INVALID" }));
});
