/** Runs the commands of the backup and replication guides on joined hosts, with network namespaces as hosts. */
import { readFileSync } from "node:fs";
import { beforeEach, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport, NetHosts } from "../../harness/cluster/net-hosts.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Machine } from "./machine.ts";

const { KELP_LONG } = process.env;
const SECTIONS = ["manual/backups", "how-to/replication"].flatMap((name) =>
  readFileSync(`docs/${name}.md`, "utf8").split(/^#+ /m),
);
const POLL = { timeout: 180_000, interval: 2_000 };
const KEYS = "--access-key KEY --secret-key password";
const SENDER_KEYS = "--access-key sender --secret-key password";
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

/** All hosts share the working directory, which stands for the operator's copies of files. */
function createHost(network: NetHosts, number: number) {
  const net = network.host(number);
  const machine = new Machine({ name: `host${number}`, root, script: KELP_SCRIPT, net });
  onCleanup(() => machine.kill());
  const run = (script: string) => machine.run(`cd ${root}\n${script}`);
  const start = (command = `bootstrap --address ${net.address}`) =>
    run(`kelp ${command} --disk /mnt/disk1 --no-nbd --no-nfs`);
  const follow = (heading: string, block = 0, keys = KEYS) => {
    const section = SECTIONS.find((text) => text.startsWith(heading));
    const script = assertDefined(section?.split(/```\w*/)[2 * block + 1], heading)
      .replace("vault.example.com", `${network.host(4).address}:9000 --ca-file vault.pem`)
      .replace("home.example.com", `${network.host(5).address}:9000 --ca-file home.pem`)
      .replace("--access-key KEY --secret-key -", keys);
    return run(script);
  };
  const waitFor = (command: string, text: RegExp | string) =>
    expect.poll(() => run(command), POLL).toMatch(text);
  return { net, machine, run, start, follow, waitFor };
}

test.runIf(KELP_LONG && !checkNamespaceSupport())(
  "the copies survive the loss of each host, and then of all",
  { timeout: 900_000 },
  async () => {
    const network = new NetHosts(5);
    onCleanup(network.remove);
    const host = (number: number) => createHost(network, number);
    const [first, second, third, vault, rebuilt] = [host(1), host(2), host(3), host(4), host(5)];
    const [banner] = await Promise.all([first.start(), vault.start()]);
    const join = `join ${/kelp1_\S+/.exec(banner)?.[0]}`;
    await Promise.all([second.start(join), third.start(join)]);
    await vault.run(`kelp user create main-site ${KEYS}; kelp auth ca > vault.pem`);
    await second.run(
      "head -c 2M /dev/urandom > data; kelp bucket create s3://photos; kelp volume create first --size 1M",
    );
    await second.follow("Set up backups");
    await vault.run(`kelp user create sender ${SENDER_KEYS}`);
    await second.run(
      `kelp remote create away https://${vault.net.address}:9000 --ca-file vault.pem ${SENDER_KEYS}`,
    );
    await second.run("kelp bucket replicate photos away/photos");
    await third.run("kelp backup enable --every 20s --keep 1h");

    // One of the hosts sends the versions, and one schedules the backups.
    for (const [name, lost, survivor] of [
      ["one", first, second],
      ["two", second, third],
      ["three", third, first],
    ] as const) {
      await survivor.waitFor("kelp health", "HEALTH_OK");
      lost.net.disconnect();
      await survivor.waitFor(`kelp s3 cp data s3://photos/${name}`, name);
      await survivor.run(`kelp volume import data ${name}`);
      await vault.waitFor(`kelp s3 ls s3://photos ${SENDER_KEYS}`, name);
      await survivor.waitFor(`kelp backup status | grep "^volume ${name}"`, " protected");
      lost.net.reconnect();
    }
    for (const { machine } of [first, second, third]) machine.kill();

    await rebuilt.start();
    await rebuilt.follow("Recover from a lost site");
    await rebuilt.run("kelp auth ca > home.pem");
    const [accessKey, secretKey] = Array.from(banner.matchAll(/ key {2}(\w+)/g), ([, key]) => key);
    await vault.follow("Recover from a lost site", 1);
    await vault.follow(
      "Recover from a lost site",
      2,
      `--access-key ${accessKey} --secret-key ${secretKey}`,
    );
    await rebuilt.run("kelp backup restore --from vault/backups --backup-key backup.key");
    await rebuilt.run("kelp volume export three - | cmp - data");
    await rebuilt.run("kelp bucket replicate photos away/photos");
    await rebuilt.run(
      `kelp s3 cp data s3://photos/four --access-key ${accessKey} --secret-key ${secretKey}`,
    );
    await vault.waitFor(`kelp s3 ls s3://photos ${SENDER_KEYS}`, "four");
    await rebuilt.run("kelp bucket import away/photos --as imported");
    for (const path of ["photos/one", "photos/three", "imported/two"])
      await rebuilt.run(`kelp s3 cp s3://${path} - | cmp - data`);
  },
);
