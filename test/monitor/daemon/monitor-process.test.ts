/** Runs one monitor inside the test process. Tests with separate processes are in process/. */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { createConnection } from "node:net";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import { ROLES } from "../../../cluster/base/principal.ts";
import {
  coordinatorNetwork,
  loginOf,
  openCoordinator,
} from "../../../cluster/coordination/identity.ts";
import { type StreamNetwork, withTls } from "../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import type { TlsPolicy } from "../../../cluster/net/tls.ts";
import { randomNumber } from "../../../cluster/runtime/machine.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import {
  type RunningMonitor,
  readMonitorConfig,
  readZooCfg,
  runMonitor,
} from "../../../monitor/daemon/monitor-process.ts";
import { buildTreeSettings } from "../../../monitor/daemon/start-monitor.ts";
import { issueKeyring } from "../../cluster/auth/credential-fixture.ts";
import { fourLetterWord } from "../../harness/cluster/four-letter-word.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { RawClient } from "./raw-client.ts";

const ANONYMOUS_TLS: TlsPolicy = {
  allowsPlaintext: () => false,
  identity: async () => ({ key: "", cert: "", ca: [] }),
  admit: ({ certificate }) => ({ certificate, principal: undefined }),
  watch: () => () => {},
};

let directory: string;
let path: string;
beforeEach(async () => {
  directory = temporaryDirectory();
  path = join(directory, "zoo.cfg");
  await mkdir(join(directory, "data"));
});

const inDirectory = (...lines: string[]): string =>
  [`dataDir=${join(directory, "data")}`, ...lines].join("\n");

describe("a monitor's configuration", () => {
  test("identifies the member by myid", async () => {
    await writeFile(path, inDirectory("server.1=a:1:2;2181", "server.2=b:1:2;2182"));
    await writeFile(join(directory, "data", "myid"), "2\n");
    const { member, cfg } = await readMonitorConfig(path);
    expect(member).toEqual({ id: 2, client: { host: "0.0.0.0", port: 2182 } });
    expect(cfg.servers).toHaveLength(2);
  });

  test("a given ID creates myid, and must match it afterwards", async () => {
    await writeFile(path, inDirectory("server.0=a:1:2;2181", "server.1=b:1:2;2182"));
    await expect(readMonitorConfig(path, 7)).rejects.toThrow("no server.7 line");
    expect((await readMonitorConfig(path, 0)).member.id).toBe(0);
    await expect(readMonitorConfig(path, 1)).rejects.toThrow("belongs to server 0, not 1");
    expect((await readMonitorConfig(path)).member.id).toBe(0);
  });

  test("requires myid if there are server lines", async () => {
    await writeFile(path, inDirectory("clientPort=2181", "server.1=a:1:2", "server.2=b:1:2"));
    await expect(readMonitorConfig(path)).rejects.toMatchObject({
      code: "CONFIG_INVALID",
      message: expect.stringContaining(`${join(directory, "data", "myid")} is missing`),
    });
    expect((await readZooCfg(path)).servers).toHaveLength(2);
  });

  test("is published at /zookeeper/config in ZooKeeper's format", async () => {
    await writeFile(path, inDirectory("server.2=b:1:2;2182", "server.1=a:1:2;2181"));
    const { config } = buildTreeSettings(await readZooCfg(path), undefined, 1 << 20);
    expect(Buffer.from(config).toString()).toBe(
      "server.1=a:1:2:participant;0.0.0.0:2181\nserver.2=b:1:2:participant;0.0.0.0:2182\nversion=0",
    );
  });

  test("can list the servers in a dynamic config file", async () => {
    await writeFile(path, inDirectory("dynamicConfigFile=members.cfg"));
    await writeFile(join(directory, "members.cfg"), "server.1=a:1:2;2181\nserver.2=b:1:2;2181");
    expect((await readZooCfg(path)).servers.map(({ id }) => id)).toEqual([1, 2]);
  });

  test.each([
    ["zoo.cfg", "zoo.cfg", ""],
    ["the dynamic config file", "members.cfg", "dynamicConfigFile=members.cfg"],
  ])("is rejected if %s cannot be read", async (_, missing, line) => {
    if (line !== "") await writeFile(path, inDirectory(line));
    await expect(readZooCfg(path)).rejects.toMatchObject({
      code: "CONFIG_INVALID",
      message: expect.stringContaining(join(directory, missing)),
    });
  });
});

test("randomNumber returns positive safe integers", () => {
  for (let count = 0; count < 1_000; count++) {
    const number = randomNumber(REAL_MACHINE);
    expect(Number.isSafeInteger(number) && number > 0).toBe(true);
  }
});

describe("a running monitor", () => {
  let shutdown: Shutdown;
  const lines: string[] = [];
  const log: Log = {
    ...SILENT_LOG,
    info: (message) => lines.push(message),
    warn: (message) => lines.push(message),
  };
  beforeEach(() => {
    shutdown = new Shutdown(log);
    lines.length = 0;
  });
  afterEach(() => shutdown.close());

  async function run(...more: string[]): Promise<{ running: RunningMonitor; port: number }> {
    const [port = 0] = await freePorts(1);
    await writeFile(
      path,
      inDirectory(`clientPort=${port}`, "clientPortAddress=127.0.0.1", ...more),
    );
    const running = await runMonitor({
      machine: REAL_MACHINE,
      config: await readMonitorConfig(path),
      version: "1.2.3",
      log,
      shutdown,
      fail: (error) => {
        throw error;
      },
    });
    return { running, port };
  }

  test("serves clients, four-letter commands and HTTP on the configured ports", async () => {
    const [http = 0] = await freePorts(1);
    const { running, port } = await run(
      `kelp.httpPort=${http}`,
      "kelp.httpAddress=127.0.0.1",
      "4lw.commands.whitelist=*",
    );
    expect(running.clientAddress).toBe(`127.0.0.1:${port}`);
    expect(running.httpAddress).toBe(`127.0.0.1:${http}`);
    const servers = running.clientAddress;
    const client = new ZooKeeperClient({ servers, network: tcpNetwork, clock: realClock, seed: 1 });
    await client.create("/node");
    const srvr = (await fourLetterWord(port, "srvr")).split("\n");
    expect(srvr[0]).toMatch(/^Zookeeper version: 3\.9\.7-kelp-1\.2\.3, /);
    expect(srvr).toEqual(expect.arrayContaining(["Mode: standalone", "Node count: 6"]));
    const [ready, metrics] = await Promise.all(
      ["readyz", "metrics"].map((page) => fetch(`http://127.0.0.1:${http}/${page}`)),
    );
    expect(ready?.status).toBe(200);
    expect(await metrics?.text()).toMatch(/^kelp_monitor_sessions 1$/m);
    await client.close();
  });

  test("serves the AdminServer's commands", async () => {
    const { port } = await run("admin.serverPort=0", "admin.serverAddress=127.0.0.1");
    await expect.poll(() => lines).toContain("serving clients");
    const url = /^AdminServer listening on (.*)$/m.exec(lines.join("\n"))?.[1];
    expect(await (await fetch(`${url}/conf`)).json()).toMatchObject({ client_port: port });
    expect(await (await fetch(`${url}`)).text()).toContain('<a href="/commands/ruok">ruok</a>');
    expect((await fetch(`${url}x`)).status).toBe(404);
  });

  test("logs its identity, ignored settings and the start of service", async () => {
    await run("autopurge.purgeInterval=1");
    expect(lines[0]).toBe("starting mon.0 (standalone)");
    expect(lines[1]).toMatch(/zoo\.cfg:4:1: autopurge\.purgeInterval is ignored/);
    await expect.poll(() => lines).toContain("serving clients");
  });

  test("refuses to run with several members and no key file", async () => {
    await writeFile(join(directory, "data", "myid"), "1");
    await expect(run("server.1=a:1:2", "server.2=b:1:2")).rejects.toThrow(
      "kelp.allowUnauthenticatedPeers=true",
    );
  });

  test("serves the cluster after unauthenticated clients have filled the tree and the port", async () => {
    const keyFile = join(directory, "key");
    const keyring = new Keyring(await createKeyFile(keyFile));
    const { running } = await run(
      `kelp.clusterKeyFile=${keyFile}`,
      "kelp.maxTreeMiB=1",
      "maxCnxns=4",
    );
    const servers = running.clientAddress;
    const machine = { network: tcpNetwork, clock: realClock };
    const outsider = new ZooKeeperClient({ ...machine, servers, seed: 1 });
    const data = new Uint8Array(400_000);
    await outsider.create("/a", data);
    await expect(outsider.create("/b", data)).rejects.toMatchObject({ code: "QUOTAEXCEEDED" });
    for (let count = 0; count < 6; count++) await new RawClient(servers).connect();
    const daemon = openCoordinator({
      randomBytes: REAL_MACHINE.randomBytes,
      ...machine,
      coordinator: servers,
      keyring,
    });
    await daemon.create("/b", data);
    await new RawClient(servers).closed();
    expect(daemon.status).toBe("connected");
    await Promise.all([outsider.close(), daemon.close()]);
  });

  test.each([
    ["auto", "monitor admin none"],
    ["always", "monitor admin"],
  ])("accepts the owner's passwords on no lesser certificate: kelp.tls=%s", async (mode, roles) => {
    const keyFile = join(directory, "key");
    const owner = new Keyring(await createKeyFile(keyFile));
    const { running } = await run(`kelp.clusterKeyFile=${keyFile}`, `kelp.tls=${mode}`);
    assertDefined(running.keyring, "a keyring").revocations = () => new Map();
    const networks = new Map<string, StreamNetwork>();
    for (const role of ROLES)
      networks.set(role, coordinatorNetwork(tcpNetwork, await issueKeyring(owner, role, "a")));
    networks.set("none", withTls(tcpNetwork, ANONYMOUS_TLS));
    for (const account of ["owner", "super"] as const) {
      const accepted: string[] = [];
      for (const [role, network] of networks) {
        const servers = running.clientAddress;
        const client = new ZooKeeperClient({ servers, network, clock: realClock, seed: 1 });
        await client.addAuth("digest", loginOf(owner, account)).then(
          () => accepted.push(role),
          (error) => expect(error).toMatchObject({ code: "AUTHFAILED" }),
        );
        await client.close();
      }
      expect(accepted.join(" ")).toBe(roles);
    }
  });

  test("refuses to run with a missing or invalid JAAS file", async () => {
    const file = join(directory, "jaas.conf");
    await expect(run(`kelp.jaasFile=${file}`)).rejects.toThrow("cannot read kelp.jaasFile: ENOENT");
    await writeFile(file, "Server {");
    await expect(run(`kelp.jaasFile=${file}`)).rejects.toThrow(`${file}:1:9: expected a login`);
  });

  test("admits only the cluster key without SASL when SASL is required", async () => {
    const [keyFile, jaasFile] = [join(directory, "key"), join(directory, "jaas.conf")];
    const keyring = new Keyring(await createKeyFile(keyFile));
    await writeFile(jaasFile, 'Server { DigestLoginModule required user_a="b"; };');
    const { running } = await run(
      `kelp.clusterKeyFile=${keyFile}`,
      `kelp.jaasFile=${jaasFile}`,
      "sessionRequireClientSASLAuth=true",
    );
    const options = { network: tcpNetwork, clock: realClock, coordinator: running.clientAddress };
    const daemon = openCoordinator({ randomBytes: REAL_MACHINE.randomBytes, ...options, keyring });
    const outsider = openCoordinator({
      randomBytes: REAL_MACHINE.randomBytes,
      ...options,
      keyring: new Keyring(new Uint8Array(32)),
    });
    await daemon.create("/a");
    await expect(outsider.exists("/a")).rejects.toThrow("kelp.clusterKeyFile");
    await Promise.all([daemon.close(), outsider.close()]);
  });

  test("releases its ports and store on shutdown", async () => {
    const { port } = await run();
    await shutdown.close();
    expect(shutdown.openComponents).toEqual([]);
    const refused = new Promise((resolve) => {
      createConnection(port, "127.0.0.1").once("error", resolve);
    });
    expect(await refused).toMatchObject({ code: "ECONNREFUSED" });
    // The directory is no longer locked.
    shutdown = new Shutdown(log);
    await run();
  });

  test("refuses a directory that another monitor has locked", async () => {
    await run();
    const first = shutdown;
    shutdown = new Shutdown(log);
    await expect(run()).rejects.toMatchObject({ code: "STORE_LOCKED" });
    await first.close();
  });

  test("suggests rejoining when LevelDB detects corruption", async () => {
    await run();
    await shutdown.close();
    shutdown = new Shutdown(log);
    const store = join(directory, "data", "kelp");
    const manifest = join(store, (await readFile(join(store, "CURRENT"), "utf8")).trim());
    const bytes = await readFile(manifest);
    bytes[10] = (bytes[10] ?? 0) ^ 0x40;
    await writeFile(manifest, bytes);
    await expect(run()).rejects.toMatchObject({
      code: "STORE_CORRUPT",
      message: expect.stringContaining("kelp monitor rejoin"),
    });
  });
});
