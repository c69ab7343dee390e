/** Root installs the unit from a host.json that the unprivileged service can write. */
import { randomUUID } from "node:crypto";
import { realpathSync, symlinkSync } from "node:fs";
import { chmod, chown, mkdir } from "node:fs/promises";
import { expect, test } from "vitest";
import {
  formatDashboardUnits,
  formatServerUnits,
  formatUnit,
  openOsdDisks,
  requirePersistent,
} from "../../../agent/host/systemd.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { claimDirectory } from "../../../osd/daemon/data-directory.ts";
import { metadataPathOf } from "../../../osd/store/metadata-device.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const layoutOf = (...disks: string[]) => ({
  ...newLayout("x", {}),
  daemons: disks.map((disk, id) => ({ name: `osd.${id}`, disk })),
});

test("a disk path cannot add a line to the unit", () => {
  const layout = layoutOf("/home/a\nExecStartPre=+/bin/sh /var/lib/kelp/script\n#");
  expect(() => formatUnit(["kelp"], "/var/lib/kelp", layout)).toThrow(/control character/);
});

/** `openOsdDisks` returns paths in /proc. */
const linuxTest = test.runIf(process.platform === "linux");

async function listOsdDisks(layout: Parameters<typeof openOsdDisks>[0]): Promise<string[]> {
  const paths: string[] = [];
  for await (const path of openOsdDisks(layout)) paths.push(realpathSync.native(path));
  return paths;
}

test("a symbolic link cannot pass off a system directory as a disk", async () => {
  const root = temporaryDirectory();
  await mkdir(`${root}/etc`);
  await claimDirectory(`${root}/etc`, "cluster");
  symlinkSync("/usr", `${root}/link`);
  expect(await listOsdDisks(layoutOf(`${root}/link/../etc`))).toEqual([]);
});

linuxTest("only directories that hold an OSD change their owner", async () => {
  const disk = temporaryDirectory();
  await claimDirectory(disk, "cluster");
  expect(await listOsdDisks(layoutOf("/etc", `${disk}/missing`, disk))).toEqual([disk]);
});

test.runIf(process.getuid?.() === 0)(
  "a planted file does not make a shared directory a disk",
  async () => {
    const disk = temporaryDirectory();
    await claimDirectory(disk, "cluster");
    await chmod(disk, 0o1777);
    expect(await listOsdDisks(layoutOf(disk))).toEqual([disk]);
    await chown(`${disk}/osd.json`, 12_345, 0);
    expect(await listOsdDisks(layoutOf(disk))).toEqual([]);
  },
);

test("N8: a host that may get a monitor later holds the dashboard's port for it", () => {
  const unitsOf = (hasClusterKey: boolean) => {
    const member = { id: 4, name: "host4", coordinator: "10.0.0.1:2181", hasClusterKey };
    const layout = { ...layoutOf(), address: "fd00::4", member };
    return [formatDashboardUnits(layout), formatServerUnits("gateway", "/kelp", layout)].join();
  };
  expect(unitsOf(true)).toContain("ListenStream=[::]:9080\n");
  expect(unitsOf(true)).toContain("BindsTo=kelp.socket\nAfter=kelp.socket\n");
  expect(unitsOf(false)).not.toContain("kelp.socket");
});

linuxTest("a metadata disk changes its owner only if it holds nothing else", async () => {
  const mount = temporaryDirectory();
  const metadata = metadataPathOf(mount, randomUUID());
  const layout = { ...layoutOf(), daemons: [{ name: "osd.0", metadata }] };
  expect(await listOsdDisks(layout)).toEqual([]);
  await mkdir(metadata);
  expect(await listOsdDisks(layout)).toEqual([mount]);
  await mkdir(`${mount}/other`);
  expect(await listOsdDisks(layout)).toEqual([]);
});

test("the unit names only the disks that its sandbox would make read-only", () => {
  const unit = formatUnit(["kelp"], "/kelp", layoutOf("/mnt/a", "/home/b"));
  expect(unit).toContain("ReadWritePaths=/kelp -/home/b\n");
});

test.runIf(process.platform === "linux")(
  "N22: refuses directories that a restart erases",
  async () => {
    // /proc/self/root is a symbolic link to /.
    for (const path of ["/tmp", "/var/tmp/a/b", "/dev/shm", "/proc/self/root/var/tmp/a"])
      await expect(requirePersistent(["/var/lib/kelp", path])).rejects.toMatchObject({
        code: "INVALID",
      });
    await requirePersistent(["/var/lib/kelp", "/var/tmp2", "/mnt/tmp", undefined]);
  },
);
