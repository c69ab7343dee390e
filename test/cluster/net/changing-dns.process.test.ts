/**
 * Daemons that know each other only by names whose addresses change. Each process runs in a mount
 * namespace in which /etc/hosts is a file of the test, and is the only source of names.
 */
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { compiledPath, KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const MOUNT = 'for f in hosts nsswitch.conf; do mount --bind "$0/$f" /etc/$f || exit; done';
const canMount = spawnSync("unshare", ["--mount", "true"]).status === 0;

describe.skipIf(!canMount)("names that change (needs root)", () => {
  const directory = useTemporaryDirectory(beforeEach);
  const cleanUp = useCleanup();
  beforeEach(() => writeFileSync(join(directory, "nsswitch.conf"), "hosts: files\n"));

  /** Gives each name the address 127.0.0.N. */
  function setHosts(hosts: Readonly<Record<string, number>>): void {
    const lines = Object.entries(hosts).map(([name, number]) => `127.0.0.${number} ${name}\n`);
    writeFileSync(join(directory, "hosts"), lines.join(""));
  }

  function spawnNode(args: readonly string[], env: NodeJS.ProcessEnv = {}): Daemon {
    const shell = ["sh", "-c", `${MOUNT}; exec "$@"`, directory];
    const daemon = new Daemon(["unshare", "--mount", ...shell, process.execPath, ...args], { env });
    cleanUp(() => daemon.kill());
    return daemon;
  }

  test("a refused connection proves an exit only if no name was resolved", async () => {
    setHosts({ osd: 2, localhost: 1 });
    const [port] = await freePorts(1);
    const script = `
      import { probe } from "${compiledPath("cluster/coordination/probe.js")}";
      import { ClusterError } from "${compiledPath("cluster/base/error.js")}";
      import { REAL_MACHINE } from "${compiledPath("cluster/runtime/real-machine.js")}";
      const transport = { route() {}, request: () => Promise.reject(new ClusterError("TIMEOUT", "")) };
      for (const host of ["127.0.0.2", "localhost", "osd", "unknown"])
        console.log(await probe({ ...REAL_MACHINE, transport, address: host + ":${port}" }));`;
    const { stdout } = await spawnNode(["--input-type=module", "--eval", script]).waitForExit();
    expect(stdout).toBe("refused\nrefused\ntimeout\ntimeout\n");
  });

  test("a cluster follows monitors and an OSD to new addresses", async () => {
    const [peer, client, controller, data, heartbeat, otherData] = await freePorts(6);
    const keyFile = join(directory, "key");
    await createKeyFile(keyFile);
    const ids = [1, 2, 3];
    const env = {
      KELP_COORDINATOR: ids.map((id) => `mon${id}:${client}`).join(),
      KELP_KEY_FILE: keyFile,
      // On a busy machine, the new monitors can take longer than the default to open a session.
      KELP_CONNECT_TIMEOUT: "30s",
    };
    const start = (line: string) => spawnNode([KELP_SCRIPT, ...line.split(" ")], env);
    const run = async (line: string) => await start(line).waitForExit();
    const runUntilOk = (line: string) =>
      waitFor(`${line} succeeds`, async () => (await run(line)).code === 0, { intervalMs: 500 });
    const startMonitor = (id: number): Daemon => {
      const lines = [
        `dataDir=${directory}/mon${id}`,
        `kelp.clusterKeyFile=${keyFile}`,
        ...ids.map((each) => `server.${each}=mon${each}:${peer}:1;mon${each}:${client}`),
        // One controller, so that the OSDs have to follow it too.
        ...(id === 2 ? ["kelp.controllerAddress=mon2", `kelp.controllerPort=${controller}`] : []),
      ];
      writeFileSync(join(directory, `${id}.cfg`), lines.join("\n"));
      return start(`monitor --config ${directory}/${id}.cfg --id ${id}`);
    };
    const startOsd = (name: string, options: string) =>
      start(`osd run --dir ${directory}/${name} --host ${name} --advertise ${name} ${options}`);
    const startMovingOsd = () =>
      startOsd("osd1", `--listen osd1:${data} --heartbeat-listen osd1:${heartbeat}`);

    // The first daemons start before the names of the others exist.
    setHosts({ mon1: 11, osd2: 22 });
    const first = startMonitor(1);
    const stayingOsd = startOsd("osd2", `--listen osd2:${otherData}`);
    await first.waitForLine(/listening/);
    setHosts({ mon1: 11, mon2: 12, mon3: 13, osd1: 21, osd2: 22 });
    const moving = [startMonitor(2), startMonitor(3), startMovingOsd()];
    expect(await run("cluster init --wait 1m")).toMatchObject({ code: 0 });
    for (const osd of [stayingOsd, moving[2]]) await osd?.waitForLine(/listening/);
    const { code, stderr } = await run("pool create data 4 --size 2 --min-size 2");
    expect(code, stderr).toBe(0);
    await runUntilOk(`object put data before ${keyFile}`);

    // The stale address of mon2 now belongs to mon3, and those of mon3 and osd1 to no daemon.
    await Promise.all(moving.map((daemon) => daemon.kill()));
    setHosts({ mon1: 11, mon2: 14, mon3: 12, osd1: 23, osd2: 22 });
    startMonitor(2);
    const third = startMonitor(3);
    await startMovingOsd().waitForLine(/listening/);
    await runUntilOk(`object put data after ${keyFile}`);
    expect((await run("object ls data")).stdout).toContain("before");

    // This quorum needs the monitor that was never restarted to reach mon2.
    await third.kill();
    await runUntilOk("config set osd backfills-max 2");
    expect([first.isRunning, stayingOsd.isRunning]).toEqual([true, true]);
  });
});
