/** A plain target that, like MinIO, lists nothing under "reports/" while the key "reports" exists. */
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { importBucket } from "../../../gateway/import/import-bucket.ts";
import type { ImportSubject } from "../../../gateway/import/import-job.ts";
import { connectRemote } from "../../../gateway/remotes/remote.ts";
import { listPaths, Sites } from "./two-sites.ts";

const CHILD = "reports/2026/a.pdf";
const isParent = (path: string) => path.startsWith("/bucket/reports?");

async function start() {
  const sites = await Sites.start("plain");
  sites.fault = ({ path }, send) =>
    /[?&]versions\b/.test(path) &&
    send().then(async (response) => {
      if (!(await listPaths(sites.target)).some(isParent)) return response;
      const xml = (await text(response)).replaceAll(
        /<(Version|DeleteMarker)><Key>reports(?:\/|%2F).*?<\/\1>/g,
        "",
      );
      return Object.assign(Readable.from([Buffer.from(xml)]), { statusCode: 200, headers: {} });
    });
  return sites;
}

async function restore({ gateway, remote, clock, clientOptions, s3 }: Sites) {
  const omitted: ImportSubject[] = [];
  await importBucket({
    ...gateway,
    client: connectRemote(remote, { clock, random: Math.random, ...clientOptions }),
    remoteName: "far",
    sourceBucket: "bucket",
    targetBucket: "restored",
    owner: { id: "alice", tenant: "", bucketsMax: 10 },
    omit: (subject) => omitted.push(subject),
    onVersion() {},
    note() {},
    onBytes() {},
  });
  return { omitted, keys: (await s3.get("/restored")).all("Key") };
}

test.each([
  ["reports", CHILD],
  [CHILD, "reports"],
])("reports at once that %s and then %s collide", async (first, second) => {
  const sites = await start();
  await sites.s3.put(`/bucket/${first}`, "data");
  await sites.s3.delete(`/bucket/${first}`);
  await sites.drain();
  await sites.s3.put(`/bucket/${second}`, "data");
  await sites.runFor(60_000);
  expect([await sites.statusOf(second), await sites.rate()]).toEqual(["FAILED", "behind"]);
  expect(await sites.verify()).toMatchObject({ failed: 1 });
  expect((await restore(sites)).omitted).toMatchObject([{ key: "reports/*" }]);
  // The retries have added neither copies nor markers.
  expect(await listPaths(sites.target)).toHaveLength(5);
});

test("the scrub finds a collision that only the target has, and its removal clears the failure", async () => {
  const sites = await start();
  const { versionId } = await sites.target.put("/bucket/reports", "expired at the source");
  await sites.s3.put(`/bucket/${CHILD}`, "data");
  await sites.scrubAfter(1);
  await sites.runUntil(async () => (await sites.statusOf(CHILD)) === "FAILED");
  expect((await restore(sites)).omitted).toHaveLength(1);
  await sites.target.delete(`/bucket/reports?versionId=${versionId}`);
  await sites.drain();
  expect(await sites.verify()).toMatchObject({ failed: 0, missing: 0, extra: 0, divergedKeys: 0 });
  expect(await restore(sites)).toEqual({ omitted: [], keys: ["first", "reports", CHILD] });
});

test("a target that lists nested keys gets no marker", async () => {
  const sites = await Sites.start("plain");
  for (const key of [CHILD, "reports", CHILD]) await sites.s3.put(`/bucket/${key}`, "data");
  await sites.expectSame();
});
