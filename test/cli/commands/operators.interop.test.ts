/** Runs operator commands as processes, against Kelp's monitors and against Apache ZooKeeper. */

import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { STUB_OSD_SCRIPT } from "../../harness/cluster/test-cluster.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { type RunResult, runKelp } from "../../harness/run-kelp.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { eachServer } from "../../interop/zookeeper/each-server.ts";

const SESSION = ["--session-timeout", "4s"];
const TEST_MS = 300_000;
const FOLLOW_MS = 30_000;

eachServer({ name: "operators", size: 1, tools: [] }, (ensemble) => {
  const directory = useTemporaryDirectory(beforeEach);
  const daemons = new Map<string, Daemon>();
  afterEach(async () => {
    await Promise.all([...daemons.values()].map((daemon) => daemon.kill("SIGKILL")));
    daemons.clear();
  });

  const location = (): Readonly<Record<string, string>> => ({
    KELP_COORDINATOR: ensemble().connectString,
    KELP_COORDINATOR_TLS: "off",
    KELP_KEY_FILE: join(directory, "key"),
  });

  const kelp = (...args: readonly string[]): RunResult => runKelp(args, { env: location() });

  function json<T>(...args: readonly string[]): T {
    const { out, err } = kelp(...args, "--json");
    expect(err).toBe("");
    return JSON.parse(out);
  }

  async function startDaemon(
    name: string,
    script: string,
    args: readonly string[],
  ): Promise<Daemon> {
    const daemon = new Daemon([process.execPath, script, ...args], { env: location() });
    daemons.set(name, daemon);
    await daemon.waitForLine(/listening on| up$/);
    return daemon;
  }

  test("inspects and changes a cluster across a controller failover", {
    timeout: TEST_MS,
  }, async () => {
    expect(kelp("cluster", "init")).toMatchObject({ status: 0 });
    const noController = kelp("status", "--timeout", "500ms");
    expect(noController).toMatchObject({
      status: 75,
      out: expect.stringContaining("not responding"),
    });
    for (const name of ["a", "b"]) {
      await startDaemon(`controller.${name}`, KELP_SCRIPT, [
        "controller",
        "--name",
        name,
        ...SESSION,
      ]);
    }
    const { KELP_COORDINATOR: servers = "", KELP_KEY_FILE: key = "" } = location();
    for (const host of ["h0", "h1", "h2"]) {
      await startDaemon(host, STUB_OSD_SCRIPT, [servers, key, randomUUID(), host]);
    }
    expect(kelp("status").out).toMatch(/osds {6}3: 3 up/);
    expect(kelp("osd", "tree").out.match(/ osd\.\d +up /g)).toHaveLength(3);
    expect(kelp("pool", "create", "rbd", "8")).toMatchObject({ status: 0, err: "" });
    expect(kelp("pg", "map", "--pool", "rbd", "--object", "x").out).toMatch(
      /^acting {2}\[\d,\d,\d\]/m,
    );
    expect(kelp("pool", "delete", "rbdd", "rbdd")).toMatchObject({
      status: 3,
      out: "",
      err: expect.stringContaining("Did you mean rbd?"),
    });
    expect(kelp("config", "set", "controller", "pool-delete-allowed", "true").status).toBe(0);

    const { controller } = json<{ controller: { name: string } }>("status");
    await assertDefined(daemons.get(controller.name), controller.name).kill("SIGKILL");
    expect(kelp("osd", "out", "2", "--timeout", "60s")).toMatchObject({ status: 0, err: "" });
    const epochs = json<{ causes: { what: string }[]; controller: string }[]>(
      "map",
      "history",
      "-n",
      "100",
    );
    const outs = epochs.filter(({ causes }) =>
      causes.some(({ what }) => what === "osd.2 marked out"),
    );
    expect(outs.map((epoch) => epoch.controller)).not.toEqual([controller.name]);
    expect(outs).toHaveLength(1);

    const follower = spawn(process.execPath, [KELP_SCRIPT, "log", "--follow"], {
      env: { ...process.env, ...location() },
      stdio: ["ignore", "pipe", "inherit"],
      timeout: FOLLOW_MS,
    });
    let output = "";
    let isFlagSet = false;
    for await (const chunk of follower.stdout) {
      output += chunk;
      // The first output is the existing log; after that the command is following.
      if (!isFlagSet) expect(kelp("cluster", "flag", "set", "noout").status).toBe(0);
      isFlagSet = true;
      if (/ {2}info {3}set noout, by /.test(output)) follower.kill("SIGINT");
    }
    expect(follower.exitCode ?? (await once(follower, "exit"))[0]).toBe(130);
  });
});
