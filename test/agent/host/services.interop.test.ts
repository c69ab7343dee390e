/** `kelp bootstrap` with other programs: systemd's tools, and Apache ZooKeeper as the coordinator. */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { useCleanup } from "../../support/cleanup.ts";
import { Ensemble } from "../../support/cluster/ensemble.ts";
import { APACHE, APACHE_TOOL, INTEROP_SETTINGS } from "../../support/cluster/server-kind.ts";
import { interopTool } from "../../support/interop.ts";
import { useTemporaryDirectory } from "../../support/temporary-directory.ts";
import { Machine } from "./machine.ts";

const OPTIONS = { timeout: 240_000, skip: spawnSync("unshare", ["-mu", "true"]).status !== 0 };
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

/** Hosts use fixed ports, so each gets a loopback address that no other test has. */
const addressOf = (number: number): string => `127.78.${process.pid % 250}.${number}`;

function createMachine(name: string, mounts: Record<string, string> = {}): Machine {
  const script = "/mnt/kelp/dist/cli/main.js";
  const machine = new Machine({
    name,
    root,
    script,
    mounts: { "/mnt/kelp": process.cwd(), ...mounts },
  });
  onCleanup(async () => {
    await machine.try("kelp down");
    machine.kill();
  });
  return machine;
}

/** Stands in for systemd: `enable --now` starts the unit's ExecStart as the unit's user. */
const SYSTEMCTL = `
setting() { sed -n "s/^$1=//p" /etc/systemd/system/kelp.service; }
case $1 in
  is-active) exit 3 ;;
  enable) setsid setpriv --reuid "$(setting User)" --regid "$(setting User)" --clear-groups \\
    --no-new-privs --bounding-set -all $(setting ExecStart) > /dev/null 2>&1 & ;;
esac`;

interopTool({ command: "systemd-analyze", debianPackage: "systemd" })("--systemd", () => {
  test("resumes a killed bootstrap, and installs a valid unit that works", OPTIONS, async () => {
    const etc = join(root, "etc");
    execFileSync("cp", ["-a", "/etc", etc]);
    const host = createMachine("host1", { "/etc": etc });
    host.install("systemctl", SYSTEMCTL);
    const bootstrap = `kelp bootstrap --address ${addressOf(1)} --disk /mnt/disk1 --systemd`;
    await host.run(`${bootstrap} & until [ -e /var/lib/kelp/mon.1/kelp ]; do kill -0 $!; sleep 0.05; done
      kill -9 $!; while pgrep --ns $$ --nslist uts -x node; do sleep 0.1; done`);
    expect(existsSync(host.pathOf("var/lib/kelp/host.json"))).toBe(false);

    expect(await host.run(bootstrap)).toContain("--disk DIR --systemd");
    expect(statSync(`/proc/${host.listPids()[0]}`).uid).not.toBe(0);
    await host.run("kelp s3 mb s3://photos; kelp s3 cp /etc/passwd s3://photos/");
    const unit = "/etc/systemd/system/kelp.service";
    expect(readFileSync(join(root, unit), "utf8")).toContain(
      "ReadWritePaths=/var/lib/kelp -/mnt/disk1\n",
    );
    const verified = await host.try(`systemd-analyze verify --recursive-errors=no ${unit}`);
    expect(verified).toEqual({ isSuccess: true, out: "", err: "" });
    const report = await host.run(`systemd-analyze security --offline=true --threshold=20 ${unit}`);
    process.stdout.write(`${report.trim().split("\n").at(-1)}\n`);
  });
});

interopTool(APACHE_TOOL)("--coordinator", () => {
  test("hosts run standalone controllers against Apache ZooKeeper", OPTIONS, async () => {
    const ensemble = await Ensemble.start({ kind: APACHE, size: 1, settings: INTEROP_SETTINGS });
    onCleanup(() => ensemble.close());
    const [first, second] = [createMachine("host1"), createMachine("host2")];
    const coordinator = `--coordinator ${ensemble.connectString}/storage --coordinator-tls off`;
    const bootstrap = (number: number) =>
      `kelp bootstrap --address ${addressOf(number)} --disk /mnt/disk1 ${coordinator}`;
    expect((await first.try(bootstrap(2))).err).toContain("does not exist");
    await first.run(`kelp znode create /storage --server ${ensemble.connectString}`);
    const { token } = await first.json(bootstrap(2));
    expect((await second.try(bootstrap(3))).err).toContain("a cluster already exists");
    expect(existsSync(second.pathOf("var/lib/kelp"))).toBe(false);
    await second.run(`KELP_TOKEN=${token} kelp join --address ${addressOf(3)} --disk /mnt/disk1`);

    await first.run("kelp s3 mb s3://photos; kelp s3 cp /etc/passwd s3://photos/");
    expect(await second.run("kelp s3 ls s3://photos")).toContain("passwd");
    const { daemons } = await second.json("kelp restart --rolling --dry-run --force");
    expect(daemons.slice(0, 3)).toEqual(["controller.host1", "controller.host2", "osd.0"]);
    await first.run("kelp down");
    expect((await second.json("kelp status")).controller.name).toBe("controller.host2");
  });
});
