import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { readPublicAccess } from "../../../admin/view/public-access.ts";
import { takePresets } from "../../../agent/local/presets.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeAll);

test("reads values and files, and removes them from the environment", () => {
  const file = join(directory, "secret");
  writeFileSync(file, "password\n");
  const env = { KELP_ACCESS_KEY: "app", KELP_SECRET_KEY_FILE: file, KELP_BUCKETS: "one, two" };
  const { key, buckets } = takePresets(env);
  expect([key?.accessKey, key?.secretKey.reveal()]).toEqual(["app", "password"]);
  expect(buckets).toEqual([{ name: "one" }, { name: "two" }]);
  expect(env).toEqual({});
});

const MINIO = {
  MINIO_ROOT_USER: "minioadmin",
  MINIO_ROOT_PASSWORD: "minioadmin",
  MINIO_DEFAULT_BUCKETS: "one,two:download;three:public four:none",
};

test("only the single server reads MinIO's variables", () => {
  expect(takePresets({ ...MINIO })).toEqual({ buckets: [] });
  const { key, buckets } = takePresets({ ...MINIO }, true);
  expect([key?.accessKey, key?.secretKey.reveal()]).toEqual(["minioadmin", "minioadmin"]);
  const levels = buckets.map(({ name, policy }) => `${name} ${readPublicAccess(policy)}`);
  expect(levels).toEqual(["one private", "two read", "three read-write", "four private"]);
});

test("Kelp's variables win, separately for the key and the buckets", () => {
  const keys = { KELP_ACCESS_KEY: "app", KELP_SECRET_KEY: "password" };
  const { key, buckets } = takePresets({ ...MINIO, ...keys }, true);
  expect([key?.accessKey, key?.secretKey.reveal(), buckets.length]).toEqual(["app", "password", 4]);
  expect(takePresets({ ...MINIO, KELP_BUCKETS_FILE: "/dev/null" }, true).buckets).toEqual([]);
});

test.each(["KELP_ACCESS_KEY", "KELP_SECRET_KEY"])(
  "never falls back to MinIO's key beside %s",
  (name) => {
    const take = () => takePresets({ ...MINIO, [name]: "password" }, true);
    expect(take).toThrow(expect.objectContaining({ code: "INVALID" }));
  },
);

test.each([
  { KELP_ACCESS_KEY: "app" },
  { KELP_SECRET_KEY: "password" },
  { KELP_ACCESS_KEY: "", KELP_SECRET_KEY: "" },
  { KELP_ACCESS_KEY: "app", KELP_SECRET_KEY: "short" },
  { KELP_BUCKETS: "one,Two" },
  { KELP_BUCKETS: "one:upload" },
  { KELP_BUCKETS: "one:public:x" },
  { KELP_BUCKETS_FILE: "/missing" },
  { KELP_BUCKETS: "one", KELP_BUCKETS_FILE: "/dev/null" },
])("rejects %o", (env) => {
  expect(() => takePresets(env)).toThrow(expect.objectContaining({ code: "INVALID" }));
});
