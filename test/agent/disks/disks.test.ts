/** Disk diagnosis against a fake /proc, /sys and smartctl, and the checks of the root helper. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { DiskMonitor } from "../../../agent/disks/disk-monitor.ts";
import { whyNotTransferable } from "../../../agent/disks/helper.ts";
import { supportsSmart } from "../../../agent/disks/probe.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const DRIVES = [{ device: "/dev/sdzz", model: "ST8000", serial: "ZA1" }];
const CREATE_HOST = String.raw`
  mkdir -p disk ssd/osd proc/self sys/dev/block sys/sdzz/device sys/sdzz/sdzz1
  echo '{"cluster": "c", "osd": 3}' > disk/osd.json; echo 1 > ssd/osd/generation
  printf '1 0 8:0 / / rw - ext4 a rw\n2 1 8:17 / %s rw - ext4 b rw\n' $PWD/disk > proc/self/mountinfo
  ln -s ../../sdzz/sdzz1 sys/dev/block/8:17; echo 1 > sys/sdzz/sdzz1/partition
  echo ST8000 > sys/sdzz/device/model; printf '\0\200\0\5  ZA1' > sys/sdzz/device/vpd_pg80
  printf '#!/bin/sh\ncat %s; exit 8' $PWD/smart.json > smartctl; chmod +x smartctl`;

function createHost() {
  const root = temporaryDirectory();
  const shell = (script: string) => execFileSync("sh", ["-ec", script], { cwd: root });
  shell(CREATE_HOST);
  const { PATH } = process.env;
  vi.stubEnv("PATH", `${root}:${PATH}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  const createMonitor = (hungAfterMs = 10_000) =>
    new DiskMonitor({
      directory: root,
      root,
      cluster: "c",
      log: SILENT_LOG,
      listOsds: () => [{ id: 3, disk: `${root}/disk`, metadata: `${root}/ssd/osd` }],
      hungAfterMs,
    });
  const hasSavedDrives = () => existsSync(`${root}/drives`);
  const start = async (hungAfterMs?: number) => {
    const monitor = createMonitor(hungAfterMs);
    await monitor.start();
    await expect.poll(hasSavedDrives, { interval: 5 }).toBe(true);
    await monitor.close();
    return () => monitor.inspect(osdId(3));
  };
  return { shell, start, createMonitor, hasSavedDrives };
}

test("closing waits until the drives are saved", async () => {
  const { createMonitor, hasSavedDrives } = createHost();
  const monitor = createMonitor();
  await monitor.inspect(osdId(3));
  await monitor.close();
  expect(hasSavedDrives()).toBe(true);
});

test("a probe that ends after closing saves nothing", async () => {
  const { createMonitor, hasSavedDrives } = createHost();
  const monitor = createMonitor();
  const inspecting = monitor.inspect(osdId(3));
  await monitor.close();
  expect((await inspecting)[0]).toMatchObject({ drives: DRIVES });
  await monitor.close();
  expect(hasSavedDrives()).toBe(false);
});

test.each([
  ["ok", "ok", "true"],
  ["unmounted", "ok", "rm disk/osd.json; sed -i 2d proc/self/mountinfo"],
  ["unmounted", "ok", "sed -i s/3/4/ disk/osd.json; rm sys/sdzz/device/*"],
  ["failed", "ok", "rm -r disk sys; ln -s disk disk"],
  ["read-only", "ok", "sed -i 's/b rw/b rw,emergency_ro/' proc/self/mountinfo"],
  ["ok", "unmounted", "rm -r ssd/osd"],
])(
  "a restarted agent reports %s and %s, with the drive, after: %s",
  async (state, metadata, fault) => {
    const { shell, start } = createHost();
    await start();
    shell(fault);
    expect(await (await start())()).toMatchObject([
      { role: "data", state, drives: DRIVES, isSystemDisk: false },
      { role: "metadata", state: metadata, isSystemDisk: metadata === "ok" },
    ]);
  },
);

test("a disk that blocks is hung until it responds again", async () => {
  const { shell, start } = createHost();
  await start();
  shell("mv disk/osd.json .; mkfifo disk/osd.json");
  const inspect = await start(300);
  expect((await inspect())[0]).toMatchObject({ state: "hung", drives: DRIVES });
  shell("mv osd.json disk");
  await expect.poll(inspect, { timeout: 20_000 }).toMatchObject([{ state: "ok" }, { state: "ok" }]);
});

test.each([
  [true, "0/120", "ok"],
  [true, "8", "failing"],
  [false, "0", "failing"],
])("SMART passed=%s with %s pending sectors is %s", async (passed, pending, state) => {
  const { shell, start } = createHost();
  const table = JSON.stringify([{ id: 197, raw: { string: pending } }]);
  shell(
    `echo '{"smart_status": {"passed": ${passed}}, "ata_smart_attributes": {"table": ${table}}}' > smart.json`,
  );
  await expect.poll(await start()).toMatchObject([{ state, smart: expect.any(String) }, {}]);
});

test("N11: the helper hands over only an empty, separate file system", () => {
  const mount = { point: "/mnt/a", subtree: "/", type: "ext4" };
  const disk = { path: "/mnt/a", mount, owner: 0, names: ["lost+found"] };
  expect(whyNotTransferable(disk)).toBeUndefined();
  for (const change of [
    { path: "/usr/local", mount: { ...mount, point: "/usr/local" } },
    { path: "/mnt/a/b" },
    { mount: undefined },
    { mount: { ...mount, subtree: "/etc/cron.d" } },
    { mount: { ...mount, type: "tmpfs" } },
    { owner: 1_000 },
    { names: ["lost+found", "etc"] },
  ])
    expect(whyNotTransferable({ ...disk, ...change }), JSON.stringify(change)).toBeDefined();
});

test("N11: the helper runs smartctl only on drives", () => {
  const drives = ["/dev/sdab", "/dev/nvme0n1"];
  const others = ["/dev/watchdog", "/dev/shm/sda", "--drivedb=/tmp/sda", "/dev/sda\n"];
  expect([...drives, ...others].filter(supportsSmart)).toEqual(drives);
});
