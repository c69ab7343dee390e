/** Installs, upgrades and removes the .deb in a systemd container that has no other Node. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { checkNamespaceSupport } from "../harness/cluster/net-hosts.ts";
import { interopTool } from "../harness/interop.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";
import { run } from "./containers.ts";
import { buildDebs } from "./debs.ts";

const { KELP_LONG } = process.env;
const WAIT = { timeout: 60_000, interval: 500 };
const TIMEOUT_MS = 300_000;
const ADDRESS = "198.18.0.1";
const CREATE_ROOT = `
  chmod 755 .; mkdir -p usr upper etc/systemd/system mnt/disk1 var/lib/dpkg/info var/log
  for each in bin sbin lib lib64; do ln -s usr/$each $each; done
  cp -L /etc/os-release /etc/passwd /etc/group /etc/login.defs /etc/hosts etc
  cp /var/lib/dpkg/status var/lib/dpkg; touch etc/machine-id`;

let initPid = "";

async function shell(script: string): Promise<string> {
  const enter = ["nsenter", "--all", "--target", initPid, "env", "-i", "PATH=/usr/sbin:/usr/bin"];
  return (await run([...enter, "sh", "-ec", script])).trim();
}

const install = (version: string) => shell(`dpkg --force-unsafe-io -i /kelp_${version}_*.deb`);
const listPids = (version: string) =>
  shell(`find /proc/[0-9]*/exe -lname '*/kelp-${version}*' | cut -d/ -f3`);

describe.runIf(KELP_LONG && !checkNamespaceSupport())("as root", { timeout: TIMEOUT_MS }, () => {
  interopTool({ command: "systemd-nspawn", debianPackage: "systemd-container" })("the .deb", () => {
    const root = useTemporaryDirectory(beforeAll);
    let exited: Promise<unknown>;
    beforeAll(async () => {
      execFileSync("sh", ["-ec", CREATE_ROOT], { cwd: root });
      buildDebs(root, ["1.0.0", "1.0.1"]);
      const options = `-D ${root} --overlay=/usr:${root}/upper:/usr --machine=kelp${process.pid} --private-network --register=no --keep-unit --console=pipe --boot systemd.unit=basic.target`;
      const nspawn = spawn("systemd-nspawn", options.split(" "), { stdio: "ignore" });
      exited = once(nspawn, "exit");
      await vi.waitFor(async () => {
        initPid = (await run(["pgrep", "-xP", `${nspawn.pid}`, "systemd"])).trim();
        await shell("systemctl is-active basic.target");
      }, WAIT);
      await shell(`ip address add ${ADDRESS}/32 dev lo; rm -f /usr/bin/node`);
    }, TIMEOUT_MS);
    afterAll(async () => {
      if (initPid !== "") process.kill(Number(initPid), "SIGKILL");
      await exited;
    });

    test("bootstraps a systemd service by default", async () => {
      await install("1.0.0");
      await shell(`kelp bootstrap --name host1 --address ${ADDRESS} --disk /mnt/disk1 --no-nbd --no-nfs
        kelp bucket create s3://photos; kelp s3 cp /etc/passwd s3://photos/`);
      expect(await shell("systemctl is-enabled kelp")).toBe("enabled");
    });

    test("an upgrade refreshes the units and leaves the daemons on the old release", async () => {
      const listDaemons = () =>
        shell("pgrep -af '^/usr/.*main.js (osd|monitor|gateway) run' | grep -v -e --worker-of");
      const pids = await listDaemons();
      await shell("sed -i /^ProtectClock/d /etc/systemd/system/kelp.service");
      await install("1.0.1");
      expect(await shell("systemctl show -P ProtectClock kelp")).toBe("yes");
      expect(await listDaemons()).toBe(pids);
      await shell(`curl -fsS --cacert /var/lib/kelp/tls/ca.pem https://${ADDRESS}:9080/`);
      // The disk helper runs briefly, and always from the current release.
      await expect.poll(() => listPids("1.0.1"), WAIT).toBe("");
    });

    test("further upgrades ignore host.json, and keep the release that is in use", async () => {
      const readUnits = () => shell("cat /etc/systemd/system/kelp*");
      const units = await readUnits();
      await shell(`cd /var/lib/kelp; sed -i.saved 's/9000\\b/22/; s|/mnt/disk1|/etc/ssh|' host.json
        grep /etc/ssh host.json; for each in 1 2; do dpkg --force-unsafe-io -i /kelp_1.0.1_*.deb; done
        mv host.json.saved host.json`);
      expect(await readUnits()).toBe(units);
      const releases = await shell("ls /usr/lib/kelp/releases");
      expect(releases.match(/1\.0\.\d/g)).toEqual(["1.0.0", "1.0.1", "1.0.1"]);
    });

    test("a rolling restart moves all but the supervisor to the new Node and code", async () => {
      await shell("kelp restart --rolling --force");
      const supervisor = await shell("cat /var/lib/kelp/agent.pid");
      await expect.poll(() => listPids("1.0.0"), WAIT).toBe(supervisor);
      await expect.poll(() => shell("kelp versions"), WAIT).not.toContain("1.0.0");
    });

    test("a purge stops the daemons and keeps their data", async () => {
      expect(await shell("dpkg --purge kelp; [ ! -e /usr/lib/kelp ]")).toContain("cluster key");
      expect(await listPids("")).toBe("");
      expect(await shell("find /etc/systemd -name 'kelp*'")).toBe("");
      await install("1.0.1");
      await shell("kelp agent --systemd");
      await expect.poll(() => shell("kelp s3 ls s3://photos"), WAIT).toContain("passwd");
    });
  });
});
