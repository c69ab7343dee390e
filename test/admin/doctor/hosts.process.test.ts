/** `kelp doctor` on two joined hosts in network namespaces, one of them without the cluster key. */
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import type { Diagnosis } from "../../../admin/view/diagnosis.ts";
import { Machine } from "../../agent/host/machine.ts";
import { checkNamespaceSupport, NetHosts } from "../../harness/cluster/net-hosts.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const root = useTemporaryDirectory(beforeAll);
const { KELP_LONG } = process.env;

test.runIf(KELP_LONG && checkNamespaceSupport() === undefined)(
  "finds real faults, with and without a quorum",
  { timeout: 200_000 },
  async () => {
    const net = new NetHosts(2);
    const create = (id: number) =>
      new Machine({ name: `host${id}`, root, script: KELP_SCRIPT, net: net.host(id) });
    const [host1, host2] = [create(1), create(2)];
    onTestFinished(() => {
      for (const host of [host1, host2]) host.kill();
      net.remove();
    });
    const doctor = async () => {
      const { out } = await host1.try("kelp doctor --json --bundle /mnt/report.tgz");
      const findings = (JSON.parse(out) as Diagnosis).checks.flatMap((check) => check.findings);
      return findings.map(({ code, subject }) => `${code} ${subject}`);
    };
    host1.install("timedatectl", "echo yes");
    host2.install("timedatectl", "echo no");
    const banner = await host1.run(
      `kelp bootstrap --address ${net.host(1).address} --disk /mnt/disk1`,
    );
    const { token } = await host1.json("kelp host add --token-only --roles osd");
    writeFileSync(
      host2.pathOf("mnt/skew.cjs"),
      "const { now } = Date; Date.now = () => now() + 20000;",
    );
    await host2.run(
      `ulimit -n 4096; NODE_OPTIONS="-r /mnt/skew.cjs" kelp join ${token} --disk /mnt/disk1`,
    );
    net.host(1).setFirewall([`INPUT -s ${net.host(2).address} -p tcp --dport 9000 -j DROP`]);

    const ofHost2 = ["CLOCK_OFFSET host2", "CLOCK_NOT_SYNCHRONIZED host2", "OPEN_FILES_LOW host2"];
    // Daemons may still be starting, and the speed of the disk and the age of Node are unknown.
    const isRelevant = (finding: string) =>
      finding.startsWith("NOT_CHECKED") || !/ cluster$|^SYNC_SLOW|^NODE_END_OF_LIFE/.test(finding);
    await expect
      .poll(async () => (await doctor()).filter(isRelevant).toSorted())
      .toEqual([...ofHost2, "PORT_BLOCKED host1"].toSorted());
    expect(statSync(host1.pathOf("mnt/report.tgz")).mode & 0o777).toBe(0o600);
    const read = (file: string) => readFileSync(host1.pathOf(`var/lib/kelp/${file}`), "utf8");
    const secrets = [
      token,
      /secret key {1,9}(\S+)/.exec(banner)?.[1],
      read("key").trim(),
      read("tls/osd.0.pem").split("\n")[2],
    ];
    const contents = await host1.run("tar -xzOf /mnt/report.tgz");
    for (const secret of secrets) expect(contents.includes(secret ?? "")).toBe(false);

    host1.kill();
    expect(await doctor()).toEqual(
      expect.arrayContaining(["NO_QUORUM cluster", "AGENT_UNREACHABLE host1", ...ofHost2]),
    );
    for (const [host, name] of Object.entries({ host1: "mon.1", host2: "osd.1" })) {
      const log = await host1.run(
        `tar -xzOf /mnt/report.tgz kelp-report/hosts/${host}/${name}.log`,
      );
      expect(log).toContain(`"hostname":"${host}"`);
    }
  },
);
