/** Runs the commands of the guides to hosts, with network namespaces as hosts. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { PASSWORD, startHttp, startSmtp } from "../../admin/alerts/receivers.ts";
import { NbdClient } from "../../block/nbd/nbd-client.ts";
import { NfsClient } from "../../fs/nfs/nfs-client.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport, NetHosts } from "../../harness/cluster/net-hosts.ts";
import { DEFAULT_TIMEOUT_MS, waitFor } from "../../harness/cluster/wait.ts";
import { listShellCommands } from "../../harness/guides.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { copyBuild, NEXT_RELEASE, patchToNextBuild } from "../../harness/next-build.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Machine } from "./machine.ts";
import { S3Load } from "./s3-load.ts";

const TIMEOUT_MS = 900_000;
const CONTENT = Buffer.alloc(4_096, "kelp");
const skipReason = checkNamespaceSupport();
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

const MANUAL = readdirSync("docs/manual").map((name) =>
  readFileSync(`docs/manual/${name}`, "utf8"),
);
const OTHER_PAGES = ["README.md", "docs/how-to/hosts.md"].map((path) => readFileSync(path, "utf8"));
const SECTIONS = new Map(
  [...MANUAL, ...OTHER_PAGES]
    .flatMap((text) => text.split(/^## /m))
    .map((section) => [section.split("\n", 1)[0] ?? "", section]),
);
const README_SERVERS = "Run on your own servers";

/** The commands of the manual that `Owner` does not run, by the test that does. */
const RUN_ELSEWHERE = [
  // The first test of this file.
  /^kelp (?:bootstrap .* \/dev\/sdd|host add |restart --rolling|versions)/,
  // test/campaigns/story, which has systemd, a floating address and block devices.
  /^(?:apt install \.|cp \/var\/lib\/kelp\/key |kelp (?:endpoint set|disk erase|host replace) )/,
  // test/campaigns/story/addresses.interop.test.ts
  /^kelp host (?:set-address|confirm-move)/,
  // test/campaigns/upgrade/packages.interop.test.ts
  /^apt install --allow-downgrades /,
];
/** These commands ask for confirmation on a terminal. */
const ASKS = /^kelp (?:disk (?:replace|rm)|history purge|backup restore|bucket set .* off)\b/;

function makeUnattended(line: string): string {
  if (ASKS.test(line)) return `${line} --yes`;
  // The doctor exits with 1 if the machine that runs the test has a problem.
  if (line.startsWith("kelp doctor")) return `${line} || [ $? = 1 ]`;
  return line;
}

function listCommands(heading: string): string[] {
  return listShellCommands(assertDefined(SECTIONS.get(heading), `the section "${heading}"`));
}

class Guide {
  /** The sections that name the hosts for their commands and have not been run, by heading. */
  readonly remaining = new Map([...SECTIONS].filter(([, text]) => text.includes("\n# On host")));
  readonly net = new NetHosts(5);
  readonly #machines: Machine[];
  #token = "";

  constructor(script: string) {
    this.#machines = this.net.hosts.map(
      (net, index) => new Machine({ name: `host${index + 1}`, root, script, net }),
    );
    onCleanup(() => {
      for (const machine of this.#machines) machine.kill();
      this.net.remove();
    });
  }

  host(number: number): Machine {
    return assertDefined(this.#machines[number - 1], `host${number}`);
  }

  /** Runs a section's first block, concurrently on the hosts that it names or else on host2. */
  async follow(heading: string): Promise<string> {
    const section = assertDefined(SECTIONS.get(heading), `the section "${heading}"`);
    this.remaining.delete(heading);
    let hosts = [this.host(2)];
    let output = "";
    for (const line of section.split("```")[1]?.trim().split("\n").slice(1) ?? []) {
      if (line.startsWith("# On ")) {
        hosts = (line.match(/\d/g) ?? []).map((number) => this.host(Number(number)));
        continue;
      }
      const command = line
        .replace("10.0.0.1", this.net.host(1).address)
        .replace("10.0.0.0", this.net.host(1).address.replace(/\d+$/, "0"))
        .replace(/(?: \/dev\/sd\w)+/, " /mnt/disk1")
        .replace("TOKEN", this.#token);
      const text = (await Promise.all(hosts.map((host) => host.run(command)))).join("");
      this.#token = /kelp1_\S+/.exec(text)?.[0] ?? this.#token;
      output += text;
    }
    return output;
  }

  async waitForHealth(): Promise<void> {
    let last = "";
    const probe = async () => {
      const { out, err } = await this.host(2).try("kelp health --detail");
      last = out + err;
      return out.startsWith("HEALTH_OK");
    };
    await waitFor("HEALTH_OK", probe, {
      intervalMs: 1_000,
      timeoutMs: 120_000,
      details: () => last,
    });
  }

  /** Returns the hosts that run a monitor. */
  async listMonitors(): Promise<string[]> {
    const hosts: { name: string; monitors: unknown[] }[] = await this.host(2).json("kelp host ls");
    return hosts.filter(({ monitors }) => monitors.length > 0).map(({ name }) => name);
  }

  async expectRefusal(number: number, line: string, message: RegExp): Promise<void> {
    const { isSuccess, err } = await this.host(number).try(line);
    expect(err.replaceAll("\n  ", " ")).toMatch(message);
    expect(isSuccess).toBe(false);
  }
}

/** Only prints the time, which depends on the test files that run beside this one. */
async function timed(label: string, work: () => Promise<unknown>): Promise<void> {
  const startMs = performance.now();
  await work();
  const tookMs = performance.now() - startMs;
  process.stdout.write(`multi-host: ${label}: ${(tookMs / 1_000).toFixed(1)} s\n`);
}

async function formCluster(guide: Guide): Promise<S3Load> {
  let banner = "";
  await timed("three hosts to HEALTH_OK", async () => {
    banner = await guide.follow("Create the cluster");
    // The controller raises this warning in the background, possibly after bootstrap returns.
    const readHealth = async () => (await guide.host(1).try("kelp health --detail")).out;
    await expect.poll(readHealth, { timeout: DEFAULT_TIMEOUT_MS }).toContain("POOL_NO_REDUNDANCY");
    await guide.follow("Join two more hosts");
    await guide.waitForHealth();
  });
  expect(await guide.follow("Check the cluster")).toMatch(/3 of 3 in quorum.*s3, nbd, nfs/s);
  await guide.follow("Create a bucket");
  expect(await guide.host(1).run("kelp pool info gateway.data size")).toMatch(/\b3\b/);
  await guide.expectRefusal(1, "kelp host rm host3", /--reduce-redundancy/);
  expect(banner).toMatch(/history +7d/);
  const load = new S3Load({
    endpoints: [1, 2, 3, 4].map((number) => `https://${guide.net.host(number).address}:9000`),
    bucket: "photos",
    ca: readFileSync(guide.host(1).pathOf("var/lib/kelp/tls/ca.pem"), "utf8"),
    credentials: {
      accessKeyId: /access key +(\S+)/.exec(banner)?.[1] ?? "",
      secretAccessKey: /secret key +(\S+)/.exec(banner)?.[1] ?? "",
    },
  });
  onCleanup(() => load.close());
  return load;
}

/** Opens the volume through one host, and mounts the file system from another. */
async function connectClients(guide: Guide, nbdHost: number, nfsHost: number) {
  const [ca, cert, key] = ["ca-cert", "client-cert", "client-key"].map((name) =>
    readFileSync(guide.host(2).pathOf(`mnt/hypervisor1/${name}.pem`)),
  );
  const nbd = await NbdClient.connect(`${guide.net.host(nbdHost).address}:10809`);
  await expect(nbd.open("disk")).rejects.toThrow();
  await nbd.startTls({ ca, cert, key, servername: "", host: guide.net.host(nbdHost).address });
  await nbd.open("disk");
  const mount = (usesPrivilegedPort: boolean) =>
    NfsClient.mount(`${guide.net.host(nfsHost).address}:2049`, "/shared", {
      reconnectMs: 200,
      usesPrivilegedPort,
    });
  const nfs = await mount(true);
  await expect(mount(false)).rejects.toThrow("ACCES");
  return { nbd, nfs };
}

async function writeVolumeAndFile(guide: Guide): Promise<void> {
  await guide.follow("Create a volume");
  await guide.follow("Create a file system");
  const { nbd, nfs } = await connectClients(guide, 1, 1);
  await nbd.write(0, CONTENT);
  await nfs.write(await nfs.create(nfs.root, "file"), 0, CONTENT);
  for (const client of [nbd, nfs]) client.close();
}

async function readVolumeAndFile(guide: Guide): Promise<void> {
  const { nbd, nfs } = await connectClients(guide, 4, 3);
  expect((await nbd.read(0, CONTENT.length)).data).toEqual(CONTENT);
  const file = await nfs.lookup(nfs.root, "file");
  expect((await nfs.getAttributes(file)).uid).toBe(65_534);
  expect(Buffer.from(await nfs.read(file, 0, CONTENT.length))).toEqual(CONTENT);
  for (const client of [nbd, nfs]) client.close();
}

async function replaceFirstHost(guide: Guide): Promise<void> {
  await timed("add host4", () => guide.follow("Add a host"));
  await guide.expectRefusal(2, "kelp host rm host1", /kelp host drain host1/);
  await timed("power off and remove host1", async () => {
    guide.net.host(1).disconnect();
    guide.host(1).kill();
    await guide.follow("Remove a dead host");
  });
  await expect
    .poll(async () => (await guide.host(2).try("kelp health --detail")).out)
    .toContain("FS_OFFLINE");
  // The standby on host2 precedes the active server in the list of hosts, but must be restarted after it.
  await guide.host(2).run("kelp host set host3 --nfs-listen 0.0.0.0:2049");
  await guide.follow("Choose a host's servers");
  expect(await guide.listMonitors()).toEqual(["host2", "host3", "host4"]);
  const leftovers = await guide.host(2).run("kelp auth ls; kelp osd tree");
  expect(leftovers).not.toMatch(/host1|osd\.0/);
}

/** Sends the request that the dashboard would send, to the admin API of host3. */
function postToDashboard(guide: Guide, path: string, body: object): Promise<string> {
  const json = JSON.stringify(body);
  return guide
    .host(3)
    .run(`key=$(kelp user key create default --api | awk '{print $3}' | paste -sd:)
    eval "$(kelp env)"
    curl -sS --cacert "$AWS_CA_BUNDLE" --user "$key" --json '${json}' \\
      https://${guide.net.host(3).address}:9080/v1${path}`);
}

async function addAndRemoveStorageHost(guide: Guide): Promise<void> {
  const host = guide.host(5);
  await timed("add host5", () => guide.follow("Add a host without the cluster key"));
  expect(existsSync(host.pathOf("var/lib/kelp/key"))).toBe(false);
  await guide.expectRefusal(5, "kelp status", /host5 .*--key-file/s);
  await guide.expectRefusal(2, "kelp disk add host5:/mnt", /overlaps disk/);
  const added = await guide.follow("Manage a host without the key");
  const [, osd] = /osd\.(\d+) added on host5/.exec(added) ?? [];
  await guide.host(3).run(`kelp osd kill ${osd}`);
  expect(await postToDashboard(guide, `/osds/${osd}/start`, {})).toContain(`osd.${osd} started`);
  const disk = { host: "host5", disk: "/mnt/disk3" };
  expect(await postToDashboard(guide, "/osds", disk)).toContain("no disk is mounted");
  await timed("drain and remove host5", () => guide.follow("Remove a host"));
  await waitFor("host5 has stopped", () => host.listPids().length === 0, { intervalMs: 200 });
  const listed = ["mnt/disk1", "mnt/disk2", "var/lib/kelp"].map((path) => host.pathOf(path));
  expect(listed.map((path) => readdirSync(path))).toEqual([[], [], ["log"]]);
}

async function upgrade(guide: Guide, build: string): Promise<void> {
  const listPids = () => [2, 3, 4].flatMap((number) => guide.host(number).listPids());
  const before = listPids();
  await patchToNextBuild(build);
  await timed("rolling upgrade", async () => {
    expect(await guide.follow("Restart the daemons")).toContain(NEXT_RELEASE);
  });
  // Only the parent process of each host remains.
  expect(listPids().filter((pid) => before.includes(pid))).toHaveLength(3);
}

/** Runs the manual's commands, with real values in place of the examples. */
class Owner {
  readonly guide = new Guide(KELP_SCRIPT);
  readonly remaining = new Set([
    ...MANUAL.flatMap(listShellCommands),
    ...listCommands(README_SERVERS),
  ]);
  readonly #values: [string | RegExp, string][] = [
    [/\/root\//g, ""],
    ["10.0.0.1", this.guide.net.ipOf(1)],
    ["10.0.0.0", this.guide.net.ipOf(0)],
    [/(?<=^kelp (?:bootstrap|join) .*--disk) .*/g, " /mnt/disk1"],
    ["add /dev/sde", "add host2:/mnt/disk2"],
    // The directories that stand for disks are not mount points.
    ["--disk /dev/sdd", "--disk /mnt/disk3 --force"],
  ];

  define(example: string | RegExp, value: string): void {
    this.#values.push([example, value]);
  }

  /** All hosts share the working directory, which stands for the owner's copies of files. */
  shell(number: number, script: string): Promise<string> {
    return this.guide.host(number).run(`cd ${root}\n${script}`);
  }

  async run(number: number, command = ""): Promise<string> {
    this.remaining.delete(command);
    const line = this.#values.reduce((text, [from, to]) => text.replaceAll(from, to), command);
    const input = line.includes("--password -") ? PASSWORD : "password";
    const script = `cd ${root}\necho '${input}' | ${makeUnattended(line)}`;
    const { isSuccess, out, err } = await this.guide.host(number).try(script);
    expect.soft(isSuccess, `${line}\n${out}${err}`).toBe(true);
    return out;
  }

  async follow(number: number, ...headings: string[]): Promise<string> {
    let output = "";
    for (const command of headings.flatMap(listCommands)) output += await this.run(number, command);
    return output;
  }
}

/** Grows host1 to three hosts, as the README does. host4 is the remote for backups. */
async function growFromOneDisk(owner: Owner): Promise<void> {
  const { net } = owner.guide;
  const [bootstrap, addDisk, joinHost] = listCommands(README_SERVERS);
  const [banner] = await Promise.all([
    owner.run(1, bootstrap),
    owner.shell(
      4,
      `kelp bootstrap --address ${net.ipOf(4)} --disk /mnt/disk1 --no-nbd --no-nfs
      kelp user create main-site --access-key KEY --secret-key password; kelp auth ca > vault.pem`,
    ),
  ]);
  owner.define("TOKEN --disk", `${/kelp1_\S+/.exec(banner)?.[0]} --disk`);
  owner.define(/vault\.example\.com(\S*)/g, `${net.ipOf(4)}:9000$1 --ca-file vault.pem`);
  await Promise.all([owner.run(2, joinHost), owner.run(3, joinHost)]);
  expect(await owner.run(2, addDisk)).toContain("osd.3");
  await owner.guide.waitForHealth();
  await owner.shell(1, "cp /var/lib/kelp/key kelp.key");
  await owner.run(1, listCommands("Save the cluster key").at(-1));
  await owner.run(1, listCommands("Give it a name").at(-1));
  await owner.follow(1, "Calculate the usable space", "Check the cluster");
}

async function setUpAlerts(owner: Owner): Promise<void> {
  const address = owner.guide.net.ipOf(254);
  const at = { address, port: 0, names: [address] };
  const [smtp, hook] = [await startSmtp({ at }), await startHttp({ at })];
  writeFileSync(join(root, "mail.pem"), smtp.ca);
  owner.define(/smtp\.example\.com(\S+)/g, `${smtp.host}$1 --ca-file mail.pem`);
  owner.define("https://checks.example.com", hook.url);
  owner.define("https://ntfy.sh", hook.url);
  await owner.follow(
    1,
    "# Get alerts",
    "Detect a dead cluster",
    "Check, change or remove a destination",
  );
  expect.soft(smtp.mails).not.toEqual([]);
  expect
    .soft(hook.requests.map(({ path }) => path))
    .toEqual(expect.arrayContaining(["/ping/TOKEN", "/TOPIC"]));
}

async function loseAndRestoreData(owner: Owner): Promise<void> {
  writeFileSync(join(root, "a.jpg"), CONTENT);
  await owner.follow(1, "Create a bucket", "Add users", "Create a volume", "Create a file system");
  await owner.shell(
    1,
    "kelp volume import a.jpg web; kelp bucket create cache; kelp s3 cp a.jpg s3://photos/passport.jpg",
  );
  await owner.follow(1, "Choose how long to keep history", "Set a budget");
  const nfs = await NfsClient.mount(`${owner.guide.net.ipOf(1)}:2049`, "/shared", {
    reconnectMs: 200,
    usesPrivilegedPort: true,
  });
  onCleanup(() => nfs.close());
  await nfs.write(await nfs.create(nfs.root, "reports"), 0, CONTENT);
  await owner.follow(1, "Set up backups");
  const readStatus = () => owner.follow(1, "Check what is protected");
  for (const subject of ["photos", "web", "shared"])
    await expect
      .poll(readStatus, { timeout: 180_000, interval: 3_000 })
      .toMatch(new RegExp(`${subject} .* protected`));

  owner.define(/--at (?:"[^"]*"|\S+)/g, `--at ${new Date().toISOString()}`);
  await nfs.remove(nfs.root, "reports");
  for (const heading of ["# Get data back", "Restore an object, a file or a volume"]) {
    await owner.shell(1, "kelp s3 rm s3://photos/2026/a.jpg");
    await owner.follow(1, heading);
    await owner.shell(1, "kelp s3 cp s3://photos/2026/a.jpg - | cmp - a.jpg");
  }
  await owner.shell(1, "kelp volume export web-old - | cmp - a.jpg");
  const file = await nfs.lookup(nfs.root, "reports");
  expect(Buffer.from(await nfs.read(file, 0, CONTENT.length))).toEqual(CONTENT);
  nfs.close();
  await owner.follow(1, "Free space, or erase data for good");
}

async function maintainCluster(owner: Owner): Promise<void> {
  const { guide } = owner;
  await owner.follow(2, "# Manage disks and capacity", "Replace a disk");
  await guide.waitForHealth();
  await owner.follow(2, "Remove a disk");
  await guide.waitForHealth();
  const [enter, reboot = "", exit] = listCommands("Reboot or repair a server");
  await owner.run(1, enter);
  guide.host(2).kill();
  guide.host(2).install(reboot, "kelp agent --detach");
  await owner.run(2, reboot);
  await owner.run(1, exit);
  await guide.waitForHealth();
  await owner.run(1, listCommands("Upgrade")[0]);
  await owner.follow(1, "Finish the upgrade", "The cluster is slow", "Report a bug");
  expect.soft(existsSync(join(root, "report.tar.gz"))).toBe(true);
}

async function recoverFromBackups(owner: Owner): Promise<void> {
  for (const number of [1, 2, 3]) owner.guide.host(number).kill();
  const keys = "--access-key KEY --secret-key password";
  await owner.shell(4, `kelp s3 cp --recursive s3://backups/ /mnt/copy ${keys}`);
  await owner.follow(4, "Get your data out without a cluster");
  expect.soft(readFileSync(join(root, "restored/buckets/photos/2026/a.jpg"))).toEqual(CONTENT);
  await owner.shell(5, `kelp bootstrap --address ${owner.guide.net.ipOf(5)} --disk /mnt/disk1`);
  await owner.follow(5, "Recover from a lost cluster");
  await owner.shell(5, "kelp s3 cp s3://photos/2026/a.jpg - | cmp - a.jpg");
}

describe.skipIf(skipReason !== undefined)(
  `the multi-host guide (${skipReason ?? "as root"})`,
  () => {
    test("works from start to end without losing a write", { timeout: TIMEOUT_MS }, async () => {
      const build = join(root, "build");
      await mkdir(build);
      const guide = new Guide(await copyBuild(build));
      const load = await formCluster(guide);
      await writeVolumeAndFile(guide);
      await replaceFirstHost(guide);
      await addAndRemoveStorageHost(guide);
      await upgrade(guide, build);
      await readVolumeAndFile(guide);
      await load.stop();
      const { errors, acknowledged, longestMs } = load;
      process.stdout.write(
        `multi-host: ${acknowledged.length} writes, longest request ${Math.round(longestMs)} ms\n`,
      );
      expect(errors).toEqual([]);
      expect(acknowledged.length).toBeGreaterThan(50);
      // Every host was first given the address of host1, which no longer exists.
      await timed("power loss on all hosts to HEALTH_OK", async () => {
        for (const number of [2, 3, 4]) guide.host(number).kill();
        await guide.follow("Stop and start a host");
        await guide.waitForHealth();
      });
      await load.verify();
      expect([...guide.remaining.keys()]).toEqual([]);
    });

    test("the other commands of the owner's manual work", { timeout: TIMEOUT_MS }, async () => {
      const owner = new Owner();
      await timed("grow from one disk", () => growFromOneDisk(owner));
      await timed("lose and restore data", () => loseAndRestoreData(owner));
      await timed("maintain the cluster", () => maintainCluster(owner));
      await timed("set up alerts", () => setUpAlerts(owner));
      await timed("recover from backups", () => recoverFromBackups(owner));
      const isRunElsewhere = (command: string) => RUN_ELSEWHERE.some((each) => each.test(command));
      expect([...owner.remaining].filter((command) => !isRunElsewhere(command))).toEqual([]);
    });
  },
);
