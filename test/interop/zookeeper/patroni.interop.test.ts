/** Fails over a PostgreSQL cluster that Patroni manages, with three monitors as its ZooKeeper. */
import { execFile } from "node:child_process";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const BIN_DIR = "/usr/lib/postgresql/15/bin";
const PATRONI = { command: "/usr/bin/patroni", debianPackage: "patroni" };
const POSTGRESQL = { command: join(BIN_DIR, "postgres"), debianPackage: "postgresql-15" };
/** PostgreSQL refuses to run as root. */
const IS_ROOT = process.getuid?.() === 0;
const AS_POSTGRES = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"];
const POLL = { intervalMs: 250 };

const run = promisify(execFile);

interface PatroniNode {
  /** Runs a statement and returns its output. */
  query(sql: string): Promise<string>;
  /** Waits until Patroni's health check for the role succeeds. */
  untilRole(role: "primary" | "replica"): Promise<unknown>;
  /** Stops Patroni and PostgreSQL without a shutdown, so that the session has to expire. */
  crash(): Promise<void>;
}

async function startNode(name: string, hosts: readonly string[]): Promise<PatroniNode> {
  const directory = temporaryDirectory();
  const [dataDir, configFile] = [join(directory, "data"), join(directory, "patroni.yml")];
  const [port, apiPort] = await freePorts(2);
  const listenOn = (number?: number) => ({
    listen: `127.0.0.1:${number}`,
    connect_address: `127.0.0.1:${number}`,
  });
  const config = {
    scope: "demo",
    name,
    zookeeper: { hosts },
    restapi: listenOn(apiPort),
    watchdog: { mode: "off" },
    bootstrap: { dcs: { ttl: 12, loop_wait: 1, retry_timeout: 5 }, initdb: ["no-sync"] },
    postgresql: {
      ...listenOn(port),
      bin_dir: BIN_DIR,
      data_dir: dataDir,
      pgpass: join(directory, "pgpass"),
      authentication: { superuser: { username: "postgres" }, replication: { username: "copy" } },
      pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
      basebackup: ["no-sync", { checkpoint: "fast" }],
      parameters: { unix_socket_directories: directory, fsync: "off", shared_buffers: "16MB" },
    },
  };
  await writeFile(configFile, JSON.stringify(config));
  await mkdir(dataDir, { mode: 0o700 });
  if (IS_ROOT) await run("chown", ["-R", "postgres:", directory]);
  const command = ["env", `--chdir=${directory}`, PATRONI.command, configFile];
  const patroni = new Daemon(IS_ROOT ? [...AS_POSTGRES, ...command] : command, {
    env: { HOME: directory, LC_ALL: "C" },
  });
  const crash = async (): Promise<void> => {
    await patroni.kill();
    await stopPostmaster(join(dataDir, "postmaster.pid"));
  };
  onTestFinished(crash);
  const url = `postgresql://postgres@127.0.0.1:${port}/postgres`;
  const hasRole = (role: string): Promise<boolean> =>
    fetch(`http://127.0.0.1:${apiPort}/${role}`).then(
      async (response) => (await response.text()) !== "" && response.ok,
      () => false,
    );
  return {
    query: async (sql) => (await run(join(BIN_DIR, "psql"), ["-XAtc", sql, url])).stdout.trim(),
    untilRole: (role) => patroni.until(`${name} is a ${role}`, () => hasRole(role), POLL),
    crash,
  };
}

/** PostgreSQL outlives Patroni. On SIGQUIT it exits without a checkpoint, and removes the file. */
async function stopPostmaster(pidFile: string): Promise<void> {
  const readPid = () => readFile(pidFile, "utf8").then(Number.parseInt, () => undefined);
  const pid = await readPid();
  // The file has a negative pid while initdb runs.
  if (pid === undefined || !(pid > 0)) return;
  process.kill(pid, "SIGQUIT");
  await waitFor("PostgreSQL exits", async () => (await readPid()) === undefined);
}

interopTool(PATRONI)("Patroni", () => {
  interopTool(POSTGRESQL)("with PostgreSQL", () => {
    test("promotes the replica when the primary crashes", async () => {
      const ensemble = await Ensemble.start({ size: 3 });
      onTestFinished(() => ensemble.close());
      const client = ensemble.client();
      const readLeader = async (): Promise<string> => {
        await client.sync();
        return decodeUtf8((await client.getData("/service/demo/leader")).data);
      };
      const hosts = ensemble.members.map(({ address }) => address);

      const first = await startNode("first", hosts);
      await first.untilRole("primary");
      await first.query("create table t (n int)");
      const second = await startNode("second", hosts);
      await second.untilRole("replica");
      await first.query("insert into t values (1)");
      const isReplicated = async () => (await second.query("select n from t")) === "1";
      await waitFor("the row is replicated", isReplicated, POLL);
      expect(await readLeader()).toBe("first");

      await first.crash();
      await second.untilRole("primary");
      expect(await readLeader()).toBe("second");
      const isWritable = async () => (await second.query("select pg_is_in_recovery()")) === "f";
      await waitFor("the promotion is complete", isWritable, POLL);
      await second.query("insert into t values (2)");
      expect(await second.query("select sum(n) from t")).toBe("3");
    });
  });
});
