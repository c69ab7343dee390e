import { afterEach, describe, expect, test } from "vitest";
import { EXIT_CODE } from "../../../cli/args/exit-code.ts";
import { placeOf } from "../../../cli/connect/coordinator.ts";
import { withOsds } from "../../../cli/connect/osd-access.ts";
import { KelpCluster } from "../kelp-cluster.ts";

let cluster: KelpCluster;
afterEach(() => cluster.stop());

describe("a command that asks OSDs", () => {
  test("ends with 75 and where to look when none answers in time", async () => {
    cluster = await KelpCluster.start();
    await cluster.out("pool", "create", "data");
    const asked = await cluster.run("object", "stat", "data", "photo", "--timeout", "300ms");
    expect(asked).toMatchObject({ out: "", exitCode: EXIT_CODE.noAnswer });
    expect(asked.err).toContain("\n  kelp health --detail says what is wrong with the cluster.\n");
  });

  test("gets the map as it is, and passes on what goes wrong in it", async () => {
    cluster = await KelpCluster.start();
    await cluster.out("flag", "set", "noout");
    const place = placeOf({ coordinator: cluster.kelp.address, keyFile: cluster.keyFile });
    expect(await withOsds(place, async ({ map }) => map.flags)).toContain("noout");
    const failing = withOsds(place, async () => {
      throw new RangeError("of the command itself");
    });
    await expect(failing).rejects.toThrow(new RangeError("of the command itself"));
  });
});
