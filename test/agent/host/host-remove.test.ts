/** The refusals of `kelp host rm`. multi-host.process.test.ts removes real hosts. */
import { beforeEach, expect, test } from "vitest";
import { EXIT_CODE } from "../../../cli/args/errors.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { unwrap } from "../../cli/kelp-command.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 4 });

async function expectRefusal(host: string, exitCode: number, message: RegExp): Promise<void> {
  const { epoch } = kelp.map;
  const outcome = await kelp.run("host", "rm", host, "--timeout", "300ms");
  expect(unwrap(outcome.err)).toMatch(message);
  expect(outcome.exitCode).toBe(exitCode);
  expect(kelp.map.epoch).toBe(epoch);
}

test("refuses an unknown host, and one whose OSDs run without an agent", async () => {
  await expectRefusal("h9", EXIT_CODE.rejected, /host h9 does not exist/);
  await expectRefusal("h3", EXIT_CODE.noResponse, /osd\.3 .* h3/);
});

test("refuses a dead host that has the only copy of some data", async () => {
  await kelp.out("pool", "create", "images", "32", "--size", "1", "--yes");
  await kelp.reportStats();
  await kelp.out("osd", "down", "3");
  await expectRefusal("h3", EXIT_CODE.noResponse, /h3 may have its only copy/);
});

test("accepts a dead host whose PGs the other hosts serve", async () => {
  await kelp.out("pool", "create", "images", "32");
  await kelp.out("osd", "down", "3");
  await kelp.reportStats();
  expect(await kelp.out("host", "rm", "h3", "--dry-run")).toContain("would remove h3 and 1 OSD");
  expect(kelp.map.osds.size).toBe(4);
});
