/** The playbook in deploy/ansible, over SSH, on three servers with systemd. */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { S3 } from "@aws-sdk/client-s3";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { buildCurrentDeb } from "../../deploy/debs.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { describeWithLinux } from "../../interop/vm/linux-guest.ts";
import { GuestServer } from "./guest-server.ts";
import { Server } from "./server.ts";

const TIMEOUT_MS = 30 * 60_000;
const SECRET = "a-declared-secret-key";
const FILE = `users:
  app: { keys: [{ accessKey: app-key, secretKey: { file: app-secret } }] }
buckets:
  photos: { owner: app }
`;
const { KELP_ANSIBLE_VENV = "/usr/local" } = process.env;
const PLAYBOOK = join(KELP_ANSIBLE_VENV, "bin/ansible-playbook");
const withAnsible = interopTool({ command: PLAYBOOK, stage: "ansible" });
const root = useTemporaryDirectory(beforeEach);
/** The hosts see this directory as /srv. */
const shared = () => join(root, "shared");

interface Host {
  readonly address: string;
  run(command: string): Promise<string>;
}

/** A guest has udev, which blank devices need. A container is several times as fast. */
async function startGuest(net: NetHosts, number: number): Promise<Host> {
  const server = new GuestServer(net, number, shared());
  execFileSync("truncate", ["--size=2G", join(shared(), `disk${number}`)]);
  server.reinstall();
  await server.powerOn(`disk${number}`);
  return server;
}

async function startContainer(hosts: NetHosts, number: number): Promise<Host> {
  const net = hosts.host(number);
  const server = new Server({ name: `host${number}`, root, net, diskCount: 1 });
  onTestFinished(() => server.remove());
  await server.powerOn();
  return { address: net.address, run: (command) => server.run(command) };
}

async function startHosts(net: NetHosts, start: typeof startGuest, disk: string) {
  onTestFinished(net.remove);
  mkdirSync(shared());
  writeFileSync(join(shared(), "hosts"), "127.0.0.1 localhost\n");
  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", join(shared(), "key")]);
  const deb = buildCurrentDeb(root);
  const hosts = await Promise.all([start(net, 1), start(net, 2), start(net, 3)]);
  for (const host of hosts) {
    await host.run("mkdir -p /run/sshd /root/.ssh && cp key.pub /root/.ssh/authorized_keys");
    await host.run("/usr/sbin/sshd -f /dev/null -h /srv/key -o 'Subsystem sftp internal-sftp'");
  }
  writeInventory(hosts, deb, disk);
  return hosts;
}

function writeInventory(servers: readonly Host[], deb: string, disk: string): void {
  const hosts = servers.map(({ address }, index) => [
    `host${index + 1}`,
    { ansible_host: address, kelp_address: address },
  ]);
  const vars = {
    ansible_user: "root",
    ansible_become: false,
    ansible_python_interpreter: "/usr/bin/python3",
    ansible_ssh_args: `-i ${shared()}/key -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null`,
    ansible_pipelining: true,
    kelp_package: deb,
    kelp_disks: [disk],
    kelp_roles: ["monitor", "osd", "gateway"],
    kelp_bootstrap_options: ["--no-nbd", "--no-nfs"],
    kelp_setup: join(root, "setup"),
  };
  const inventory = { kelp: { hosts: Object.fromEntries(hosts), vars } };
  writeFileSync(join(root, "inventory.json"), JSON.stringify(inventory));
  mkdirSync(vars.kelp_setup);
  writeFileSync(join(vars.kelp_setup, "kelp.yaml"), FILE);
  writeFileSync(join(vars.kelp_setup, "app-secret"), SECRET);
}

/** Returns the exit code, the last task that started, and the number of changes on all hosts. */
async function play(...args: string[]) {
  const log = join(root, "play.log");
  const command = [PLAYBOOK, "-v", "-i", join(root, "inventory.json"), "deploy/ansible/kelp.yaml"];
  const script = `"$@" </dev/null 2>&1 | tee ${log} >>.ci/out/ansible.log`;
  const env = { ANSIBLE_HOME: join(root, "ansible"), LC_ALL: "C.UTF-8" };
  const ansible = new Daemon(["bash", "-o", "pipefail", "-c", script, "-", ...command, ...args], {
    env,
  });
  onTestFinished(() => ansible.kill());
  await ansible.until("the play ends", () => !ansible.isRunning, { timeoutMs: TIMEOUT_MS });
  const output = readFileSync(log, "utf8");
  expect(output).not.toMatch(/kelp1_|secretKey"/);
  expect(output).not.toContain(SECRET);
  const counts = [...output.matchAll(/ changed=(\d+)/g)].map(([, count]) => Number(count));
  const task = [...output.matchAll(/^TASK \[(.*)\]/gm)].at(-1)?.[1];
  return { exitCode: ansible.exitCode, task, changes: counts.reduce((sum, each) => sum + each) };
}

const refusalAt = (task: RegExp) => ({
  exitCode: 2,
  task: expect.stringMatching(task),
  changes: 0,
});

async function playTwice([, second, third]: readonly [Host, Host, Host]): Promise<void> {
  expect(await play()).toMatchObject({ exitCode: 0, task: "Apply the file" });
  const query = async (command: string) =>
    JSON.parse(await second.run(`kelp ${command} --json 2>/dev/null`));
  expect(await query("status")).toMatchObject({ osds: { up: 3 } });
  expect(await query("host token ls")).toMatchObject([{ usesLeft: 0 }, { usesLeft: 0 }]);
  const s3 = new S3({
    endpoint: `https://${third.address}:9000`,
    region: "us-east-1",
    credentials: { accessKeyId: "app-key", secretAccessKey: SECRET },
    requestHandler: { httpsAgent: { ca: await second.run("cat /var/lib/kelp/tls/ca.pem") } },
  });
  onTestFinished(() => s3.destroy());
  const object = { Bucket: "photos", Key: "note" };
  await s3.putObject({ ...object, Body: "kept" });
  expect(await (await s3.getObject(object)).Body?.transformToString()).toBe("kept");
  expect(await play()).toEqual({ exitCode: 0, task: "Apply the file", changes: 0 });
}

async function testDevices(): Promise<void> {
  await playTwice(await startHosts(new NetHosts(0), startGuest, "/dev/ubdb"));
}

async function testRefusals(): Promise<void> {
  const hosts = await startHosts(new NetHosts(3), startContainer, "/mnt/disk1");
  const [first, second, third] = hosts;
  await playTwice(hosts);
  const repeat = `kelp bootstrap --address ${first.address} --disk /mnt/disk1 --json 2>/dev/null`;
  expect(JSON.parse(await first.run(repeat))).toMatchObject({ changed: false });

  await first.run("systemctl stop kelp && rm -r /var/lib/kelp");
  expect(await play()).toEqual(refusalAt(/second cluster/));
  expect(await play("--limit=host1")).toEqual(refusalAt(/every host/));
  for (const host of [second, third]) await host.run("kill $(cat /run/sshd.pid)");
  expect(await play()).toMatchObject({ exitCode: expect.toBeOneOf([2, 4]), changes: 0 });
  await first.run("[ ! -e /var/lib/kelp ]");
}

describeWithLinux("servers", () =>
  withAnsible("the playbook", () => {
    test("forms one cluster, and never a second", { timeout: TIMEOUT_MS }, testRefusals);
    test("sets up three hosts from blank devices", { timeout: TIMEOUT_MS }, testDevices);
  }),
);
