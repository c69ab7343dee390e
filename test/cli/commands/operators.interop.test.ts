/** What an operator types, as processes, in a cluster of processes: on Kelp's monitors and on Apache ZooKeeper. */
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, expect, test } from "vitest";
import { present } from "../../../cluster/base/assert.ts";
import { eachServer } from "../../interop/zookeeper/each-server.ts";
import { Daemon } from "../../monitor/cluster/daemon.ts";
import { KELP_SCRIPT } from "../../support/kelp-script.ts";
import { type Ended, runKelp } from "../../support/run-kelp.ts";

const STUB = fileURLToPath(
  new URL("../../../dist/test/support/osd-stub-process.js", import.meta.url),
);
const SESSION = ["--session-timeout", "4s"];
const TEST_MS = 300_000;
const FOLLOW_MS = 30_000;

eachServer({ name: "operators", size: 1, tools: [] }, (ensemble) => {
  let directory = "";
  const daemons = new Map<string, Daemon>();
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "kelp-operators-"));
  });
  afterEach(async () => {
    await Promise.all([...daemons.values()].map((daemon) => daemon.end("SIGKILL")));
    daemons.clear();
    rmSync(directory, { recursive: true });
  });

  const place = (): Readonly<Record<string, string>> => ({
    KELP_COORDINATOR: ensemble().addresses,
    KELP_KEY_FILE: join(directory, "key"),
  });

  const kelp = (...words: readonly string[]): Ended => runKelp(words, { env: place() });

  function json<T>(...words: readonly string[]): T {
    const { out, err } = kelp(...words, "--json");
    expect(err).toBe("");
    return JSON.parse(out);
  }

  async function startDaemon(
    name: string,
    script: string,
    words: readonly string[],
  ): Promise<Daemon> {
    const daemon = new Daemon(script, words, { ...place(), STUB_SESSION_TIMEOUT_MS: "4000" });
    daemons.set(name, daemon);
    await daemon.line(/asked at| up$/);
    return daemon;
  }

  test("a cluster is looked at and changed, also while its controllers go", {
    timeout: TEST_MS,
  }, async () => {
    expect(kelp("cluster", "init")).toMatchObject({ status: 0 });
    const nobody = kelp("status", "--timeout", "500ms");
    expect(nobody).toMatchObject({ status: 75, out: expect.stringContaining("none answers") });
    for (const name of ["a", "b"]) {
      await startDaemon(`controller.${name}`, KELP_SCRIPT, [
        "controller",
        "--name",
        name,
        ...SESSION,
      ]);
    }
    const { KELP_COORDINATOR: servers = "", KELP_KEY_FILE: key = "" } = place();
    for (const host of ["h0", "h1", "h2"]) {
      await startDaemon(host, STUB, [servers, key, randomUUID(), host]);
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
    await present(daemons.get(controller.name), controller.name).end("SIGKILL");
    expect(kelp("osd", "out", "2", "--timeout", "60s")).toMatchObject({ status: 0, err: "" });
    const epochs = json<{ causes: { what: string }[]; controller: string }[]>(
      "epochs",
      "-n",
      "100",
    );
    const outs = epochs.filter(({ causes }) =>
      causes.some(({ what }) => what === "mark osd.2 out"),
    );
    expect(outs.map((epoch) => epoch.controller)).not.toEqual([controller.name]);
    expect(outs).toHaveLength(1);

    const follower = spawn(process.execPath, [KELP_SCRIPT, "log", "--follow"], {
      env: { ...process.env, ...place() },
      stdio: ["ignore", "pipe", "inherit"],
      timeout: FOLLOW_MS,
    });
    let told = "";
    let isFlagSet = false;
    for await (const chunk of follower.stdout) {
      told += chunk;
      // What it prints first is what was there before; it follows from then on.
      if (!isFlagSet) expect(kelp("flag", "set", "noout").status).toBe(0);
      isFlagSet = true;
      if (/ {2}info {3}set noout, by /.test(told)) follower.kill("SIGINT");
    }
    expect(follower.exitCode ?? (await once(follower, "exit"))[0]).toBe(130);
  });
});
