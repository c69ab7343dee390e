/** `kelp up --tls`. The tests share one cluster and run in order. */
import { execFile } from "node:child_process";
import { randomBytes, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { copyFileSync, existsSync, readFileSync, rmSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { Agent, get as getHttps, request } from "node:https";
import { connect } from "node:net";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { promisify } from "node:util";
import { S3 } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { readLayout } from "../../../../agent/layout/data-directory.ts";
import type { ConnectionInfo } from "../../../../agent/local/local-cluster.ts";
import { RawConnection } from "../../../gateway/http/http-fixture.ts";
import { spawnKelp } from "../../../harness/cluster/daemon.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";

const TIMEOUT_MS = 120_000;
const BODY = randomBytes(5 << 20);

const root = useTemporaryDirectory(beforeAll);
const directory = join(root, "cluster");
let info: ConnectionInfo;
let ca: string;

async function kelp(...args: string[]): Promise<string> {
  const env = { ...process.env, KELP_DIR: directory };
  return (await promisify(execFile)(process.execPath, [KELP_SCRIPT, ...args], { env })).stdout;
}

async function up(...options: string[]): Promise<void> {
  info = JSON.parse(await kelp("up", "--detach", "--json", "--port", "0", ...options));
}

async function listCredentials(): Promise<string[]> {
  return JSON.parse(await kelp("auth", "ls", "--json")).map(({ name }: { name: string }) => name);
}

function openS3(endpoint = info.s3.endpoint): S3 {
  const credentials = { accessKeyId: info.s3.accessKey, secretAccessKey: info.s3.secretKey };
  // For uploads with Expect: 100-continue, the SDK ignores options that are not an Agent.
  const requestHandler = { httpsAgent: new Agent({ ca }) };
  const s3 = new S3({
    endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials,
    requestHandler,
  });
  onTestFinished(() => s3.destroy());
  return s3;
}

async function expectObject(s3: S3): Promise<void> {
  const { Body } = await s3.getObject({ Bucket: "photos", Key: "big" });
  expect(BODY.equals((await Body?.transformToByteArray()) ?? Buffer.alloc(0))).toBe(true);
}

beforeAll(async () => {
  await up("--tls", "--monitors", "1", "--osds", "2");
  ca = readFileSync(info.caFile ?? "", "utf8");
}, TIMEOUT_MS);
afterAll(() => kelp("down"), TIMEOUT_MS);

test("serves the AWS SDK and kelp s3 over HTTPS", async () => {
  const s3 = openS3();
  const object = { Bucket: "photos", Key: "big" };
  await s3.createBucket({ Bucket: "photos" });
  const { UploadId } = await s3.createMultipartUpload(object);
  const { ETag } = await s3.uploadPart({ ...object, UploadId, PartNumber: 1, Body: BODY });
  const MultipartUpload = { Parts: [{ PartNumber: 1, ETag }] };
  const { Location } = await s3.completeMultipartUpload({ ...object, UploadId, MultipartUpload });
  expect(Location).toBe(`https://${new URL(info.s3.endpoint).host}/photos/big`);
  await expectObject(s3);
  expect(await kelp("s3", "ls", "s3://photos")).toContain("big");
  expect(await kelp("env")).toContain(`export AWS_CA_BUNDLE=${info.caFile}\n`);
});

test("refuses plaintext on every port", async () => {
  const ports = Object.entries(readLayout(directory)?.ports ?? {});
  const listening = ports.filter(([name]) => !/^nbd|^nfs| (?:admin|peers)$/.test(name));
  expect(listening).toHaveLength(5);
  for (const [name, port] of listening) {
    const connection = new RawConnection(connect(port, "127.0.0.1")).write("ruok");
    expect(await connection.closed(), name).toMatch(/his port requires (?:TLS|HTTPS)/);
  }
});

test("the NFS server has its own credential", async () => {
  expect(await listCredentials()).toContain("nfs.1");
});

test("the block server has its own credential, and requires TLS", async () => {
  expect(await listCredentials()).toContain("nbd.1");
  const { protocol, hostname, port } = new URL(info.nbd ?? "");
  expect(protocol).toBe("nbds:");
  // The fixed newstyle flag, followed by NBD_OPT_LIST and NBD_OPT_ABORT.
  const option = (id: number) => `${Buffer.from("IHAVEOPT").toString("hex")}0000000${id}00000000`;
  const socket = connect(Number(port), hostname);
  socket.write(Buffer.from(`00000001${option(3)}${option(2)}`, "hex"));
  const NBD_REP_ERR_TLS_REQD = 0x8000_0005;
  expect((await buffer(socket)).readUInt32BE(30)).toBe(NBD_REP_ERR_TLS_REQD);
});

test("the admin API sets Secure cookies and reaches the gateway over HTTPS", async () => {
  const post = async (path: string, body: object, extra = {}) => {
    const headers = { origin: info.admin, "content-type": "application/json", ...extra };
    const outgoing = request(info.admin + path, { method: "POST", headers, ca, agent: false });
    const [response] = (await once(outgoing.end(JSON.stringify(body)), "response")) as [
      IncomingMessage,
    ];
    return {
      cookies: response.headers["set-cookie"] ?? [],
      json: JSON.parse(await text(response)),
    };
  };
  const { cookies, json } = await post("/v1/session", { token: info.dashboard.split("/").at(-1) });
  expect(json.s3Url).toBe(info.s3.endpoint);
  expect(cookies.map((line) => line.includes("; Secure"))).toEqual([true]);
  const cookie = cookies.map((line) => line.split(";")[0]).join("; ");
  const session = { cookie, "x-session-secret": json.secret };
  const created = await post("/v1/s3/bucket-changes", { method: "PUT", bucket: "new" }, session);
  expect(created.json).toMatchObject({ status: 200 });
});

test("gateway workers reload the operator's certificate", { timeout: TIMEOUT_MS }, async () => {
  const [served, next] = [join(root, "served.pem"), join(root, "next.pem")];
  for (const [name, out] of [
    ["first", served],
    ["next", next],
  ] as const) {
    await kelp("auth", "create", name, "--role", "gateway", "--host", "127.0.0.1", "--out", out);
  }
  const options = ["--listen", "127.0.0.1:0", "--workers", "2", "--dir", directory];
  const gateway = spawnKelp([
    "gateway",
    "run",
    ...options,
    "--tls-cert",
    served,
    "--tls-key",
    served,
  ]);
  onTestFinished(() => gateway.kill("SIGTERM"));
  await gateway.until("it listens", () => gateway.stdout.endsWith("\n"), { timeoutMs: TIMEOUT_MS });
  const url = new URL(gateway.stdout.trim().split(" ").at(-1) ?? "");
  await expectObject(openS3(url.origin));
  const processes = new Set<unknown>();
  const countProcesses = async () => {
    const [response] = await once(getHttps(url, { ca, agent: false }), "response");
    return processes.add(response.resume().headers["x-amz-id-2"]).size;
  };
  await expect.poll(countProcesses, { timeout: TIMEOUT_MS }).toBe(2);
  const readFingerprint = async () => {
    const socket = connectTls({ host: url.hostname, port: Number(url.port), ca });
    await once(socket, "secureConnect");
    const fingerprint = socket.getPeerX509Certificate()?.fingerprint ?? "";
    socket.destroy();
    return fingerprint;
  };
  copyFileSync(next, served);
  const { fingerprint } = new X509Certificate(readFileSync(next));
  const readBoth = async () => [await readFingerprint(), await readFingerprint()];
  await expect.poll(readBoth, { timeout: TIMEOUT_MS }).toEqual([fingerprint, fingerprint]);
});

test("a credential without host names cannot serve HTTPS", async () => {
  const keyFile = join(root, "bare.pem");
  await kelp("auth", "create", "bare", "--role", "gateway", "--out", keyFile);
  const starting = kelp(
    "gateway",
    "run",
    "--tls",
    "--listen",
    "127.0.0.1:0",
    "--key-file",
    keyFile,
  );
  await expect(starting).rejects.toThrow(/kelp\s+auth\s+create\s+--host/);
});

test("issues and revokes the credential of an added OSD", { timeout: TIMEOUT_MS }, async () => {
  await kelp("disk", "add");
  expect(await listCredentials()).toContain("osd.2");
  // The pools have grown to three replicas.
  await kelp("disk", "rm", "2", "--yes", "--reduce-redundancy");
  expect(await listCredentials()).not.toContain("osd.2");
  expect(existsSync(join(directory, "tls", "osd.2.pem"))).toBe(false);
});

test("replaces missing and revoked credentials at startup", { timeout: TIMEOUT_MS }, async () => {
  await kelp("auth", "revoke", "gateway.1");
  await kelp("down");
  rmSync(join(directory, "tls", "osd.0.pem"));
  await up();
  expect(info.s3.endpoint).toMatch(/^https:/);
  await expectObject(openS3());
});
