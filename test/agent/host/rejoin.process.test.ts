/** Hosts that return with expired credentials or without their system disks (invariant N14). */
import { createPublicKey } from "node:crypto";
import { readdirSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { readKeyring } from "../../../cluster/auth/key-file.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport } from "../../harness/cluster/net-hosts.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Machine } from "./machine.ts";

const { KELP_LONG } = process.env;
const TIMEOUT_MS = 900_000;
const WAIT = { intervalMs: 2_000, timeoutMs: 90_000 };
const DISK = "--disk /mnt/disk1";
const RECOVER = `kelp cluster recover --key-file /mnt/kelp.key ${DISK}`;
const ROTATE = "kelp auth rotate-cluster-key --force";
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();
/** Hosts use fixed ports, so each gets a loopback address that no other test has. */
const addressOf = (number: number): string => `127.84.${process.pid % 250}.${number}`;

function createHost(number: number): Machine {
  const host = new Machine({ name: `host${number}`, root, script: KELP_SCRIPT });
  onCleanup(async () => void (await host.try("kelp down --yes")));
  return host;
}

async function createRejoinToken(host: Machine, args: string): Promise<string> {
  return (await host.json(`kelp host replace ${args}`)).token;
}

async function bootstrap(): Promise<Machine> {
  const host = createHost(1);
  await host.run(`kelp bootstrap --address ${addressOf(1)} ${DISK} --no-nbd --no-nfs`);
  await host.run("cp /var/lib/kelp/key /mnt/kelp.key; echo kept > /mnt/file");
  await host.run("kelp bucket create s3://photos; kelp s3 cp /mnt/file s3://photos/file");
  return host;
}

async function waitForOutput(host: Machine, line: string, check: (out: string) => boolean) {
  let last = "";
  const probe = async () => {
    const { isSuccess, out, err } = await host.try(line);
    last = out + err;
    return isSuccess && check(out);
  };
  await waitFor(line, probe, { ...WAIT, details: () => last });
}

const waitForObject = (host: Machine) =>
  waitForOutput(host, "kelp s3 cat s3://photos/file", (out) => out === "kept\n");

const waitForThreeVoters = (host: Machine) =>
  waitForOutput(
    host,
    "kelp monitor ls --json",
    (out) => out.match(/"mode": ?"(?:leader|follower)"/g)?.length === 3,
  );

/** Boots the copy of a system disk in /mnt/old, whose monitor must exit with advice. */
async function expectOldDiskRefused(host: Machine): Promise<void> {
  await host.run("kelp down --yes; rm -r /var/lib/kelp /mnt/old/log; mv /mnt/old /var/lib/kelp");
  await host.run("kelp agent --detach");
  const log = "cat /var/lib/kelp/log/mon.*.log";
  await waitForOutput(host, log, (out) => /exited with|following mon/.test(out));
  expect(await host.run(log)).not.toContain("following mon");
  expect(await host.run(log)).toMatch(/kelp\s+host\s+replace/);
}

/** Changing a setting triggers a snapshot. */
async function takeSnapshot(host: Machine, kept: number): Promise<void> {
  const sinceMs = Date.now();
  await host.run(`kelp config set controller snapshots-kept ${kept}`);
  await waitForOutput(
    host,
    "kelp cluster snapshots --json",
    (out) => Number(/"createdMs": ?(\d+)/.exec(out)?.[1]) > sinceMs,
  );
}

/** Replaces each certificate of a stopped host with one for the same key that has expired. */
async function expireCredentials(host: Machine, keyFile: string): Promise<void> {
  const authority = await (await readKeyring(keyFile)).authority();
  const directory = host.pathOf("var/lib/kelp/tls");
  for (const file of readdirSync(directory).filter((name) => name.split(".").length === 3)) {
    const keyring = await readKeyring(join(directory, file));
    const { principal, privateKey } = assertDefined(keyring.credential, file);
    const validity = { issuedAtMs: Date.now() - 86_400_000, lifetimeMs: 1_000 };
    const request = {
      ...principal,
      ...validity,
      hosts: [],
      publicKey: createPublicKey(privateKey),
    };
    await keyring.install(await authority.issue(request), { save: true });
  }
}

describe.skipIf(checkNamespaceSupport())("returning hosts", { timeout: TIMEOUT_MS }, () => {
  test("a single server survives expired credentials and the loss of its system disk", async () => {
    const host = await bootstrap();
    await host.run("kelp down --yes");
    await expireCredentials(host, host.pathOf("mnt/kelp.key"));
    await host.run("kelp agent --detach");
    await waitForObject(host);

    await takeSnapshot(host, 7);
    await host.run("kelp down --yes");
    // A failed rejoin leaves this marker behind, which must not stand in for --force.
    await host.run("head -c 16 /dev/urandom > /var/lib/kelp/join.pending");
    expect((await host.try(RECOVER)).isSuccess).toBe(false);
    await host.run(`rm -r /var/lib/kelp; ${RECOVER}`);
    await waitForObject(host);

    await takeSnapshot(host, 6);
    await host.run(`kelp down --yes; rm -r /var/lib/kelp; ${RECOVER} --address ${addressOf(9)}`);
    await waitForObject(host);
    expect(await host.json("kelp host ls")).toMatchObject([{ addresses: [addressOf(9)] }]);
  });

  test("O14: a replacement keeps the last copy, and its disk can move elsewhere", async () => {
    const [first, second, third] = [await bootstrap(), createHost(2), createHost(3)];
    const { token } = await first.json("kelp host add --roles osd");
    const join = `kelp join ${token} --address ${addressOf(2)}`;
    await second.run(`${join} ${DISK} --metadata-disk /mnt/disk2`);
    await first.run("kelp crush rule create-replicated second host2 osd");
    await first.run("kelp pool create single 1 --size 1 --rule second --application test --yes");
    await first.run("kelp object put single file /mnt/file");
    await second.run("kelp down --yes");

    for (const name of ["host2", "host3"])
      expect((await third.try(`${join} ${DISK} --name ${name}`)).err).toMatch(/replace\s+host2/);
    const [command] = /kelp join \S+/.exec(await first.run("kelp host replace host2")) ?? [];
    const refused = await third.try(`${command} --address ${addressOf(3)} ${DISK} --force`);
    expect(refused.err).toMatch(/osd\s+lost\s+1/);
    expect(await third.run("find /var/lib /mnt -type f")).toBe("");

    await first.run(
      `mv ${second.pathOf("mnt/disk1")} /mnt/moved; mv ${second.pathOf("mnt/disk2")} /mnt/ssd`,
    );
    await first.run("kelp disk add host1:/mnt/moved --metadata-disk /mnt/ssd --yes");
    await first.run("kelp crush rule create-replicated any default osd");
    await first.run("kelp pool set single crush_rule any --yes");
    await waitForOutput(first, "kelp object get single file -", (out) => out === "kept\n");
    await second.run("kelp agent --detach");
    await waitForOutput(second, "ls /var/lib/kelp/tls", (out) => !out.includes("osd.1"));
  });

  test.runIf(KELP_LONG)("hosts that are lost during a key rotation complete it", async () => {
    const [first, second] = [await bootstrap(), createHost(2)];
    const token = async (options: string) =>
      (await first.run(`kelp host add --token-only ${options}`)).trim();
    await second.run(`kelp join ${await token("--roles gateway")} --address ${addressOf(2)}`);
    await first.run("kelp endpoint set --name s3.kelp.test");
    // The second host is not confirmed, so the rotation stops in its first stage.
    expect((await first.try(`${ROTATE} /mnt/new.key`)).isSuccess).toBe(false);
    await takeSnapshot(first, 7);
    for (const host of [second, first]) await host.run("kelp down --yes; rm -r /var/lib/kelp");

    await first.run(`kelp cluster recover --key-file /mnt/new.key ${DISK} --no-nfs`);
    expect((await first.try("kelp host replace host2")).isSuccess).toBe(false);
    const joined = await second.run(
      `kelp join ${await createRejoinToken(first, "host2 --roles gateway")} 2>&1`,
    );
    expect(joined).toContain("https://s3.kelp.test:9000");
    await waitForObject(first);
    await first.run(`${ROTATE} /mnt/resumed.key --retire --yes`);
    await first.run("tail -n 1 /mnt/new.key | cmp - /var/lib/kelp/key");
    const url = (await first.run("kelp s3 share s3://photos/file")).trim();
    const get = `curl -fsS --cacert /var/lib/kelp/tls/ca.pem --connect-to ::${addressOf(2)}: '${url}'`;
    await waitForOutput(second, get, (out) => out === "kept\n");
  });

  test.runIf(KELP_LONG)("hosts rejoin after losing all monitors, one, or credentials", async () => {
    const first = await bootstrap();
    const [second, witness] = [createHost(2), createHost(3)];
    const token = async (options: string) =>
      (await first.run(`kelp host add --token-only ${options}`)).trim();
    await second.run(
      `kelp join ${await token("--roles monitor,osd")} --address ${addressOf(2)} ${DISK}`,
    );
    await witness.run(`kelp join ${await token("--roles monitor")} --address ${addressOf(3)}`);
    await waitForThreeVoters(first);
    await takeSnapshot(first, 7);
    await Promise.all([first, second, witness].map((host) => host.run("kelp down --yes")));

    // The first host loses only its monitor, the second everything, and the witness nothing.
    await witness.run("cp -a /var/lib/kelp /mnt/old");
    await first.run("rm -r /var/lib/kelp/mon.1");
    await second.run(`rm -r /var/lib/kelp; kelp osd extract --dir /mnt/disk1 --out ${root}/out/`);
    const recover = `kelp cluster recover ${root}/out/* ${DISK}`;
    const survivor = createServer((socket) => socket.destroy()).listen(2181, addressOf(3));
    const refused = await first.try(`${recover} --force`).finally(() => survivor.close());
    expect(refused).toMatchObject({ isSuccess: false, err: expect.stringContaining("host3") });
    await first.run(recover);
    await second.run(`kelp join ${await createRejoinToken(first, "host2")} ${DISK}`);
    await witness.run(`kelp join ${await createRejoinToken(first, "host3")}`);
    expect(readdirSync(witness.pathOf("var/lib/kelp"))).toContain("mon.3.set-aside-1");
    await waitForThreeVoters(first);
    await waitForObject(first);

    await expectOldDiskRefused(witness);
    await witness.run(`kelp join ${await createRejoinToken(first, "host3")}`);
    await waitForThreeVoters(first);

    // A voter returns without its store. Once the witness stops, the quorum depends on it.
    await second.run("kelp down --yes; mv /var/lib/kelp /mnt/old");
    await second.run(`kelp join ${await createRejoinToken(first, "host2")} ${DISK}`);
    await waitForThreeVoters(first);
    await expectOldDiskRefused(second);
    await second.run(`kelp down --yes; kelp join ${await createRejoinToken(first, "host2")}`);
    await waitForThreeVoters(first);
    await witness.run("kelp down --yes");
    await takeSnapshot(second, 6);

    const keyless = createHost(4);
    await keyless.run(`kelp join ${await token("--roles osd")} --address ${addressOf(4)} ${DISK}`);
    await keyless.run("kelp down --yes");
    await expireCredentials(keyless, first.pathOf("mnt/kelp.key"));
    await keyless.run(`kelp join ${await createRejoinToken(first, "host4")}`);
    await waitForObject(first);
  });
});
