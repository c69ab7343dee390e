/** A 4+2 pool on seven OSD processes. */

import { randomBytes } from "node:crypto";
import { expect, onTestFinished, test } from "vitest";
import { osdId } from "../../cluster/base/ids.ts";
import { deepScrub } from "../harness/cluster/scrub.ts";
import { TestCluster } from "../harness/cluster/test-cluster.ts";
import { directoryBytes } from "../harness/directory-bytes.ts";

const SIZES = [1 << 20, 1 << 20, (1 << 20) + 1, 3_000_001];

test("4+2 takes 1.6 times the data at most, and survives two lost disks and three stopped OSDs", {
  timeout: 240_000,
}, async () => {
  const cluster = await TestCluster.start({ osds: 7 });
  onTestFinished(() => cluster.close());
  await cluster.set("osd", "backfills-max", "8");
  const pool = await cluster.createPool({ name: "data", pgNum: 4, erasure: { k: 4, m: 2 } });
  const client = await cluster.client();
  const objects = [...SIZES, ...SIZES, ...SIZES].map((size, index) => ({
    address: { pool, object: `object${index}` },
    data: randomBytes(size),
  }));
  /** Returns "intact", "wrong" or an error code for each object. */
  const readAll = () =>
    Promise.all(
      objects.map(({ address, data }) =>
        client.readImmutable(address, { size: data.length, offset: 0, length: data.length }).then(
          (result) => {
            if (result.type === "failed") return result.failure.code;
            return data.equals(Buffer.concat(result.chunks)) ? "intact" : "wrong";
          },
          ({ code }) => code,
        ),
      ),
    );
  const allIntact = objects.map(() => "intact");

  for (const { address, data } of objects)
    await client.operate(address, [{ type: "writeFull", length: data.length }], { data });
  // A scrub makes the OSDs apply their journals, which `directoryBytes` leaves out.
  await deepScrub(client, pool);
  const usedBytes = [...cluster.osds.values()].reduce(
    (sum, osd) => sum + directoryBytes(osd.directory),
    0,
  );
  const overhead = usedBytes / objects.reduce((sum, { data }) => sum + data.length, 0);
  expect(overhead).toBeGreaterThan(1.5);
  expect(overhead).toBeLessThanOrEqual(1.6);

  const replaced = [cluster.osd(0), cluster.osd(1)];
  await Promise.all(replaced.map((osd) => osd.wipe()));
  expect(await readAll()).toEqual(allIntact);
  await Promise.all(replaced.map((osd) => osd.start()));
  await cluster.activeAndClean();
  await deepScrub(client, pool, "deep-scrub-no-repair");

  const stopped = [2, 3, 4].map(osdId);
  const expected = await Promise.all(
    objects.map(async ({ address }) => {
      const holders = (await client.locateFragments(address)).map(({ osd }) => osd);
      return stopped.every((osd) => holders.includes(osd)) ? "UNAVAILABLE" : "intact";
    }),
  );
  expect(expected).not.toEqual(allIntact);
  await Promise.all(stopped.map((osd) => cluster.osd(osd).kill()));
  await cluster.until("three OSDs are down", ({ osds }) =>
    stopped.every((osd) => !osds.get(osd)?.up),
  );
  expect(await readAll()).toEqual(expected);
  await cluster.osd(2).start();
  await client.waitForEpoch(
    (await cluster.until("osd.2 is up", ({ osds }) => osds.get(osdId(2))?.up === true)).epoch,
  );
  expect(await readAll()).toEqual(allIntact);
});
