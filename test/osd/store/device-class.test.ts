import { mkdirSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { expect, test } from "vitest";
import { detectDeviceClass } from "../../../osd/store/device-class.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const ROTATIONAL = "queue/rotational";
const DEVICES: Record<string, Record<string, string>> = {
  sda: { [ROTATIONAL]: "1", "device/vendor": "ATA" },
  "sda/sda1": { partition: "1" },
  sdb: { [ROTATIONAL]: "1", "device/vendor": "QEMU" },
  nvme0n1: { [ROTATIONAL]: "0" },
  vda: { [ROTATIONAL]: "1" },
  loop0: { [ROTATIONAL]: "0" },
  md0: { [ROTATIONAL]: "0" },
  "dm-0": { [ROTATIONAL]: "1", "dm/name": "vg-fast" },
  "dm-1": { [ROTATIONAL]: "0" },
};
const MEMBERS = { md0: ["sda1", "nvme0n1"], "dm-0": ["nvme0n1"], "dm-1": ["md0"] };

test("classifies partitions, stacked devices and virtual disks", async () => {
  const root = realpathSync(temporaryDirectory());
  const prepare = (path: string) => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    return join(root, path);
  };
  const mounts = ["1 0 0:30 / / rw - overlay overlay rw"];
  const mount = (name: string, number: string, source: string) => {
    prepare(`my mounts/${name}/osd`);
    mounts.push(`2 1 ${number} / ${root}/my\\040mounts/${name} rw shared:1 - any ${source} rw`);
  };
  for (const [minor, [path, files]] of Object.entries(DEVICES).entries()) {
    for (const [file, text] of Object.entries(files))
      writeFileSync(prepare(`sys/devices/${path}/${file}`), `${text}\n`);
    for (const link of [`sys/class/block/${basename(path)}`, `sys/dev/block/8:${minor}`])
      symlinkSync(join(root, "sys/devices", path), prepare(link));
    mount(basename(path), `8:${minor}`, "/dev/root");
  }
  for (const [device, members] of Object.entries(MEMBERS)) {
    for (const name of members)
      symlinkSync(
        join(root, "sys/class/block", name),
        prepare(`sys/devices/${device}/slaves/${name}`),
      );
  }
  mount("btrfs", "0:41", "/dev/mapper/vg-fast");
  writeFileSync(prepare("proc/self/mountinfo"), `${mounts.join("\n")}\n`);
  const classesOf = async (...names: string[]) =>
    new Set(
      await Promise.all(
        names.map((name) => detectDeviceClass(join(root, "my mounts", name, "osd"), root)),
      ),
    );
  expect(await classesOf("sda", "sda1", "md0", "dm-1")).toEqual(new Set(["hdd"]));
  expect(await classesOf("nvme0n1", "dm-0", "btrfs")).toEqual(new Set(["ssd"]));
  expect(await classesOf("sdb", "vda", "loop0", "overlay")).toEqual(new Set([undefined]));
});
