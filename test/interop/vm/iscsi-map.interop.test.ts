/** `kelp volume map` and `unmap` in a Linux guest, following docs/how-to/volumes.md. */
import { expect, test } from "vitest";
import { type IscsiSite, readGuide, startIscsiSite } from "./iscsi-site.ts";
import { describeWithLinux, startMultipath } from "./linux-guest.ts";

const MIB = 2 ** 20;
const OTHER = "iqn.2000-01.test.example:other";
const SESSIONS_FAILED =
  "while grep -q LOGGED_IN /sys/class/iscsi_session/*/state; do sleep 0.2; done";

async function expectUnmapped({ guest, volume }: IscsiSite): Promise<void> {
  const leftovers = "/sys/class/iscsi_session/* /sys/block/{sd,dm}* /etc/iscsi/nodes/*";
  expect(await guest.run(`shopt -s nullglob; echo ${leftovers}`)).toBe("");
  expect((await volume("info", "data")).initiators).toEqual([]);
}

/** Starts a write, and waits until it is blocked. Returns a function that awaits its exit status. */
async function queueWrite({ guest }: IscsiSite, path: string, text: string) {
  await guest.run(`${SESSIONS_FAILED}; rm -f status pid; echo ${text} >input`);
  const write = `dd if=input of=${path} bs=4k conv=sync,notrunc oflag=direct`;
  await guest.run(`(${write} & echo $! >pid; wait $!; echo $? >status) &>/dev/null &`);
  await guest.run("until [ -s pid ] && grep -q '(dd) D' /proc/$(<pid)/stat; do sleep 0.2; done");
  return () => guest.run("until [ -s status ]; do sleep 0.2; done; cat status");
}

describeWithLinux("kelp volume map", () => {
  test("with multipath, picks up growth and new servers, and never revives revoked writes", async () => {
    const site = await startIscsiSite();
    const { guest, run, volume } = site;
    await startMultipath(guest);
    await run(readGuide("Map a volume"));
    await guest.run("echo before | dd of=/mnt/file bs=4k conv=sync,fsync");
    await expect(run("kelp volume unmap data")).rejects.toThrow("/dev/dm-0 is mounted");

    await site.startServer();
    await run(readGuide("Grow a mapped volume"));
    expect(await guest.run("df -h --output=size /mnt")).toContain("2.0G");
    expect(await guest.run("ls /sys/block/dm-0/slaves")).toBe("sda\nsdb\nsdc");

    await volume("revoke", "data", site.initiator);
    const finishWrite = await queueWrite(site, "/mnt/file", "after");
    await expect(run("kelp volume map data")).rejects.toThrow("/dev/dm-0 is mounted");
    expect((await volume("info", "data")).initiators).toEqual([]);
    await expect(run("kelp volume unmap data")).rejects.toThrow("/dev/dm-0 is mounted");
    expect(await finishWrite()).toBe("1");
    await guest.run("umount /mnt");

    site.host.setFirewall(["INPUT -p tcp --dport 3260 -j DROP"]);
    const output = await run("mount $(kelp volume map data) /mnt");
    expect(output).toContain(`no path to ${site.host.address}:3260`);
    expect(await guest.run("head -1 /mnt/file")).toBe("before");
    await run(readGuide("Unmap a volume"));
    await expectUnmapped(site);
  });

  test("with a single path, survives a server restart, discards, and enforces access", async () => {
    const site = await startIscsiSite();
    const { guest, run, volume } = site;
    await volume("create", "data", "--size", "64M");
    const mapping = JSON.parse(await run("kelp volume map data --json 2>/dev/null"));
    expect(mapping).toMatchObject({ device: "/dev/sda", size: 64 * MIB, portals: { length: 1 } });

    await guest.run("dd if=/dev/urandom of=/dev/sda bs=1M count=4 oflag=direct");
    expect(await site.measure("data")).toMatchObject([{ totalBytes: 4 * MIB }]);
    await guest.run("blkdiscard -f /dev/sda && cmp -n 4M /dev/sda /dev/zero");
    expect(await site.measure("data")).toMatchObject([{ totalBytes: 0 }]);

    await site.serverAt(mapping.portals[0]).kill();
    const finishWrite = await queueWrite(site, "/dev/sda", "restarted");
    await expect(run("kelp volume unmap data")).rejects.toThrow("is open in process");
    await site.startServer(mapping.portals[0]);
    expect(await finishWrite()).toBe("0");
    await run("kelp volume unmap data");
    await expectUnmapped(site);

    await volume("grant", "data", OTHER, "--read-only");
    await expect(run("kelp volume map data")).rejects.toThrow(`${OTHER} has access`);
    await run("kelp volume map data --read-only --shared");
    expect(await guest.run("head -1 /dev/sda; blockdev --getro /dev/sda")).toBe("restarted\n1");
    for (const initiator of [OTHER, site.initiator]) await volume("revoke", "data", initiator);
    await run(`${SESSIONS_FAILED}; kelp volume unmap data`);
    await expectUnmapped(site);
  });
});
