/** Blank and encrypted devices, on servers with systemd, udev and dm-crypt that run the Debian package. */
import { execFileSync, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { EXIT_CODE } from "../../../cli/args/errors.ts";
import { listRecipients } from "../../../cluster/auth/disk-keys.ts";
import { readKeyring } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { generateNextKey } from "../../../cluster/auth/secrets.ts";
import { loginOf } from "../../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { buildCurrentDeb } from "../../deploy/debs.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { describeWithLinux } from "../../interop/vm/linux-guest.ts";
import { GuestServer } from "./guest-server.ts";

const OPTIONS = { timeout: 45 * 60_000 };
const WAIT = { timeout: 300_000, interval: 3_000 };
const LEAN = "--no-nbd --no-nfs";
const MARKER = `marker-${randomUUID()}`;
const root = useTemporaryDirectory(beforeEach);

function createSite(...images: string[]): NetHosts {
  renameSync(buildCurrentDeb(root), join(root, "kelp.deb"));
  execFileSync("truncate", ["--size=2G", ...images], { cwd: root });
  // The random lines keep compression from hiding the marker.
  const lines = Array.from({ length: 2_000 }, () => `${MARKER} ${randomUUID()}\n`);
  writeFileSync(join(root, "secret"), lines.join(""));
  const net = new NetHosts(0);
  onTestFinished(net.remove);
  return net;
}

async function install(server: GuestServer, ...images: string[]): Promise<void> {
  server.reinstall();
  await server.powerOn(...images);
  await server.run("dpkg --install kelp.deb 2>&1 | tail -n 3");
}

function hasMarker(image: string): boolean {
  const { status } = spawnSync("grep", ["-qF", MARKER, join(root, image)]);
  expect([0, 1]).toContain(status);
  return status === 0;
}

const store = (host: GuestServer) =>
  host.run("kelp bucket create safe && kelp s3 cp secret s3://safe/secret");
const verify = (host: GuestServer) =>
  expect
    .poll(() => host.run("rm -f copy; kelp s3 cp s3://safe/secret copy && cmp secret copy"), WAIT)
    .toBeDefined();
const mountPointOf = (host: GuestServer, device: string) =>
  host.run(`lsblk -no MOUNTPOINT ${device}`);
const listFindings = async (host: GuestServer) =>
  (
    await host.run(
      "kelp doctor --json 2>/dev/null >report; grep -q certificates report && { grep -oE 'DISK_(UNENCRYPTED|KEY_OUTDATED|NOT_ERASED)' report || true; }",
    )
  )
    .split("\n")
    .filter(Boolean);

async function waitForOsds(host: GuestServer, up: number): Promise<void> {
  const count = `kelp status --json | python3 -c 'import json, sys; print(json.load(sys.stdin)["osds"]["up"])'`;
  await expect.poll(() => host.run(count), WAIT).toBe(`${up}`);
}

describeWithLinux("devices", () => {
  test("encrypted disks outlive a missed rotation and the system disk", OPTIONS, async () => {
    const host = new GuestServer(createSite("a", "b", "c"), 1, root);
    await install(host, "a", "b", "c");
    await host.run("kelp auth create-key first.key");
    const bootstrap = `kelp bootstrap --address ${host.address} ${LEAN} --encrypt first.key --disk /dev/ubd[b-d]`;
    for (const refused of ["", "/dev/ubda --yes", "--name BAD --yes"])
      await host.run(`! ${bootstrap} ${refused}`);
    expect(await host.run("wipefs /dev/ubd[b-d]")).toBe("");
    // Kill the command while the first device is unlocked and has no file system.
    await host.run("mkdir bin; printf '#!/bin/sh\\nkill -9 $PPID' >bin/mkfs.ext4; chmod +x bin/*");
    await host.run(`! PATH=/srv/bin:$PATH ${bootstrap} --yes &>/dev/null && ls /dev/mapper/kelp-*`);
    await host.run(`${bootstrap} --yes`);
    await store(host);
    await host.run("! setpriv --reuid=kelp head -c0 /var/lib/kelp-disks/*.key");

    await host.powerOff();
    await host.powerOn("c", "a", "b");
    await verify(host);
    expect(await host.run("grep -c /mnt/kelp /proc/mounts")).toBe("3");

    await host.powerOff();
    await host.powerOn("a", "b");
    await waitForOsds(host, 2);
    await verify(host);
    const rotate = "kelp auth rotate-cluster-key second.key --force";
    await host.run("kelp osd stop 2");
    await host.run(rotate);
    await host.run(`${rotate} --retire --yes`);
    await expect.poll(() => listFindings(host), WAIT).toEqual(["DISK_KEY_OUTDATED"]);

    await host.powerOff();
    await install(host, "b", "c", "a");
    await expect(
      host.run("kelp osd extract --dir /dev/ubdb --key-file first.key --out extract"),
    ).rejects.toThrow(/another cluster key/);
    await host.run("kelp cluster recover --key-file second.key --no-nfs --disk /dev/ubd[b-d]");
    await verify(host);
    await waitForOsds(host, 3);
    await expect.poll(() => listFindings(host), WAIT).toEqual([]);
    await host.powerOff();
    expect(["a", "b", "c"].filter(hasMarker)).toEqual([]);
  });

  test("the only disk outlives a forged key file and a damaged header", OPTIONS, async () => {
    const host = new GuestServer(createSite("a", "b"), 1, root);
    await install(host, "a", "b");
    await host.run("kelp auth create-key real.key");
    await host.run(
      `kelp bootstrap --address ${host.address} ${LEAN} --encrypt real.key --disk /dev/ubdb --yes`,
    );
    await store(host);

    const resealTo = (file: string) =>
      host.run(
        `cat ${file} >/var/lib/kelp/key && systemctl restart kelp-disk-keys && grep -o 'recipient[^,]*' /var/lib/kelp-disks/*.json`,
      );
    const { clusterKey } = await readKeyring(join(root, "real.key"));
    const forged = new Keyring(generateNextKey(clusterKey, REAL_MACHINE));
    writeFileSync(join(root, "forged.key"), forged.exportClusterKeys());
    const [real, other] = listRecipients(forged);
    await host.run("systemctl stop kelp kelp-disk-keys.path");
    expect(await resealTo("forged.key")).toContain(other);
    expect(await resealTo("real.key")).toContain(real);

    await host.run("systemctl stop 'kelp-unlock-*' && shred -n0 -zs1M /dev/ubdb");
    await host.run("systemctl start kelp");
    await waitForOsds(host, 0);
    for (const command of ["add", "replace 0 --disk"])
      await host.run(`kelp disk ${command} /dev/ubdb --yes; test $? = ${EXIT_CODE.rejected}`);
    await host.run(
      "cryptsetup -q luksHeaderRestore /dev/ubdb --header-backup-file /var/lib/kelp-disks/*.header",
    );
    await host.run("rm -f /var/lib/kelp-disks/* && kelp disk add /dev/ubdb");
    await verify(host);

    await host.run("install -do kelp /mnt/plain");
    expect(await host.run("kelp disk add host1:/mnt/plain")).toContain("not encrypted");
    const login = loginOf(new Keyring(clusterKey), "owner");
    await host.run(`kelp znode delete /kelp/disk-encryption --auth digest:${login}`);
    const state = "/var/lib/kelp-disks";
    await host.run(
      `unshare -m sh -c 'mount -o bind,ro ${state} ${state} && kelp disk add /dev/ubdc --yes'; test $? = 1`,
    );
    await host.run("kelp disk add /dev/ubdc --yes && cryptsetup isLuks /dev/ubdc");
  });

  test("a plain cluster is converted, and gains a storage-only host", OPTIONS, async () => {
    const net = createSite("plain", "new", "ssd", "x", "y");
    const [first, second] = [new GuestServer(net, 1, root), new GuestServer(net, 2, root)];
    await install(first, "plain", "new", "ssd");
    await first.run(`kelp bootstrap --address ${first.address} ${LEAN} --disk /dev/ubdb --yes`);
    await store(first);
    await first.powerOff();
    expect(hasMarker("plain")).toBe(true);
    await first.powerOn("plain", "new", "ssd");
    await verify(first);

    await first.run("kelp auth create-key wrong.key && ! kelp disk enable-encryption wrong.key");
    await first.run("cp /var/lib/kelp/key saved.key && kelp disk enable-encryption saved.key");
    expect(await listFindings(first)).toEqual(["DISK_UNENCRYPTED"]);
    await first.run("! kelp disk erase /dev/ubdb --yes");
    await first.run("kelp disk replace 0 --disk /dev/ubdc --metadata-disk /dev/ubdd --yes");
    await expect.poll(() => first.run("kelp disk erase /dev/ubdb --yes"), WAIT).toBeDefined();
    expect(await listFindings(first)).toEqual([]);

    await install(second, "x", "y");
    const join = async (options: string, disks: string) =>
      second.run(
        `kelp join ${await first.run(`kelp host add --token-only ${options}`)} --disk ${disks} --yes`,
      );
    await join("--roles osd", "/dev/ubdb");
    await first.run(`${(await second.run("kelp disk add /dev/ubdc --yes")).split("\n").at(-1)}`);
    await second.powerOff();
    await install(second, "x", "y");
    await join("--host host2", "/dev/ubd[bc]");
    await second.run("! test -e /var/lib/kelp/key");
    await waitForOsds(first, 3);

    const path = await mountPointOf(second, "/dev/ubdc");
    const keyFile = `/var/lib/kelp-disks/${path.split("/").at(-1)}.key`;
    await first.run(`kelp disk rm host2:${path} --reduce-redundancy --yes`);
    await second.run(
      `! kelp disk erase ${path} && cryptsetup open --test-passphrase -d ${keyFile} /dev/ubdc`,
    );
    await expect.poll(() => second.run(`kelp disk erase ${path} --yes`), WAIT).toBeDefined();
    expect(await second.run(`! test -e ${keyFile} && wipefs /dev/ubdc`)).toBe("");

    await second.run("cp /var/lib/kelp-disks/*.key disk.key");
    const rotate = "kelp auth rotate-cluster-key next.key --force";
    await first.run(`! ${rotate}`);
    await first.run(`${rotate} --confirm ${await second.run("cat /var/lib/kelp/tls/fingerprint")}`);
    await first.run(`${rotate} --retire --yes`);
    await expect.poll(() => listFindings(first), WAIT).toEqual([]);
    await second.run("! cryptsetup open --test-passphrase -d disk.key /dev/ubdb");
    await verify(first);
    for (const server of [second, first]) await server.powerOff();
    expect(["new", "ssd", "x", "y"].filter(hasMarker)).toEqual([]);
  });
});
