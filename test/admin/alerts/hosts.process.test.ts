/** Alerts on three joined hosts, with real timeouts. Needs root for the hosts' mount namespaces. */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { beforeEach, expect, test } from "vitest";
import type { Notice } from "../../../admin/alerts/alert-state.ts";
import { OBSERVE_INTERVAL_MS } from "../../../admin/alerts/dispatcher.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { IDENTITY_FILE } from "../../../osd/daemon/data-directory.ts";
import { Machine } from "../../agent/host/machine.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { followAdvice } from "../../harness/health-advice.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { PASSWORD, startHttp, startSmtp } from "./receivers.ts";

const POLL = { timeout: 300_000, interval: 1_000 };
const KEYS = "--access-key KEY --secret-key password";
const IDENTITY = `/mnt/disk1/${IDENTITY_FILE}`;
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

function createHost(number: number) {
  const [name, address] = [`host${number}`, `127.83.${process.pid % 250}.${number}`];
  const machine = new Machine({ name, root, script: KELP_SCRIPT });
  onCleanup(() => machine.kill());
  machine.install("systemd-cat", `cat >> ${machine.pathOf("journal")}`);
  const run = (script: string) => machine.run(`cd ${root}; export JOURNAL_STREAM=1\n${script}`);
  const start = (command: string) =>
    run(`kelp ${command} --address ${address} --disk /mnt/disk1 --no-nbd --no-nfs`);
  const readJournal = () => readFileSync(machine.pathOf("journal"), "utf8");
  return { name, address, machine, run, start, readJournal };
}

test.runIf(spawnSync("unshare", ["--mount", "--uts", "true"]).status === 0)(
  "each incident is announced once and resolved once, by mail and webhook",
  { timeout: 1_200_000 },
  async () => {
    const [smtp, hook, hanging] = [await startSmtp(), await startHttp(), await startHttp()];
    const hosts = [createHost(1), createHost(2), createHost(3)] as const;
    const [first, second, third] = hosts;
    const kelp = (...args: string[]) => first.run(`kelp ${args.join(" ")}`);
    const token = /kelp1_\S+/.exec(await first.start("bootstrap"))?.[0];
    for (const host of [second, third]) await host.start(`join ${token}`);
    const addRemote = `kelp remote create vault https://${first.address}:9000 ${KEYS} --ca-file ca`;
    await first.run(`kelp user create vault ${KEYS}; kelp auth ca > ca; ${addRemote}
      kelp backup enable vault/backups --no-lock; kelp backup key > key; kelp backup key --check key`);
    await expect.poll(() => kelp("health --json"), POLL).toContain("HEALTH_OK");
    writeFileSync(join(root, "mail.pem"), smtp.ca);
    await first.run(`kelp alert create hook ${hook.url}
      echo '${PASSWORD}' | kelp alert create mail '${smtp.url}' --password - --ca-file mail.pem`);

    const listMessages = (): { host: string; incidents: Notice[] }[] =>
      hook.requests.map(({ body }) => JSON.parse(body));
    const listChanges = () =>
      listMessages()
        .flatMap(({ incidents }) => incidents)
        .flatMap(({ event, id }) => (event === "ongoing" ? [] : `${event} ${id}`));
    const expected: string[] = [];
    const expectChanges = async (event: string, ...ids: string[]) => {
      expected.push(...ids.map((id) => `${event} ${id}`));
      await expect.poll(() => listChanges().length, POLL).toBeGreaterThanOrEqual(expected.length);
      // A sender that is killed before it has recorded a delivery would repeat it.
      await delay(OBSERVE_INTERVAL_MS);
      expect(listChanges().sort()).toEqual(expected.sort());
    };

    await kelp("restart --rolling");
    await kelp(`alert create slow heartbeat+${hanging.url}`);
    hanging.status = 0;
    await third.run(`mv ${IDENTITY} identity; mkdir ${IDENTITY}; kelp osd kill 2`);
    await first.run(`kelp osd set-ratios --nearfull 0.00001
      kelp remote rm vault --yes; ! kelp backup run`);
    await expectChanges("opened", "osd:2", "capacity", "backup", "alert_failed");
    const fix = () => kelp("alert rm slow");
    await followAdvice(kelp, "ALERT_FAILED", { shows: /^slow: /m, fix });
    for (const { readJournal } of hosts)
      await expect.poll(readJournal, POLL).toMatch(/^<4>.*\/mnt\/disk1 in host3/m);

    await third.run(`rmdir ${IDENTITY}; mv identity ${IDENTITY}; kelp osd start 2`);
    await first.run(`${addRemote}; kelp backup enable --every 12h`);
    await expectChanges("resolved", "osd:2", "backup", "alert_failed");

    // The cluster stays nearly full through the failover and the loss of quorum.
    const sender = hosts.find(({ name }) => name === listMessages().at(-1)?.host);
    const active = assertDefined(sender, "the host of the active controller");
    const other = active === third ? second : third;
    active.machine.kill();
    await expectChanges("opened", `host:${active.name}`);
    other.machine.kill();
    await expectChanges("opened", "quorum");
    await Promise.all([active, other].map(({ run }) => run("kelp agent --detach")));
    await expect.poll(() => kelp("osd set-ratios --nearfull 0.85"), POLL).toBeDefined();
    await expectChanges("resolved", "quorum", `host:${active.name}`, "capacity");

    const countMails = (pattern: RegExp) => smtp.mails.join("").match(pattern)?.length;
    await expect.poll(() => countMails(/^Resolved: /gm), POLL).toBe(6);
    expect(countMails(/^Disk \/mnt\/disk1 /gm)).toBe(1);
  },
);
