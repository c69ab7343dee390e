/** Runs the commands of the manual's first five pages on servers with Debian 13. */
import { execFileSync } from "node:child_process";
import { appendFileSync, copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import type { Diagnosis } from "../../../admin/view/diagnosis.ts";
import { PASSWORD, startHttp, startSmtp } from "../../admin/alerts/receivers.ts";
import { buildCurrentDeb } from "../../deploy/debs.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { describeWithLinux } from "../../interop/vm/linux-guest.ts";
import { Server } from "./server.ts";
import { Site, WAIT } from "./site.ts";

const TIMEOUT_MS = 25 * 60_000;

/**
 * Creates Debian's base system in $0, from this machine's mirror. The servers cannot reach the
 * mirror, so apt's cache gets the packages that the .deb in $1 depends on or recommends.
 */
const CREATE_SYSTEM = `
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed --quiet 1p)
  mmdebstrap --variant=important --include=dbus --aptopt="$(apt-config dump Acquire)" \\
    --skip=cleanup/apt --customize-hook="upload $1 /tmp/kelp.deb" \\
    --customize-hook='chroot "$1" apt-get install --yes --download-only --install-recommends /tmp/kelp.deb' \\
    trixie "$0" "$mirror"
  rm "$0/etc/hostname"
  echo 'APT::Get::Assume-Yes true;' > "$0/etc/apt/apt.conf"`;

const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

/** The servers have no time server, which `kelp doctor` reports. */
async function expectNoProblems(server: Server): Promise<void> {
  const listProblems = async () => {
    const output = await server.run("kelp doctor --json 2>/dev/null || true");
    const { checks }: Diagnosis = JSON.parse(output);
    return checks
      .flatMap(({ findings }) => findings)
      .filter(({ level, code }) => level !== "note" && code !== "CLOCK_NOT_SYNCHRONIZED");
  };
  await expect.poll(listProblems, { ...WAIT, timeout: 90_000 }).toEqual([]);
}

/** Runs the pages' shell blocks, on the servers that their comments name or else on the first. */
class Owner {
  readonly #servers: readonly Server[];
  readonly #adapt: (line: string) => string;
  #token = "";

  /** `adapt` fits a command to the servers' network and disks. */
  constructor(servers: readonly Server[], adapt: (line: string) => string) {
    this.#servers = servers;
    this.#adapt = adapt;
  }

  async follow(page: string): Promise<void> {
    const text = readFileSync(`docs/manual/${page}.md`, "utf8");
    for (const [, block = ""] of text.matchAll(/^```sh\n(.*?)\n```/gms)) {
      let servers = this.#servers.slice(0, 1);
      for (const line of block.split("\n")) {
        if (line.startsWith("# On "))
          servers = this.#servers.filter(({ name }) => line.includes(name));
        else for (const server of servers) await this.#run(server, line.replace(/ # .*/, ""));
      }
    }
  }

  async #run(server: Server, line: string): Promise<void> {
    if (line === "kelp doctor") return await expectNoProblems(server);
    const output = await server.run(this.#adapt(line).replace("join TOKEN", `join ${this.#token}`));
    this.#token = /kelp1_\S+/.exec(output)?.[0] ?? this.#token;
    process.stdout.write(`${server.name}# ${line}\n${output}\n`);
  }
}

/** Starts the mail and web servers that the page about alerts names. They have private CAs. */
async function startReceivers(site: Site) {
  const address = site.localize("10.0.0.254");
  const names = ["smtp.example.com", "checks.example.com", "ntfy.sh"];
  const smtp = await startSmtp({ at: { address, port: 587, names } });
  const web = await startHttp({ hasTls: true, at: { address, port: 443, names } });
  appendFileSync(join(site.directory, "hosts"), `${address} ${names.join(" ")}\n`);
  writeFileSync(join(site.directory, "smtp.pem"), smtp.ca);
  writeFileSync(join(site.directory, "web.pem"), web.ca);
  return { mails: smtp.mails, requests: web.requests };
}

function adaptToContainers(line: string): string {
  if (line.includes("smtp://")) return `echo '${PASSWORD}' | ${line} --ca-file smtp.pem`;
  if (line.includes("https://")) return `${line} --ca-file web.pem`;
  // A container has no udev, so Kelp takes only disks that are already mounted.
  return line.replace(/(?: \/dev\/sd\w)+/, " /mnt/disk*");
}

describeWithLinux("on Debian 13", () => {
  test("four servers outlive and report a power loss", { timeout: TIMEOUT_MS }, async () => {
    const [deb, system] = [buildCurrentDeb(root), join(root, "debian")];
    execFileSync("sh", ["-ec", CREATE_SYSTEM, system, deb]);
    const site = new Site(root, [3, 1, 1], system);
    onCleanup(() => site.close(".ci/out/manual"));
    const host4 = new Server({ name: "host4", root, net: site.spareNets[0], diskCount: 1, system });
    onCleanup(() => host4.remove());
    const [host1, host2, host3] = site.servers;
    const servers = [host1, host2, host3, host4];
    const owner = new Owner(servers, (line) => site.localize(adaptToContainers(line)));
    copyFileSync(deb, join(site.directory, basename(deb)));
    copyFileSync("LICENSE", join(site.directory, "a.jpg"));
    for (const server of servers) await server.powerOn();
    expect(await host1.run("cat /etc/debian_version")).toMatch(/^13\./);

    await owner.follow("plan");
    await owner.follow("first-server");
    for (const server of servers.slice(1)) await site.follow(server, "apt install ./kelp_*.deb");
    await host2.run("kelp plan 2x8TB 2x8TB 8TB,4TB");
    await owner.follow("more-servers");
    await site.waitForHealth();
    expect(JSON.parse(await host1.run("kelp status --json"))).toMatchObject({
      osds: { up: 6 },
      tolerance: { service: { hosts: 1 } },
    });
    await expectNoProblems(host2);
    await owner.follow("store-data");
    await site.connectClients();
    const { mails, requests } = await startReceivers(site);
    await owner.follow("alerts");
    await expect.poll(() => requests.map(({ path }) => path), WAIT).toContain("/ping/TOKEN");

    const holder = await site.waitForHolder();
    await holder.cutPower();
    mails.length = 0;
    await site.resume(`the power loss of ${holder.name}`);
    await expect.poll(() => mails.join(), WAIT).toContain(holder.name);
    await holder.powerOn();
    await site.waitForHealth();
    site.log(await site.clients.verify());
    await host2.run("kelp s3 cat s3://photos/2026/a.jpg | cmp a.jpg");
    for (const server of servers)
      expect(await server.run("systemctl list-units --failed --quiet 'kelp*'")).toBe("");
  });
});
