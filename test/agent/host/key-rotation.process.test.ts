/** Rotates the cluster key of joined hosts. Hosts 1 to 3 run monitors, and others only an OSD. */
import { once } from "node:events";
import { copyFileSync, readFileSync } from "node:fs";
import { connect } from "node:tls";
import { beforeEach, expect, test } from "vitest";
import { formatPrivateKey } from "../../../cluster/auth/credential.ts";
import { readKeyring } from "../../../cluster/auth/key-file.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { loginOf } from "../../../cluster/coordination/identity.ts";
import { CREDENTIALS_PATH } from "../../../cluster/coordination/paths.ts";
import { decodeRefusal } from "../../../cluster/net/tls.ts";
import { NbdClient } from "../../block/nbd/nbd-client.ts";
import {
  expectEncryptedObjects,
  openS3,
  putEncryptedObjects,
} from "../../cli/commands/auth/encrypted-objects.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport, NetHosts } from "../../harness/cluster/net-hosts.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Machine } from "./machine.ts";
import { S3Load } from "./s3-load.ts";

const { KELP_LONG } = process.env;
const ROTATE = "kelp auth rotate-cluster-key /mnt/new.key --skip host5";
const MAX_RUNS = 100;
/** The ports of the monitor's clients and peers, the agent, the controller, and the OSD's data and heartbeats. */
const PORTS = [2181, 2888, 6788, 6789, 6800, 6801];
/** Runs a command, and kills it shortly after it announces a step that no earlier run has reached. */
const KILL_AT_NEW_STEP = `
rm -f /mnt/progress; mkfifo /mnt/progress; touch /mnt/steps
"$@" 2> /mnt/progress &
while read -r line; do
  echo "$line" >&2
  case "$line" in Stage*) stage="$line" ;; *restarting*|updating*|encrypting*|"waiting for"*) ;; *) continue ;; esac
  step="$stage: \${line#*] }"
  if ! grep -qxF "$step" /mnt/steps; then echo "$step" >> /mnt/steps; sleep 0.1; kill -9 $!; echo killed; exit; fi
done < /mnt/progress
wait $!`;

const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

async function runWithKills(host: Machine, command: string): Promise<void> {
  for (let run = 0; run < MAX_RUNS; run++) {
    if (!(await host.run(`kill-at-new-step ${command}`)).includes("killed")) return;
  }
  expect.unreachable("the rotation makes no progress");
}

async function waitForHealth(host: Machine): Promise<void> {
  let last = "";
  const probe = async () => {
    const { out, err } = await host.try("kelp health --detail");
    last = out + err;
    return out.startsWith("HEALTH_OK");
  };
  await waitFor("HEALTH_OK", probe, { intervalMs: 3_000, timeoutMs: 300_000, details: () => last });
}

/** Unlike Kelp's own clients, a thief does not check the server's certificate. */
async function expectRefusal(keyring: Keyring, host: string, port: number): Promise<void> {
  const { privateKey, certificate } = await keyring.certificate();
  const identity = { key: formatPrivateKey(privateKey), cert: certificate.toString() };
  const socket = connect({ host, port, ...identity, rejectUnauthorized: false });
  const [chunk] = await once(socket, "data", { signal: AbortSignal.timeout(30_000) });
  socket.destroy();
  expect(decodeRefusal(chunk), `${host}:${port}`).toBeDefined();
}

async function connectNbd(host: string, directory: string, caDirectory = directory): Promise<void> {
  const [cert, key] = ["cert", "key"].map((name) =>
    readFileSync(`${directory}/client-${name}.pem`),
  );
  const ca = readFileSync(`${caDirectory}/ca-cert.pem`);
  const nbd = await NbdClient.connect(`${host}:10809`);
  await nbd.startTls({ ca, cert, key, servername: "", host });
  await nbd.open("disk").finally(() => nbd.socket.destroy());
}

/** Follows "Recover all monitors" in docs/how-to/deploy.md. */
async function loseAndRecoverMonitors(first: Machine, machines: readonly Machine[]): Promise<void> {
  // An earlier snapshot would revoke the credentials of a host that has just been rekeyed.
  const login = loginOf(await readKeyring(first.pathOf("mnt/new.key")), "owner");
  const { mzxid } = await first.json(`kelp znode info ${CREDENTIALS_PATH} --auth digest:${login}`);
  const isStored = async () =>
    (await first.json("kelp cluster snapshots"))[0].zxid >= Number(mzxid);
  await waitFor("a snapshot has the credentials", isStored, { timeoutMs: 120_000 });
  for (const machine of machines) machine.kill();
  for (const [index, machine] of machines.entries()) {
    await machine.run("rm -rf /var/lib/kelp/mon.*/kelp");
    await machine.run(`kelp osd extract --dir /mnt/disk1 --out ${root}/${index}.extract`);
  }
  await first.run(
    `kelp cluster recover ${root}/*.extract --key-file /mnt/new.key --out ${root}/tree`,
  );
  for (const machine of machines.slice(0, 3))
    await machine.run(`kelp monitor restore ${root}/tree --config /var/lib/kelp/mon.*/zoo.cfg`);
  await Promise.all(machines.map((machine) => machine.run("kelp agent --detach")));
  await waitForHealth(first);
}

async function formCluster(count: number) {
  const net = new NetHosts(count);
  const machines = net.hosts.map(
    (net, index) => new Machine({ name: `host${index + 1}`, root, script: KELP_SCRIPT, net }),
  );
  onCleanup(() => {
    for (const machine of machines) machine.kill();
    net.remove();
  });
  const host = (number: number) => assertDefined(machines[number - 1], `host${number}`);
  const addresses = [1, 2, 3].map((number) => net.host(number).address);
  const { s3 } = await host(1).json(`kelp bootstrap --address ${addresses[0]} --disk /mnt/disk1`);
  for (let number = 2; number <= count; number++) {
    const { token } = await host(1).json(
      `kelp host add --token-only --roles ${number > 3 ? "osd" : "monitor,osd,gateway"}`,
    );
    await host(number).run(`kelp join ${token} --disk /mnt/disk1`);
  }
  await waitForHealth(host(1));
  return { machines, host, addresses, s3 };
}

const longTest = test.skipIf(!KELP_LONG || checkNamespaceSupport() !== undefined);

longTest(
  "a rotation that is killed at each step loses no data, and locks out the old key",
  { timeout: 3_600_000 },
  async () => {
    const { machines, host, addresses, s3 } = await formCluster(5);
    const first = host(1);
    const read = (number: number, path: string) => readFileSync(host(number).pathOf(path), "utf8");
    await first.run(
      "kelp gateway kms create payroll; kelp auth create alice --role admin --out /mnt/alice",
    );
    await putEncryptedObjects(openS3(s3, await first.run("kelp auth ca")));
    const stolen = await Promise.all(
      ["var/lib/kelp/key", "var/lib/kelp/tls/osd.0.pem", "mnt/alice"].map((path) =>
        readKeyring(first.pathOf(path)),
      ),
    );
    await host(5).run("kelp down --yes");
    await first.run("kelp osd out 4");

    expect((await first.try(ROTATE)).err).toContain("--confirm");
    const fingerprints = [2, 3, 4].map((number) =>
      read(number, "var/lib/kelp/tls/fingerprint").trim(),
    );
    const load = new S3Load({
      endpoints: addresses.map((address) => `https://${address}:9000`),
      bucket: "photos",
      ca: await first.run("kelp auth ca --key-file /mnt/new.key"),
      credentials: { accessKeyId: s3.accessKey, secretAccessKey: s3.secretKey },
    });
    onCleanup(() => load.close());
    first.install("kill-at-new-step", KILL_AT_NEW_STEP);
    await runWithKills(first, `${ROTATE} --confirm ${fingerprints.join()}`);
    await runWithKills(first, `${ROTATE} --retire --yes`);
    await load.stop();
    const kills = read(1, "mnt/steps").trim().split("\n").length;
    const longest = `the slowest request took ${Math.round(load.longestMs)} ms`;
    process.stdout.write(
      `key rotation: ${kills} kills, ${load.acknowledged.length} writes, ${longest}\n`,
    );
    expect(load.errors).toEqual([]);
    for (const keyring of stolen) {
      for (const address of addresses)
        for (const port of PORTS) await expectRefusal(keyring, address, port);
    }

    copyFileSync(first.pathOf("mnt/new.key"), host(5).pathOf("mnt/new.key"));
    await host(5).run("kelp auth rekey-host --key-file /mnt/new.key; kelp agent --detach");
    await first.run("kelp osd in 4");
    await waitForHealth(first);
    for (const number of [4, 5]) await host(number).run("test ! -e /var/lib/kelp/key");

    await loseAndRecoverMonitors(first, machines);
    await load.verify();
    await expectEncryptedObjects(openS3(s3, await first.run("kelp auth ca")));
  },
);

longTest(
  "one of three hosts misses two rotations, and returns",
  { timeout: 3_600_000 },
  async () => {
    const { host, addresses, s3 } = await formCluster(3);
    const first = host(1);
    await first.run("kelp gateway kms create payroll; kelp volume create disk --size 1M");
    await putEncryptedObjects(openS3(s3, await first.run("kelp auth ca")));
    host(3).kill();
    for (const name of ["second", "third"]) {
      const rotate = `kelp auth rotate-cluster-key ${root}/${name}.key --skip host3 --force`;
      await waitFor("a request for confirmation", async () =>
        (await first.try(rotate)).err.includes("--confirm"),
      );
      await first.run(
        `${rotate} --confirm ${await host(2).run("cat /var/lib/kelp/tls/fingerprint")}`,
      );
      await first.run(
        `kelp nbd credential ${name} --out ${root}/${name}; kelp volume grant disk ${name}`,
      );
      await connectNbd(`${addresses[0]}`, `${root}/${name}`);
      await first.run(`${rotate} --retire --yes`);
      await connectNbd(`${addresses[0]}`, `${root}/${name}`);
    }
    await expect(
      connectNbd(`${addresses[0]}`, `${root}/second`, `${root}/third`),
    ).rejects.toThrow();
    await first.run(`kelp auth create bob --role admin --out ${root}/bob`);
    await host(3).run(`kelp auth rekey-host --key-file ${root}/bob; kelp agent --detach`);
    await waitForHealth(host(3));
    const endpoint = `https://${addresses[2]}:9000`;
    await expectEncryptedObjects(openS3({ ...s3, endpoint }, await host(3).run("kelp auth ca")));
  },
);
