/** Checks of a cluster that runs in containers. */
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import {
  CreateBucketCommand,
  GetObjectCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { expect, onTestFinished } from "vitest";
import type { OsdTree } from "../../cli/commands/osd/osd-tree.ts";
import { sendFourLetterWord } from "../../cluster/coordination/four-letter-word.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { CookieClient } from "../admin/api/api-client.ts";
import { waitFor } from "../harness/cluster/wait.ts";
import { run, type Shell } from "./containers.ts";

export const BODY = randomBytes(300_000);
export const OBJECT = { Bucket: "photos", Key: "one" };

export function waitUntil(
  description: string,
  probe: () => Promise<boolean>,
  details = () => "",
): Promise<boolean> {
  const options = { timeoutMs: 180_000, intervalMs: 1_000, details };
  return waitFor(description, probe, options);
}

export async function waitUntilHealthy(shell: Shell): Promise<void> {
  let health = "";
  await waitUntil("the cluster is healthy", async () => {
    health = await shell("kelp health").catch((error) => `${error.message} ${error.stdout}`);
    return health.includes("HEALTH_OK");
  }).catch((cause) => Promise.reject(new Error(health, { cause })));
}

/** Creates a user and an object. Returns a function that checks the object through any gateway. */
export async function storeObject(shell: Shell, address: string) {
  const { accessKey, secretKey } = JSON.parse(await shell("kelp user create alice --admin --json"));
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const connect = (gateway: string): S3Client => {
    const options = { region: "us-east-1", forcePathStyle: true, credentials, maxAttempts: 10 };
    const client = new S3Client({ ...options, endpoint: `http://${gateway}` });
    onTestFinished(() => client.destroy());
    return client;
  };
  const client = connect(address);
  await client.send(new CreateBucketCommand({ Bucket: OBJECT.Bucket }));
  await client.send(new PutObjectCommand({ ...OBJECT, Body: BODY }));
  return async (gateway = address): Promise<void> => {
    const { Body } = await connect(gateway).send(new GetObjectCommand(OBJECT));
    expect(BODY.equals((await Body?.transformToByteArray()) ?? Buffer.of())).toBe(true);
  };
}

/** Uploads and lists through the S3 relay of the dashboard at `address`. Needs `storeObject`. */
export async function checkDashboard(shell: Shell, address: string): Promise<void> {
  const link = new URL((await shell("kelp dashboard")).trim());
  const headers = { host: link.host, origin: link.origin };
  const browser = new CookieClient(`http://${address}`);
  const token = link.hash.split("/").at(-1);
  const session = await browser.send("POST", "/v1/session", { token }, headers);
  expect(session.status, session.content).toBe(200);
  browser.secret = session.json.secret;
  const relay = async (method: string, key?: string, body?: object) => {
    const target = { method, bucket: OBJECT.Bucket, key };
    const { json } = await browser.send("POST", "/v1/s3/presigned-urls", target, headers);
    const response = await browser.send(method, json.url.replace(link.origin, ""), body, headers);
    expect(response.status, response.content).toBe(200);
    return response.content;
  };
  await relay("PUT", "relayed", ["hello"]);
  expect(await relay("GET")).toContain("<Key>relayed</Key>");
  expect(await relay("GET", "relayed")).toBe('["hello"]');
}

/** Checks that a monitor ignores a client without a credential until the operator opens the port. */
export async function checkZooKeeperPort(shell: Shell, address: string): Promise<void> {
  const query = () => sendFourLetterWord(address, "srvr", { ...REAL_MACHINE, timeoutMs: 30_000 });
  expect(await query()).toMatchObject({ text: "" });
  await shell("kelp config set monitor anonymous-clients 0.0.0.0/0");
  await expect.poll(query).toEqual({ text: expect.stringContaining("Mode:") });
}

/** Writes and reads a new volume with QEMU, which checks that the server is certified for `host`. */
export async function checkVolume(shell: Shell, address: string, host: string, directory: string) {
  await shell("kelp volume create disk --size 4MiB");
  await shell("kelp nbd credential hypervisor --out /dev/shm/tls");
  await shell("kelp volume grant disk hypervisor");
  for (const file of ["ca-cert.pem", "client-cert.pem", "client-key.pem"]) {
    const pem = await shell(`cat /dev/shm/tls/${file}`);
    writeFileSync(join(directory, file), pem);
  }
  const [ip, port] = address.split(":");
  const output = await run([
    "qemu-io",
    `--object=tls-creds-x509,id=tls,endpoint=client,dir=${directory}`,
    "--cmd=write -P 7 0 64k",
    "--cmd=read -P 7 0 64k",
    "--image-opts",
    `driver=nbd,host=${ip},port=${port},export=disk,tls-creds=tls,tls-hostname=${host}`,
  ]);
  expect(output).toContain("read 65536/65536 bytes");
}

/** Returns the path from the root to each OSD, without the OSD's ID, which depends on timing. */
export async function listOsdLocations(shell: Shell): Promise<string[]> {
  const { nodes }: OsdTree = JSON.parse(await shell("kelp osd tree --json"));
  const path: string[] = [];
  const locations = nodes.flatMap(({ depth, type, name }) => {
    path[depth] = `${type}=${name}`;
    return type === "osd" ? [path.slice(0, depth).join(" ")] : [];
  });
  return locations.sort();
}

export async function fetchStatus(url: string): Promise<number | undefined> {
  const response = await fetch(url, { signal: AbortSignal.timeout(30_000) }).catch(() => undefined);
  await response?.body?.cancel();
  return response?.status;
}

/** Checks the advertised iSCSI portals, and reads the data of `checkVolume` through the first. */
export async function checkPortals(shell: Shell, expected: readonly string[]): Promise<void> {
  const grant = await shell("kelp volume grant disk iqn.2000-01.test.example:host --json");
  const { target, portals, username, secret } = JSON.parse(grant);
  expect(portals.toSorted()).toEqual(expected.toSorted());
  const login = `initiator-name=${username},user=${username},password-secret=chap`;
  await run([
    "qemu-io",
    `--object=secret,id=chap,data=${secret}`,
    "--cmd=read -P 7 0 64k",
    "--image-opts",
    `driver=iscsi,transport=tcp,portal=${portals[0]},target=${target},${login}`,
  ]);
}
