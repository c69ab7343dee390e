import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { directoryDisk } from "../../../osd/daemon/osd-disk.ts";

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-disk-"));
});
afterEach(() => rm(directory, { recursive: true }));

test("a store that is damaged as a whole is refused, with how to replace it", async () => {
  const disk = directoryDisk(directory);
  const identity = await disk.claim("ours");
  await (await disk.open(identity)).close();
  const joined = await disk.record(identity, osdId(3));
  const meta = join(directory, "store", "meta");
  for (const name of await readdir(meta)) {
    if (name.startsWith("MANIFEST")) await writeFile(join(meta, name), "nothing");
  }
  expect(await disk.claim("ours")).toEqual(joined);
  await expect(disk.open(joined)).rejects.toMatchObject({
    code: "STORE_CORRUPT",
    message: expect.stringContaining("kelp osd destroy 3, then kelp osd mkfs --osd 3"),
  });
});
