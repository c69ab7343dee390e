import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import { Primary } from "../../../../osd/pg/primary.ts";
import { NoRoomToRevert } from "../../../../osd/pg/recovery/unfound.ts";
import { OsdFixture } from "../../../osd/daemon/osd-fixture.ts";

let fixture: OsdFixture;
beforeAll(async () => {
  fixture = await OsdFixture.start();
  for (const id of [0, 1, 2]) await fixture.startOsd(osdId(id));
  const pool = await fixture.createPool("data", 2);
  await vi.waitFor(() => expect(fixture.isClean(pool, 2)).toBe(true), { timeout: 20_000 });
}, 60_000);
afterAll(() => fixture.stop());

test("query shows the primary's state", async () => {
  expect(await fixture.cluster.out("pg", "query", "1.0")).toMatch(/^state +active\+clean$/m);
  expect(await fixture.cluster.json("pg", "query", "1.1")).toMatchObject({ pg: "1.1", missing: 0 });
});

test.each(["query", "scrub"])("%s of an unknown PG fails immediately", async (name) => {
  const { exitCode, err } = await fixture.cluster.run("pg", name, "9.1");
  expect({ exitCode, err }).toEqual({
    exitCode: 3,
    err: expect.stringMatching(/PG 9\.1: pool 9 .* 1 \(data\)/),
  });
});

test("scrub --deep triggers a deep scrub", async () => {
  const before = await fixture.cluster.json("pg", "query", "1.0");
  expect(await fixture.cluster.out("pg", "scrub", "1.0", "--deep")).toContain("PG 1.0");
  await vi.waitFor(
    async () => {
      const after = await fixture.cluster.json("pg", "query", "1.0");
      expect(after.lastScrub.deepMs).toBeGreaterThan(before.lastScrub.deepMs);
    },
    { timeout: 10_000 },
  );
  expect((await fixture.cluster.run("pg", "scrub", "1.0", "--no-repair")).exitCode).toBe(2);
});

test("give-up-unfound requires confirmation", async () => {
  const rejected = await fixture.cluster.run("pg", "give-up-unfound", "1.0");
  expect(rejected).toMatchObject({ exitCode: 3, out: "" });
  expect(rejected.err).toContain("--yes");
  const done = await fixture.cluster.out(...["pg", "give-up-unfound", "1.0", "--yes"]);
  expect(done).toContain("0 objects reverted to an older version");
});

test("give-up-unfound fails with STORE_FULL if a revert does not fit, and is still audited", async () => {
  const runCommand = vi.spyOn(Primary.prototype, "runCommand");
  runCommand.mockRejectedValueOnce(new NoRoomToRevert("no room"));
  onTestFinished(() => runCommand.mockRestore());
  const result = await fixture.cluster.run("pg", "give-up-unfound", "1.1", "--yes");
  expect(result).toMatchObject({ exitCode: 1, err: expect.stringContaining("STORE_FULL") });
  expect(await fixture.cluster.out("log")).toContain("revert-unfound of PG 1.1");
});
