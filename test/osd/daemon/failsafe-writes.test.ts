import { expect, onTestFinished, test, vi } from "vitest";
import { locate } from "../../../client/routing.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { OsdFixture } from "./osd-fixture.ts";

const POLL = { timeout: 30_000 };
const FULL_OSD = osdId(1);
const data = Buffer.from("data");

test("an OSD that cannot report its full disk stops writes, as primary and as replica", async () => {
  const fixture = await OsdFixture.start();
  onTestFinished(() => fixture.stop());
  for (const id of [0, 1]) await fixture.startOsd(osdId(id));
  const pool = await fixture.createPool("data", 8, 2);
  const client = await fixture.client();
  await expect.poll(() => fixture.isClean(pool, 8), POLL).toBe(true);
  const { osd } = assertDefined(fixture.osds.get(FULL_OSD), "the OSD");
  const primaryOf = (name: string) => locate(osd.map, pool, name)?.up.osds[0];
  const names = [0, 1].map((id) =>
    assertDefined(
      [..."abcdefghijklmnop"].find((name) => primaryOf(name) === id),
      "a name",
    ),
  );
  const write = async (object: string) => {
    const steps = [{ type: "writeFull", length: data.length } as const];
    const result = await client.operate({ pool, object }, steps, { data });
    return result.type === "done" ? "done" : result.failure.code;
  };
  const writeBoth = () => Promise.all(names.map(write));
  expect(await writeBoth()).toEqual(["done", "done"]);

  const request = vi.spyOn(osd.membership.controller, "request");
  request.mockRejectedValue(new ClusterError("TIMEOUT", "no controller"));
  const space = vi.spyOn(assertDefined(fixture.stores.get(FULL_OSD), "the store"), "space");
  space.mockResolvedValue({ totalBytes: 100, usedBytes: 99 });
  await expect.poll(writeBoth, POLL).toEqual(["FULL", "FULL"]);
  expect(osd.map.osds.get(FULL_OSD)?.fullness).toBe("ok");
  for (const object of names) {
    expect((await client.operate({ pool, object }, [{ type: "remove" }])).type).toBe("done");
  }

  space.mockRestore();
  await expect.poll(writeBoth, POLL).toEqual(["done", "done"]);
  request.mockRestore();
});
