/** The recorded directories and disks of a bootstrapped and a joined host. Needs root. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Machine } from "../../agent/host/machine.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { createContent, USER } from "./sample-data.ts";

export const HOST_ARCHIVES = "test/campaigns/upgrade/releases/hosts";
export const HOST_PATHS = ["host1", "host2"].flatMap((host) => [`${host}/var`, `${host}/mnt`]);
const POLL = { intervalMs: 1_000, timeoutMs: 180_000 };

/** The hosts store their addresses, so they share the loopback device of a new network namespace. */
export class SampleHosts {
  readonly #net = new NetHosts(1);
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
    writeFileSync(join(root, "sample"), createContent(100 << 10, 40));
  }

  /** Runs a script in the directory that has the file `sample`, with this process's clock. */
  run(number: number, script: string): Promise<string> {
    const clock = Object.entries(process.env)
      .filter(([name]) => name === "LD_PRELOAD" || name.startsWith("FAKETIME"))
      .map(([name, value]) => `export ${name}='${value}'`);
    return this.#machine(number).run([...clock, `cd ${this.#root}`, script].join("\n"));
  }

  /** Sets up a host with the token of host `sponsor`. */
  async join(number: number, sponsor: number): Promise<void> {
    const token = await this.run(
      sponsor,
      "kelp host add --roles monitor,osd,gateway,nbd,nfs --token-only",
    );
    await this.run(
      number,
      `kelp join --address 127.0.0.${number} ${token.trim()} --disk /mnt/disk1`,
    );
  }

  /** Repeats a script on host1 until it succeeds. */
  async waitUntil(script: string): Promise<void> {
    let problem = "";
    const probe = () =>
      this.run(1, script).then(
        () => true,
        (error) => {
          problem = `${error}`;
          return false;
        },
      );
    await waitFor(script, probe, { ...POLL, details: () => problem });
  }

  close(): void {
    this.#machine(1).kill();
    this.#net.remove();
  }

  #machine(number: number): Machine {
    const net = this.#net.host(1);
    return new Machine({ name: `host${number}`, root: this.#root, script: KELP_SCRIPT, net });
  }
}

/** Leaves both hosts stopped, with a schedule of locked backups to their own gateway. */
export async function createHostData(hosts: SampleHosts): Promise<void> {
  const keys = `--access-key ${USER.accessKey} --secret-key ${USER.secretKey}`;
  await hosts.run(1, "kelp bootstrap --address 127.0.0.1 --disk /mnt/disk1");
  await hosts.join(2, 1);
  await hosts.run(
    1,
    `kelp user create ${USER.name} ${keys}
    kelp bucket create photos; kelp s3 cp sample s3://photos/sample
    kelp remote create self https://127.0.0.1:9000 ${keys} --ca-file /var/lib/kelp/tls/ca.pem
    kelp backup enable self/backups --yes; kelp backup key | kelp backup key --check -`,
  );
  await hosts.waitUntil("kelp backup status | grep 'photos  *protected'");
  await hosts.waitUntil("kelp osd ok-to-stop 0");
  for (const number of [2, 1]) await hosts.run(number, "kelp down --yes");
}
