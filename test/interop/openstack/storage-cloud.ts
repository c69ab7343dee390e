/**
 * A cloud without Nova, whose volumes, images and backups are all in one Kelp cluster.
 *
 * Kelp, Keystone and Glance run on this machine. Cinder attaches volumes to copy their data, so it
 * runs in User-Mode Linux, with a path to each of two iSCSI servers.
 */
import { execFile } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { onTestFinished } from "vitest";
import type { ConnectionInfo } from "../../../agent/local/local-cluster.ts";
import { MULTIPATH_CONFIG_PATH } from "../../../block/initiator/settings.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { parseIni } from "../../harness/ini.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { GUEST_TIMEOUT_MS } from "../vm/guest.ts";
import { readGuide } from "../vm/iscsi-site.ts";
import { bootLinux, startIscsi, startMultipath } from "../vm/linux-guest.ts";
import { Cinder } from "./cinder.ts";
import { installFiles } from "./compute-host.ts";
import { Glance } from "./glance.ts";
import { readGuideFiles } from "./guide.ts";
import { Keystone, PASSWORD } from "./keystone.ts";

const GUEST_NUMBER = 61;
const GUEST_MEMORY_MIB = 2_048;
export const ISCSI_PORTS = [3_260, 3_261];
const MAX_REPORTED_ERRORS = 80;

export type StorageCloud = Awaited<ReturnType<typeof startStorageCloud>>;

/** Images and backups use `protocol`, "Swift" or "S3". The cloud runs until the end of the current test. */
export async function startStorageCloud(protocol: string) {
  const net = new NetHosts(0);
  onTestFinished(net.remove);
  const keystone = await Keystone.start(temporaryDirectory(), net.ipOf(254));
  onTestFinished(() => keystone.daemon.kill());
  const { info, kelp } = await startKelp(keystone);
  const user = await keystone.createUser("glance", "member");
  const endpoint = `http://${keystone.address}:${new URL(info.s3.endpoint).port}`;
  const store = { endpoint, keys: await kelp("user create s3"), keystone, user };
  await keystone.addObjectStore(endpoint);

  await kelp("user create cinder --role provisioner");
  const { accessKey, secretKey } = await kelp("user key create cinder --api");
  const backend = {
    kelp_api_urls: `http://${keystone.address}:${new URL(info.dashboard).port}`,
    kelp_access_key: accessKey,
    kelp_secret_key: secretKey,
    kelp_ca_file: "",
  };
  const [backups = ""] = readGuideFiles(`Store Cinder backups over ${protocol}`, store);
  const directory = temporaryDirectory();
  const logFile = join(directory, "cinder.log");
  onTestFinished(async ({ task }) => {
    if (task.result?.state === "fail") await printErrors(logFile);
  });
  const glance = await Glance.start(store, protocol);
  const host = await bootInitiator(net);
  const cinder = await Cinder.startInGuest(keystone, directory, host, backend, parseIni(backups));
  return { cinder, glance, guest: host.guest, kelp, keystone, logFile };
}

async function startKelp(keystone: Keystone) {
  const directory = temporaryDirectory();
  const toArguments = (line: string) => [...line.split(" "), "--dir", directory];
  const start = async (line: string) => {
    const daemon = spawnKelp(toArguments(line));
    onTestFinished(() => daemon.kill("SIGINT"));
    const isReady = () => daemon.stdout.endsWith("\n");
    await daemon.until(`${line} is ready`, isReady, { timeoutMs: GUEST_TIMEOUT_MS });
    return daemon;
  };
  const { address } = keystone;
  const up = `up --json --port 0 --monitors 1 --osds 1 --no-nbd --no-nfs --listen ${address}`;
  // Keystone's settings go into the directory of an existing cluster.
  await (await start(up)).kill("SIGINT");
  await keystone.createUser("kelp", "service", "service");
  const config = { url: keystone.url, user: "kelp", passwordFile: "keystone.password" };
  await writeFile(join(directory, "keystone.json"), JSON.stringify(config));
  await writeFile(join(directory, config.passwordFile), PASSWORD);
  const info: ConnectionInfo = JSON.parse((await start(up)).stdout);
  for (const port of ISCSI_PORTS)
    await start(`nbd run --listen 127.0.0.1:0 --iscsi ${address}:${port}`);
  const kelp = async (line: string) => {
    const args = [KELP_SCRIPT, ...toArguments(`${line} --json`)];
    return JSON.parse((await promisify(execFile)(process.execPath, args)).stdout);
  };
  return { info, kelp };
}

/** Boots a guest with the initiator settings of docs/how-to/volumes.md. */
async function bootInitiator(net: NetHosts) {
  const guest = await bootLinux(net, GUEST_NUMBER, GUEST_MEMORY_MIB);
  await startIscsi(guest);
  await installFiles(guest, {
    [MULTIPATH_CONFIG_PATH]: readGuide("Configure multipath"),
    "/etc/iscsi/iscsid.conf": readGuide("Set the timeouts"),
    "/etc/hosts": `127.0.0.1 localhost client${GUEST_NUMBER}`,
  });
  await startMultipath(guest);
  return { guest, address: net.ipOf(GUEST_NUMBER) };
}

async function printErrors(logFile: string): Promise<void> {
  const lines = (await readFile(logFile, "utf8").catch(String)).split("\n");
  const errors = lines.filter((line) => line.includes(" ERROR "));
  process.stderr.write(`${errors.slice(-MAX_REPORTED_ERRORS).join("\n")}\n`);
}
