/** Root installs the unit from a host.json that the unprivileged service can write. */
import { expect, test } from "vitest";
import { formatServerUnits, formatUnit, listOsdDisks } from "../../../agent/host/systemd.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { claimDirectory } from "../../../osd/daemon/data-directory.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";

const layoutOf = (...disks: string[]) => ({
  ...newLayout("x", {}),
  daemons: disks.map((disk, id) => ({ name: `osd.${id}`, disk })),
});

test("a disk path cannot add a line to the unit", () => {
  const layout = layoutOf("/mnt/a\nExecStartPre=+/bin/sh /var/lib/kelp/script\n#");
  expect(() => formatUnit(["kelp"], "/var/lib/kelp", layout)).toThrow(/control character/);
});

test("only directories that hold an OSD change their owner", async () => {
  const disk = temporaryDirectory();
  await claimDirectory(disk, "cluster");
  expect(listOsdDisks(layoutOf("/etc", `${disk}/missing`, disk))).toEqual([disk]);
});

test("a server's unit denies it the monitor's ports, but not its own", () => {
  const ports = { "mon.1 dashboard": 8443, "gateway.a": 9080 };
  const units = formatServerUnits("gateway", "/var/lib/kelp", { ports }).join();
  expect(units.match(/(?<=^SocketBindDeny=)\d+/gm)).toEqual(["2181", "2888", "6789", "8443"]);
});
