import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { test } from "vitest";
import { checkRace, RACE } from "../../gateway/lock-race.ts";
import { interopTool } from "../../harness/interop.ts";
import { sourcePath } from "../../harness/kelp-script.ts";
import { BOTO3, PYTHON } from "./s3-cluster.ts";

interopTool(BOTO3)("boto3", () => {
  test("reports one winner per key despite lost responses", ({ signal }) =>
    checkRace(async ({ endpoint, region, accessKey, secretKey }) => {
      const race = JSON.stringify({ ...RACE, endpoint, region, accessKey, secretKey });
      const args = [sourcePath("test/interop/s3/lock-race.py"), race];
      const { stdout } = await promisify(execFile)(PYTHON, args, { env: {}, signal });
      return JSON.parse(stdout);
    }));
});
