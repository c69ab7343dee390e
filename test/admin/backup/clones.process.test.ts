/** The tests run in order. The second cluster is both the remote and the place of the restore. */
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { Series } from "../../../admin/repository/series.ts";
import { digest } from "../../block/transfer/fixture.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { useSite } from "./site.ts";

const SIZE = 4 << 20;
const CLONES = ["vm1", "vm2", "vm3", "vm4", "vm5", "vm6"];
const [home, away] = [useSite(), useSite()];
const directory = useTemporaryDirectory(beforeAll);
const [imageFile, keyFile] = [join(directory, "image"), join(directory, "key")];
const image = randomBytes(SIZE);
const restore = `backup restore --from vault/backups --backup-key ${keyFile}`;

async function measureRemote(): Promise<number> {
  const s3 = away.connect();
  const { Contents = [] } = await s3.listObjectsV2({ Bucket: "backups" });
  s3.destroy();
  return Contents.reduce((sum, { Size = 0 }) => sum + Size, 0);
}

async function expectImage(name: string): Promise<void> {
  await away.json(`volume export ${name} ${imageFile} --force`);
  expect(digest(readFileSync(imageFile)), name).toBe(digest(image));
}

test("stores a template and six clones once, and shows the space that a restore needs", async () => {
  for (const site of [home, away]) await site.addRemote(away.cluster.info.s3);
  writeFileSync(imageFile, image);
  await home.json(`volume import ${imageFile} template`);
  for (const name of CLONES) await home.json(`volume clone template ${name}`);
  await home.json("backup enable vault/backups --no-lock");
  writeFileSync(keyFile, (await home.json("backup key")).key);
  await home.json("backup run");
  const { restore: space } = await home.json("backup status");
  for (const bytes of [await measureRemote(), space.bytes]) {
    expect(bytes).toBeGreaterThan(SIZE);
    expect(bytes).toBeLessThan(1.2 * SIZE);
  }
  expect(space.capacityBytes).toBeGreaterThan(space.bytes);
}, 120_000);

test("makes no full copy of a clone whose manifest or parent is briefly unreadable", async () => {
  const { readChunks, readManifest } = Series.prototype;
  onTestFinished(() => void vi.restoreAllMocks());
  let reads = 0;
  const manifests = vi.spyOn(Series.prototype, "readManifest");
  manifests.mockImplementation(async function (this: Series, id) {
    const manifest = await readManifest.call(this, id);
    // The first read lists the backups, and the second chooses the parents.
    if (manifest?.name === "vm6" && ++reads === 2) throw new Error("unreachable");
    return manifest;
  });
  vi.spyOn(Series.prototype, "readChunks").mockImplementation(function (this: Series, ...request) {
    if (request[0].name === "template") throw new Error("unreachable");
    return readChunks.apply(this, request);
  });
  expect((await away.run(restore)).exitCode).toBe(1);
  expect(await away.json("volume ls")).toMatchObject([{ name: "template" }]);
}, 120_000);

test("rebuilds them as clones, although the restore is interrupted", async () => {
  const { readChunks } = Series.prototype;
  let count = 0;
  const spy = vi.spyOn(Series.prototype, "readChunks");
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(async function* (this: Series, ...request) {
    for await (const chunk of readChunks.apply(this, request)) {
      // The state and the template have five chunks, so this fails in the second clone.
      if (++count > 10) throw new Error("interrupted");
      yield chunk;
    }
  });
  expect((await away.run(restore)).exitCode).toBe(1);
  spy.mockRestore();
  expect((await away.json(restore)).existing).toHaveLength(2);
  for (const name of ["template", ...CLONES]) await expectImage(name);
  const usages: { totalBytes: number }[] = await away.json("df --volumes");
  const total = usages.reduce((sum, { totalBytes }) => sum + totalBytes, 0);
  expect(total).toBeLessThan(1.2 * SIZE);
}, 120_000);

test("deletes only the shared series that no backup needs, and restores one clone alone", async () => {
  const s3 = away.connect();
  onTestFinished(() => s3.destroy());
  const Bucket = "backups";
  const listShared = async () => {
    const { Contents = [] } = await s3.listObjectsV2({ Bucket });
    return Contents.flatMap(({ Key }) => (Key?.includes("/shared/") ? Key : []));
  };
  const needed = await listShared();
  const Key = needed[0]?.replace(/shared\/\w+/, `shared/${"0".repeat(32)}`);
  await s3.putObject({ Bucket, Key, Body: "unused" });
  await home.json("volume rm template --yes");
  await home.json(`backup enable --exclude ${CLONES.join(" ")}`);
  for (const _ of [1, 2]) await home.json("backup run --shorten-retention --yes");
  expect(await listShared()).toEqual(needed);
  await away.json(`${restore} vm1 --as copy`);
  await expectImage("copy");
}, 120_000);
