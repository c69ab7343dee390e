/** Disks that are mounted at each other's mount points (invariant N28). */

import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { relocateOsds } from "../../../agent/host/disk-relocation.ts";
import { listMetadataDisks } from "../../../agent/layout/layout.ts";
import { type OsdId, osdId } from "../../../cluster/base/ids.ts";
import { NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { DiskReport } from "../../../cluster/message/disk.ts";
import { claimDirectory } from "../../../osd/daemon/data-directory.ts";
import { metadataPathOf } from "../../../osd/store/metadata-device.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { uuidOf } from "../../harness/uuid-of.ts";

const root = useTemporaryDirectory(beforeEach);
const pathOf = (name: string) => join(root, name);
const mountData = (name: string, osd: number, cluster = "own") =>
  claimDirectory(pathOf(name), cluster, uuidOf(osd));

/** Three OSDs are expected at a, b and c, with metadata at ssd. Returns those four mount points. */
async function relocate({ hung = "", up = -1 } = {}): Promise<string> {
  const expected = [..."abc"].map((name, id) => ({ osd: osdId(id), disk: pathOf(name) }));
  const daemons = expected.map(({ osd, disk }) => ({
    name: `osd.${osd}`,
    disk,
    metadata: metadataPathOf(pathOf("ssd"), uuidOf(osd)),
  }));
  const report = (osd: OsdId, role: DiskReport["role"], path: string): DiskReport => {
    const state = path === pathOf(hung) ? "hung" : "unmounted";
    return { osd, role, path, state, isSystemDisk: false, drives: [] };
  };
  const layout = await relocateOsds(
    { format: 2, cluster: "own", address: "", tls: true, ports: {}, daemons },
    {
      osds: new Map(
        expected.map(({ osd }) => [osd, { ...NEW_OSD, uuid: uuidOf(osd), up: osd === up }]),
      ),
    },
    expected.flatMap(({ osd, disk }) => [
      report(osd, "data", disk),
      report(osd, "metadata", pathOf("ssd")),
    ]),
  );
  return [...layout.daemons.map(({ disk }) => disk), ...listMetadataDisks(layout)]
    .map((path) => basename(path))
    .join(" ");
}

test("follows disks that have shifted because one is absent", async () => {
  await mountData("a", 1);
  await mountData("b", 2);
  expect(await relocate()).toBe("c a b ssd");
});

test("follows a metadata disk that has swapped with a data disk", async () => {
  await mountData("ssd", 2);
  const metadata = metadataPathOf(pathOf("c"), uuidOf(0));
  mkdirSync(metadata, { recursive: true });
  writeFileSync(join(metadata, "generation"), "1");
  expect(await relocate()).toBe("a b ssd c");
  rmSync(pathOf("ssd"), { recursive: true });
  expect(await relocate()).toBe("a b ssd c");
});

test("does not choose between two copies", async () => {
  for (const name of ["b", "c"]) await mountData(name, 0);
  expect(await relocate()).toBe("a b c ssd");
});

test("ignores foreign and retired disks", async () => {
  await mountData("b", 0, "foreign");
  await mountData("c", 9);
  expect(await relocate()).toBe("a b c ssd");
});

test("leaves running OSDs and hung disks alone", async () => {
  await mountData("b", 0);
  for (const state of [{ hung: "a" }, { hung: "b" }, { up: 0 }, { up: 1 }])
    expect(await relocate(state)).toBe("a b c ssd");
  expect(await relocate({ hung: "c" })).toBe("b a c ssd");
});
