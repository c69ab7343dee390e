/**
 * Runs Ceph from Debian's packages on loopback: a monitor, a manager and OSDs with three
 * replicas, behind RGW, qemu-nbd or NFS-Ganesha. Settings are the defaults, except that cephx,
 * request logging and the RBD cache are off and `tcp_nodelay` is on, to match Kelp.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { assertDefined } from "../../cluster/base/assert.ts";
import { freePorts } from "../../test/harness/free-ports.ts";
import type { S3Server } from "./s3-cluster.ts";

const execute = promisify(execFile);

/** Ceph commands block until their daemons respond, so a timeout means that one has died. */
const COMMAND_TIMEOUT_MS = 120_000;
const POLL_MS = 50;

interface Ports {
  readonly monitor: number;
  /** For RGW, qemu-nbd or NFS-Ganesha. */
  readonly gateway: number;
}

interface CephOptions {
  readonly osds?: number;
  /** Additional lines of ceph.conf. */
  readonly settings?: Readonly<Record<string, number>>;
}

export interface NbdServer extends Omit<S3Server, "endpoint"> {
  readonly uri: string;
}

export class CephCluster {
  readonly #directory: string;
  readonly #daemons: ChildProcess[] = [];
  readonly #osds = new Map<number, ChildProcess>();
  readonly #ports: Ports;

  readonly #killAll = (): void => {
    for (const daemon of this.#daemons) daemon.kill("SIGKILL");
  };

  private constructor(directory: string, ports: Ports) {
    this.#ports = ports;
    this.#directory = directory;
    process.once("exit", this.#killAll);
  }

  /** Starts a cluster and the server that `addServer` chooses. Closing it closes the cluster. */
  static async start<T>(
    addServer: (cluster: CephCluster) => Promise<T>,
    options: CephOptions = {},
  ) {
    const [monitor = 0, gateway = 0] = await freePorts(2);
    const cluster = new CephCluster(await mkdtemp(join(tmpdir(), "kelp-ceph-")), {
      monitor,
      gateway,
    });
    try {
      await cluster.#start(options);
      return { ...(await addServer(cluster)), pids: cluster.pids, close: () => cluster.close() };
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  get pids(): readonly number[] {
    return this.#daemons
      .filter(isRunning)
      .map(({ pid }) => assertDefined(pid, "a daemon's process"));
  }

  get configFile(): string {
    return join(this.#directory, "ceph.conf");
  }

  async close(): Promise<void> {
    process.off("exit", this.#killAll);
    await Promise.all(this.#daemons.map(killDaemon));
    await rm(this.#directory, { recursive: true });
  }

  async #start({ osds = 3, settings }: CephOptions): Promise<void> {
    const fsid = randomUUID();
    const config = renderCephConf(this.#directory, fsid, this.#ports, settings);
    await writeFile(this.configFile, config);

    const map = join(this.#directory, "monmap");
    const address = `v2:127.0.0.1:${this.#ports.monitor}`;
    await this.#run("monmaptool", "--create", "--fsid", fsid, "--addv", "a", address, map);
    await this.#startDaemon("ceph-mon", "a", "--monmap", map);
    await this.#startDaemon("ceph-mgr", "a");
    await Promise.all(Array.from({ length: osds }, (_, id) => this.addOsd(id)));
  }

  /** Resolves when RGW is serving. */
  async addGateway(): Promise<Pick<S3Server, "endpoint">> {
    // radosgw-admin writes objects, so this also waits for the OSDs.
    const create = ["user", "create", "--uid", "bench", "--display-name", "bench"];
    const { keys } = JSON.parse(await this.#run("radosgw-admin", ...create));
    const { access_key: accessKey, secret_key: secretKey } = keys[0];
    const daemon = this.#spawn("radosgw", "-f", "-n", "client.rgw");
    const endpoint = { host: "127.0.0.1", port: this.#ports.gateway, accessKey, secretKey };
    await waitUntilListening(endpoint.port, daemon);
    return { endpoint };
  }

  /** Creates an RBD image, and resolves when qemu-nbd is serving it. */
  async addImage(sizeMiB: number): Promise<Pick<NbdServer, "uri">> {
    const port = this.#ports.gateway;
    await this.#run("ceph", "osd", "pool", "create", "rbd");
    await this.#run("rbd", "create", "--size", `${sizeMiB}M`, "rbd/bench");
    const options = ["--format=raw", "--cache=none", "--persistent", "--shared=0"];
    const daemon = this.#spawn(
      "qemu-nbd",
      ...options,
      "--bind=127.0.0.1",
      `--port=${port}`,
      "rbd:rbd/bench",
    );
    await waitUntilListening(port, daemon);
    return { uri: `nbd://127.0.0.1:${port}` };
  }

  /** Creates a CephFS, and resolves when NFS-Ganesha is serving it as /bench. Needs root. */
  async addFileSystem(): Promise<{ address: string; mountAddress: string }> {
    const port = this.#ports.gateway;
    const [mountPort = 0] = await freePorts(1);
    for (const pool of ["metadata", "data"]) await this.#run("ceph", "osd", "pool", "create", pool);
    await this.#run("ceph", "fs", "new", "bench", "metadata", "data");
    await this.#startDaemon("ceph-mds", "a");
    // Ganesha serves NFSv3 only if it can register. This exits if an rpcbind is running already.
    this.#spawn("rpcbind", "-f");
    const base = join(this.#directory, "ganesha");
    await writeFile(`${base}.conf`, renderGaneshaConf(this.#directory, port, mountPort));
    const files = ["-f", `${base}.conf`, "-L", `${base}.log`, "-p", `${base}.pid`];
    await waitUntilListening(mountPort, this.#spawn("ganesha.nfsd", "-F", ...files));
    return { address: `127.0.0.1:${port}`, mountAddress: `127.0.0.1:${mountPort}` };
  }

  async addOsd(id: number): Promise<void> {
    const uuid = randomUUID();
    await this.#run("ceph", "osd", "new", uuid, `${id}`);
    this.#osds.set(id, await this.#startDaemon("ceph-osd", `${id}`, "--osd-uuid", uuid));
  }

  killOsd(id: number): Promise<void> {
    return killDaemon(assertDefined(this.#osds.get(id), `osd.${id}`));
  }

  /** With `mkfsArgs`, initialises the daemon's data directory first. */
  async #startDaemon(program: string, id: string, ...mkfsArgs: readonly string[]) {
    await mkdir(join(this.#directory, `${program.replace("ceph-", "")}.${id}`));
    if (mkfsArgs.length > 0) await this.#run(program, "--mkfs", "-i", id, ...mkfsArgs);
    return this.#spawn(program, "-f", "-i", id);
  }

  /** Daemons must stay in the foreground, so that they can be measured and killed. */
  #spawn(program: string, ...args: readonly string[]): ChildProcess {
    const daemon = spawn(program, args, { env: this.#environment, stdio: "ignore" });
    this.#daemons.push(daemon);
    return daemon;
  }

  async #run(program: string, ...args: readonly string[]): Promise<string> {
    const options = { env: this.#environment, timeout: COMMAND_TIMEOUT_MS };
    return (await execute(program, args, options)).stdout;
  }

  get #environment(): NodeJS.ProcessEnv {
    return { ...process.env, CEPH_CONF: this.configFile };
  }
}

function renderCephConf(
  directory: string,
  fsid: string,
  ports: Ports,
  extra: CephOptions["settings"],
): string {
  const settings = {
    fsid,
    "mon host": `v2:127.0.0.1:${ports.monitor}`,
    "public addr": "127.0.0.1",
    "ms bind msgr1": false,
    // RGW defaults to secure mode towards the monitor, which requires cephx.
    "auth cluster required": "none",
    "auth service required": "none",
    "auth client required": "none",
    "ms mon client mode": "crc",
    "run dir": directory,
    "log file": `${directory}/$name.log`,
    "mon cluster log file": `${directory}/cluster.log`,
    "mon data": `${directory}/$name`,
    "mgr data": `${directory}/$name`,
    "osd data": `${directory}/$name`,
    // All OSDs are on one host.
    "osd crush chooseleaf type": 0,
    // The same PG count as Kelp's pools. Autoscaling would move data during the measurement.
    "osd pool default pg num": 32,
    "osd pool default pg autoscale mode": "off",
    "rgw frontends": `beast endpoint=127.0.0.1:${ports.gateway} tcp_nodelay=1`,
    "debug rgw": 0,
    "rbd cache": false,
    ...extra,
  };
  const lines = Object.entries(settings).map(([name, value]) => `${name} = ${value}`);
  return ["[global]", ...lines, ""].join("\n");
}

function renderGaneshaConf(directory: string, port: number, mountPort: number): string {
  return `
    NFS_CORE_PARAM {
      Protocols = 3, 4; NFS_Port = ${port}; MNT_Port = ${mountPort}; Mount_Path_Pseudo = true;
      Enable_NLM = false; Enable_RQUOTA = false; Enable_UDP = false;
    }
    NFSv4 { Graceless = true; Only_Numeric_Owners = true; RecoveryRoot = "${directory}"; }
    CEPH { Ceph_Conf = "${directory}/ceph.conf"; }
    EXPORT {
      Export_Id = 1; Path = "/"; Pseudo = "/bench"; Protocols = 3, 4; Squash = None;
      CLIENT { Clients = 127.0.0.1; Access_Type = RW; }
      FSAL { Name = CEPH; }
    }
  `;
}

async function waitUntilListening(port: number, daemon: ChildProcess): Promise<void> {
  const endMs = performance.now() + COMMAND_TIMEOUT_MS;
  for (;;) {
    try {
      const socket = connect(port, "127.0.0.1");
      await once(socket, "connect");
      socket.destroy();
      return;
    } catch (cause) {
      if (isRunning(daemon) && performance.now() < endMs) await delay(POLL_MS);
      else throw new Error(`${daemon.spawnfile} did not start serving`, { cause });
    }
  }
}

function isRunning({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode === null && signalCode === null;
}

async function killDaemon(daemon: ChildProcess): Promise<void> {
  if (!isRunning(daemon)) return;
  const ended = once(daemon, "exit");
  daemon.kill("SIGKILL");
  await ended;
}
