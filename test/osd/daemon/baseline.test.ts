/**
 * Opens the OSD directories in old-stores.tar.gz, which earlier builds wrote. Never regenerate them.
 *
 *   extent-database     written by commit a499f06c; 0.3.0 has raised its format to 3, and then stopped
 *   segment-files       written by a499f06c with --blob-store files; 0.3.0 has raised its format to 4
 *   mixed-partitions    the same store, after 0.3.0 has converted all its segment files
 *   logged-partitions   created by 0.3.0, and killed before its first map; one partition is still open
 */
import { execFileSync } from "node:child_process";
import { mkdir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { checkAdoption } from "../../../agent/host/disk-adoption.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { corruptStoredObject } from "../../../agent/local/replica-corruption.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { refuseOutdatedOsds, requireBaseline } from "../../../osd/daemon/baseline.ts";
import { readIdentity, storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { directoryDisk } from "../../../osd/daemon/directory-disk.ts";
import { fsckDirectory } from "../../../osd/store/offline-store.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { keyOf, writeFull } from "../../harness/conformance/object-store-suite.ts";
import { hashFiles } from "../../harness/corrupt-file.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const ARCHIVE = "test/campaigns/upgrade/old-stores.tar.gz";
const CLUSTER = "sample";

/** Each object in the samples is named after its size. */
const contentOf = (size: number) => Buffer.alloc(size, `${size},`);

function unpack(sample: string): string {
  const root = temporaryDirectory();
  execFileSync("tar", ["-xzf", ARCHIVE, "--no-same-owner", "-C", root, sample]);
  return join(root, sample);
}

test.each(["extent-database", "segment-files", "mixed-partitions"])(
  "a store with the layout %s is refused unchanged",
  async (sample) => {
    const disk = unpack(sample);
    const { uuid } = assertDefined(await readIdentity(disk), "the identity");
    const before = await hashFiles(disk);
    await expectRejection(directoryDisk(disk).claim(CLUSTER), "DATA_OUTDATED");
    await expectRejection(refuseOutdatedOsds([disk]), "DATA_OUTDATED");
    await expectRejection(corruptStoredObject(disk, keyOf("8000")), "DATA_OUTDATED");
    const host = temporaryDirectory();
    const adoption = checkAdoption(host, newLayout(CLUSTER, {}), { disk, osd: 0, uuid });
    await expectRejection(adoption, "DATA_OUTDATED");
    for (const command of [["fsck"], ["fsck", "--repair"], ["extract", "--out", `${host}/out`]]) {
      const { err } = await runInProcess(["osd", ...command, "--dir", disk]);
      expect(err).toContain("DATA_OUTDATED");
    }
    expect(await hashFiles(disk)).toEqual(before);
  },
);

test("refuses a mixed partition that an interrupted cleaning has not renamed yet", async () => {
  const disk = unpack("mixed-partitions");
  const partitions = join(storeDirectory(disk), "partitions");
  for (const name of await readdir(partitions))
    if (name.endsWith("-mixed"))
      await rename(join(partitions, name), join(partitions, `${name}.tmp`));
  await expectRejection(requireBaseline(disk), "DATA_OUTDATED");
});

test.each([1, 2])("refuses format %i, whatever the store holds", async (format) => {
  const disk = temporaryDirectory();
  await mkdir(storeDirectory(disk));
  await writeFile(join(disk, "osd.json"), JSON.stringify({ format, cluster: CLUSTER, uuid: "u" }));
  await expectRejection(requireBaseline(disk), "DATA_OUTDATED");
  // One flipped bit can cause this, so the rest of the host starts.
  await refuseOutdatedOsds([disk]);
});

test("accepts a missing directory, and a store that has lost its guard database", async () => {
  await requireBaseline(join(temporaryDirectory(), "missing"));
  const disk = unpack("logged-partitions");
  await rm(join(storeDirectory(disk), "witness"), { recursive: true });
  await requireBaseline(disk);
});

test("opens a store of 0.3.0 that never got a map, and was killed", async () => {
  const root = unpack("logged-partitions");
  const disk = directoryDisk(root);
  const identity = await disk.claim(CLUSTER);
  expect([identity.format, await readIdentity(root)]).toEqual([4, identity]);
  const store = await disk.open(identity);
  try {
    await writeFull(store, await store.open(keyOf("200000")), contentOf(200_000));
    for (const size of [8_000, 100_000, 300_000, 9_000, 200_000]) {
      const bytes = await store.read(await store.open(keyOf(`${size}`)), 0, size);
      expect(bytes !== "corrupt" && contentOf(size).equals(bytes)).toBe(true);
    }
    expect(store.fileRepairCount).toBe(0);
  } finally {
    await store.close();
  }
  for await (const { text } of fsckDirectory({ directory: storeDirectory(root) }))
    expect.fail(text);
});
