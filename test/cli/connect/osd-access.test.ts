import { afterEach, describe, expect, test } from "vitest";
import { EXIT_CODE } from "../../../cli/args/errors.ts";
import { resolveCluster } from "../../../cli/connect/coordinator.ts";
import { withOsds } from "../../../cli/connect/osd-access.ts";
import { KelpCluster } from "../kelp-cluster.ts";

let cluster: KelpCluster;
afterEach(() => cluster.stop());

describe("withOsds", () => {
  test("exits with 75 and advice if no OSD responds in time", async () => {
    cluster = await KelpCluster.start();
    await cluster.out("pool", "create", "data");
    const result = await cluster.run("object", "stat", "data", "photo", "--timeout", "300ms");
    expect(result).toMatchObject({ out: "", exitCode: EXIT_CODE.noResponse });
    expect(result.err).toContain("\n  Run kelp health --detail to diagnose the cluster.\n");
  });

  test("provides the current map and propagates errors from the callback", async () => {
    cluster = await KelpCluster.start();
    await cluster.out("flag", "set", "noout");
    const location = resolveCluster({
      coordinator: cluster.kelp.address,
      keyFile: cluster.keyFile,
    });
    expect(await withOsds(location, async ({ map }) => map.flags)).toContain("noout");
    const failing = withOsds(location, async () => {
      throw new RangeError("of the command itself");
    });
    await expect(failing).rejects.toThrow(new RangeError("of the command itself"));
  });
});
