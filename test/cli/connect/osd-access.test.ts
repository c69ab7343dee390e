import { beforeAll, describe, expect, test } from "vitest";
import { EXIT_CODE } from "../../../cli/args/errors.ts";
import { withOsds } from "../../../cli/connect/controller.ts";
import { KelpCluster } from "../kelp-cluster.ts";

const cluster = KelpCluster.use(beforeAll);

describe("withOsds", () => {
  test("exits with 75 and advice if no OSD responds in time", async () => {
    await cluster.out("pool", "create", "data");
    const result = await cluster.run("object", "get", "data", "photo", "--timeout", "300ms");
    expect(result).toMatchObject({ out: "", exitCode: EXIT_CODE.noResponse });
    expect(result.err).toContain("kelp health --detail");
  });

  test("provides the current map and propagates errors from the callback", async () => {
    await cluster.out("cluster", "flag", "set", "noout");
    expect(await withOsds({}, async ({ map }) => map.flags)).toContain("noout");
    const failing = withOsds({}, async () => {
      throw new RangeError("callback failed");
    });
    await expect(failing).rejects.toThrow(new RangeError("callback failed"));
  });
});
