/** Starts Kelp, MinIO, Garage and SeaweedFS, each in a temporary directory. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { S3_PORT } from "../../agent/layout/daemons.ts";
import { Daemon } from "../../test/harness/cluster/daemon.ts";
import { freePorts } from "../../test/harness/free-ports.ts";
import { createThirdPartyCa } from "../../test/harness/third-party-ca.ts";
import { DiskModel } from "../disk/disk-model.ts";
import { type ClusterKind, selectCluster } from "../load/cluster-kinds.ts";
import { startJoinedKelp } from "../load/joined-kelp.ts";
import { findNode } from "../load/local-kelp.ts";
import { processesWith } from "../load/processes.ts";
import type { S3Server } from "../load/s3-cluster.ts";
import { isHostsProfile, Site } from "../load/site.ts";
import type { LoadEndpoint } from "../s3-load/connection.ts";

const HOST = "127.0.0.1";
/** These are in the format that Garage requires. */
const KEYS = {
  accessKey: `GK${randomBytes(12).toString("hex")}`,
  secretKey: randomBytes(32).toString("hex"),
};
const COMMAND_TIMEOUT_MS = 60_000;
const START_TIMEOUT_MS = 180_000;
const POLL = { intervalMs: 250 };
const NODES = [0, 1, 2];
const MINIO_ENV = {
  MINIO_ROOT_USER: KEYS.accessKey,
  MINIO_ROOT_PASSWORD: KEYS.secretKey,
  MINIO_UPDATE: "off",
  MINIO_BROWSER: "off",
  // The scanner would otherwise run during the turns of other systems.
  MINIO_SCANNER_SPEED: "slowest",
  // Allows the drives to be on the root file system.
  MINIO_CI_CD: "1",
};

/** The processes and files of one server. */
export class Deployment {
  readonly directory: string;
  readonly daemons: Daemon[] = [];
  stopSignal: NodeJS.Signals = "SIGKILL";

  constructor(directory: string) {
    this.directory = directory;
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  spawn(command: readonly string[], env: NodeJS.ProcessEnv = {}): Daemon {
    const daemon = new Daemon(command, { env });
    this.daemons.push(daemon);
    return daemon;
  }

  async close(): Promise<void> {
    await Promise.all(this.daemons.map((daemon) => daemon.kill(this.stopSignal)));
    await rm(this.directory, { recursive: true, force: true });
  }
}

/** `start` returns the S3 port. */
async function deploy(
  start: (deployment: Deployment) => Promise<number>,
  host = HOST,
): Promise<S3Server> {
  const deployment = new Deployment(await mkdtemp(join(tmpdir(), "kelp-peer-")));
  try {
    const endpoint = { host, port: await start(deployment), ...KEYS };
    const pids = deployment.daemons.map(({ pid }) => pid);
    return { endpoint, pids, close: () => deployment.close() };
  } catch (error) {
    await deployment.close();
    throw error;
  }
}

async function run([program = "", ...args]: readonly string[], input?: string): Promise<string> {
  const running = promisify(execFile)(program, args, { timeout: COMMAND_TIMEOUT_MS });
  // The exit status reports the failure of a program that did not read its input.
  running.child.stdin?.on("error", () => {}).end(input);
  return (await running).stdout.trim();
}

function retry(daemon: Daemon, command: readonly string[]): Promise<string> {
  return daemon.until(`${command.join(" ")} succeeds`, () => run(command).catch(() => false), POLL);
}

async function waitForHttp(daemon: Daemon, url: string): Promise<void> {
  const isOk = () =>
    fetch(url).then(
      ({ ok }) => ok,
      () => false,
    );
  await daemon.until(`${url} responds`, isOk, POLL);
}

/** Runs the build that `script` belongs to, so each build uses its own defaults. */
export async function startKelpBuild(script: string): Promise<S3Server> {
  return await (isHostsProfile() ? startJoinedBuild(script) : startLocalBuild(script));
}

/** Runs `kelp bootstrap` and `kelp join`. */
export async function startJoinedBuild(script: string, kind?: ClusterKind): Promise<S3Server> {
  const { site, first, info } = await startJoinedKelp(script, kind);
  return await describeSite(site, first.pathOf(`${info.caFile}`), info.s3);
}

/** Runs `kelp up`. */
export async function startLocalBuild(script: string): Promise<S3Server> {
  const node = findNode(script);
  const { hostCount = 0, options, hasSlowDisks } = selectCluster();
  let pids: readonly number[] = [];
  const server = await deploy(async (deployment) => {
    // The supervisor must stop its daemons before their files are removed.
    deployment.stopSignal = "SIGTERM";
    const [port = 0] = await freePorts(1);
    const directory = deployment.path("cluster");
    const flags = [`--dir=${directory}`, `--port=${port}`, "--monitors=1", "--no-nbd", "--no-nfs"];
    if (hostCount > 0) flags.push(`--osds=${hostCount}`, `--hosts=${hostCount}`);
    const disks = Array.from({ length: hostCount }, (_, id) => join(directory, `osd.${id}`));
    const model = hasSlowDisks
      ? await DiskModel.create(deployment.directory, disks, node)
      : undefined;
    const supervisor = deployment.spawn([node, script, "up", "--json", ...flags, ...options], {
      KELP_ACCESS_KEY: KEYS.accessKey,
      KELP_SECRET_KEY: KEYS.secretKey,
      ...model?.env,
    });
    await supervisor.until("Kelp is ready", () => supervisor.stdout !== "", {
      timeoutMs: START_TIMEOUT_MS,
    });
    model?.requireActivity();
    pids = processesWith(directory);
    return port;
  });
  return { ...server, pids };
}

async function describeSite(site: Site, caFile: string, keys: typeof KEYS): Promise<S3Server> {
  const ca = { file: caFile, pem: await readFile(caFile, "utf8") };
  return {
    endpoint: { ...keys, host: site.net.ipOf(1), port: S3_PORT, isTls: true, ca },
    site,
    get pids() {
      return site.listPids();
    },
    close: async () => site.remove(),
  };
}

export function startMinio(): Promise<S3Server> {
  return deploy(async (deployment) => (await spawnMinio(deployment, "d{1...4}")).port);
}

/** Four processes with one drive each. In a container, MinIO refuses a loopback address for them. */
export function startMinioCluster(): Promise<S3Server> {
  if (isHostsProfile()) return Site.start(4, deployMinioWithTls);
  const { BENCH_MINIO_HOST: host = HOST } = process.env;
  return deploy(async (deployment) => {
    const ports = await freePorts(4);
    const drives = ports.map((port) => `http://${host}:${port}${deployment.path(`d${port}`)}`);
    await Promise.all(ports.map((port) => spawnMinioNode(deployment, `${host}:${port}`, drives)));
    return ports[0] as number;
  }, host);
}

async function deployMinioWithTls(site: Site): Promise<S3Server> {
  const { directory, addresses, net } = site;
  const ca = await createThirdPartyCa("bench");
  const keyStore = await ca.issue("CN=minio", { names: addresses });
  const keyLength = keyStore.indexOf("-----BEGIN CERTIFICATE");
  const caFile = join(directory, "CAs/ca.pem");
  await mkdir(join(directory, "CAs"));
  await writeFile(caFile, ca.pem);
  await writeFile(join(directory, "private.key"), keyStore.slice(0, keyLength));
  await writeFile(join(directory, "public.crt"), keyStore.slice(keyLength));
  const originOf = (address: string) => `https://${address}:${S3_PORT}`;
  const drives = addresses.map((address) => originOf(address) + join(directory, address));
  const command = ["minio", "server", "--quiet", "--certs-dir", directory, ...drives];
  const curl = ["curl", "--fail", "--noproxy", "*", "--cacert", caFile];
  await Promise.all(
    net.hosts.map(({ namespace, address }) => {
      const daemon = new Daemon(command, { env: { ...MINIO_ENV, NO_PROXY: "*" }, namespace });
      return retry(daemon, [...curl, `${originOf(address)}/minio/health/cluster`]);
    }),
  );
  return await describeSite(site, caFile, KEYS);
}

/** `drives` is relative to the deployment's directory, and may be a range such as `d{1...4}`. */
export async function spawnMinio(deployment: Deployment, drives: string): Promise<LoadEndpoint> {
  const [port = 0] = await freePorts(1);
  await spawnMinioNode(deployment, `${HOST}:${port}`, [deployment.path(drives)]);
  return { host: HOST, port, ...KEYS };
}

async function spawnMinioNode(deployment: Deployment, address: string, drives: readonly string[]) {
  const flags = ["--quiet", "--certs-dir", deployment.path("certs"), `--address=${address}`];
  const daemon = deployment.spawn(["minio", "server", ...flags, ...drives], MINIO_ENV);
  await waitForHttp(daemon, `http://${address}/minio/health/cluster`);
}

/** Garage has no setting for TCP_NODELAY, and without it each hop on loopback can take 40 ms. */
const NO_DELAY_LIBRARY = `
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/syscall.h>
#include <unistd.h>

int socket(int domain, int type, int protocol) {
  int on = 1, fd = syscall(SYS_socket, domain, type, protocol);
  if (fd >= 0) setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  return fd;
}
`;

export function startGarage(): Promise<S3Server> {
  return deploy(async (deployment) => {
    const library = deployment.path("no-delay.so");
    await run(["cc", "-shared", "-fPIC", "-o", library, "-xc", "-"], NO_DELAY_LIBRARY);
    const s3Ports = await freePorts(NODES.length);
    const rpcPorts = await freePorts(NODES.length);
    const configOf = (node: number) => deployment.path(`${node}.toml`);
    const garage = (node: number, ...args: string[]) => ["garage", "-c", configOf(node), ...args];
    for (const node of NODES) {
      const config = `metadata_dir = "${deployment.path(`meta${node}`)}"
        data_dir = "${deployment.path(`data${node}`)}"
        db_engine = "lmdb"
        replication_factor = 3
        metadata_fsync = true
        data_fsync = true
        compression_level = "none"
        rpc_bind_addr = "${HOST}:${rpcPorts[node]}"
        rpc_public_addr = "${HOST}:${rpcPorts[node]}"
        rpc_secret = "${KEYS.secretKey}"
        [s3_api]
        s3_region = "us-east-1"
        api_bind_addr = "${HOST}:${s3Ports[node]}"`;
      await writeFile(configOf(node), config);
      const env = { LD_PRELOAD: library, RUST_LOG: "warn" };
      const daemon = deployment.spawn(garage(node, "server"), env);
      await retry(daemon, garage(node, "status"));
      const id = await run(garage(node, "node", "id", "-q"));
      if (node > 0) await run(garage(0, "node", "connect", id));
      const role = ["-z", `zone${node}`, "-c", "20G", id.slice(0, 16)];
      await retry(daemon, garage(0, "layout", "assign", ...role));
    }
    await run(garage(0, "layout", "apply", "--version", "1"));
    const importKey = garage(0, "key", "import", "--yes", "-n", "bench", ...Object.values(KEYS));
    await retry(deployment.daemons[0] as Daemon, importKey);
    await run(garage(0, "key", "allow", "--create-bucket", "bench"));
    return s3Ports[0] as number;
  });
}

export function startSeaweed(): Promise<S3Server> {
  return deploy(async (deployment) => {
    // Each service also listens for gRPC, on its port plus 10,000.
    const [port = 0, masterPort, filerPort, ...volumePorts] = await freePorts(3 + NODES.length);
    const master = `${HOST}:${masterPort}`;
    const start = async (
      service: string,
      directoryFlag: string,
      flags: Record<string, unknown>,
    ) => {
      const directory = deployment.path(`${service}${deployment.daemons.length}`);
      await mkdir(directory);
      const all = { ip: HOST, "ip.bind": HOST, [directoryFlag]: directory, ...flags };
      const args = Object.entries(all).map(([name, value]) => `-${name}=${value}`);
      return deployment.spawn(["weed", service, ...args]);
    };
    const masterDaemon = await start("master", "mdir", {
      port: masterPort,
      peers: "none",
      telemetry: false,
      defaultReplication: "002",
      volumeSizeLimitMB: 2_000,
    });
    await waitForHttp(masterDaemon, `http://${master}/dir/status`);
    for (const port of volumePorts) await start("volume", "dir", { port, max: 100, master });
    const actions = ["Admin", "Read", "Write", "List"];
    const identities = [{ name: "bench", credentials: [KEYS], actions }];
    await writeFile(deployment.path("s3.json"), JSON.stringify({ identities }));
    const filer = await start("filer", "defaultStoreDir", {
      port: filerPort,
      master,
      s3: true,
      "s3.port": port,
      "s3.ip.bind": HOST,
      "s3.port.iceberg": 0,
      "s3.config": deployment.path("s3.json"),
    });
    await waitForHttp(filer, `http://${HOST}:${port}/status`);
    const enableSync = "fs.configure -locationPrefix /buckets/ -fsync -apply\n";
    const output = await run(["weed", "shell", "-master", master], enableSync);
    if (!/"fsync": +true/.test(output)) throw new Error(`could not enable fsync: ${output}`);
    await waitForHttp(masterDaemon, `http://${master}/dir/assign`);
    return port;
  });
}
