/** Root runs commands on the directory of a service account (invariant N18). */
import { execFile, execFileSync, spawn, spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeEach, describe, expect, test } from "vitest";
import { lockDirectory } from "../../agent/layout/lock.ts";
import { isRoot } from "../../cluster/kv/path-owner.ts";
import { useCleanup } from "../harness/cleanup.ts";
import { KELP_SCRIPT } from "../harness/kelp-script.ts";
import { SERVICE_UID, SERVICE_USER_ENV } from "../harness/service-user.ts";
import { useTemporaryDirectory } from "../harness/temporary-directory.ts";

const uid = SERVICE_UID;
const canServiceRunKelp = () =>
  spawnSync(process.execPath, [KELP_SCRIPT, "--version"], { uid, gid: uid }).status === 0;

describe.runIf(isRoot() && canServiceRunKelp())("root", { timeout: 300_000 }, () => {
  const cwd = useTemporaryDirectory(beforeEach);
  const onCleanup = useCleanup();
  const host = join(cwd, "host");
  const env = { ...process.env, ...SERVICE_USER_ENV, KELP_DIR: host };
  const kelp = (line: string) =>
    promisify(execFile)(process.execPath, [KELP_SCRIPT, ...line.split(" ")], { cwd, env });

  beforeEach(() => {
    fs.chmodSync(cwd, 0o755);
    for (const path of [host, join(cwd, "own")]) fs.mkdirSync(path, { mode: 0o700 });
    fs.chownSync(host, uid, uid);
  });

  test("uses the service's files as the service, and its own as root", async () => {
    onCleanup(() => kelp("down"));
    await kelp("up --single --detach --port 0 --no-nbd --no-nfs");
    await kelp("down");
    await kelp("osd fsck --dir host/osd.0 --repair");
    await kelp("monitor backup --config host/mon.1/zoo.cfg --out own/snapshot");
    await kelp("cluster recover --snapshot own/snapshot --force");
    expect(execFileSync("find", [host, "!", "-uid", `${uid}`]).toString()).toBe("");

    const config = join(host, "mon.1/zoo.cfg");
    fs.writeFileSync(
      config,
      `${fs.readFileSync(config)}`.replaceAll(`${host}/mon.1`, `${cwd}/own`),
    );
    await expect(kelp(`monitor restore own/snapshot --force --config ${config}`)).rejects.toThrow(
      "EACCES",
    );
    expect(fs.readdirSync(join(cwd, "own"))).toEqual(["snapshot"]);
  });

  test("does not signal its own process that the PID file names", async () => {
    const member = { id: 1, name: "a", hasClusterKey: false, coordinator: "127.0.0.1:1" };
    const layout = { format: 2, cluster: "c", address: "::1", tls: true, daemons: [], ports: {} };
    fs.writeFileSync(join(host, "host.json"), JSON.stringify({ ...layout, member }));
    fs.chownSync(join(host, "host.json"), uid, uid);
    const victim = spawn("sleep", ["300"]);
    const lock = new AbortController();
    onCleanup(async () => {
      lock.abort();
      victim.kill();
    });
    await lockDirectory(host, lock.signal);
    fs.writeFileSync(join(host, "agent.pid"), `${victim.pid}`);
    fs.chownSync(join(host, "agent.pid"), uid, uid);
    await expect(kelp("down --yes")).rejects.toThrow("EPERM");
    expect(victim.signalCode).toBeNull();
  });
});
