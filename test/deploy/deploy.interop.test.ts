import { mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { GetObjectCommand, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { interopTool } from "../harness/interop.ts";
import {
  BODY,
  checkDashboard,
  checkPortals,
  checkVolume,
  checkZooKeeperPort,
  fetchStatus,
  OBJECT,
  storeObject,
  waitUntil,
  waitUntilHealthy,
} from "./checks.ts";
import { composeUp } from "./compose.ts";
import { type Containers, run } from "./containers.ts";
import { Kubernetes } from "./kubernetes.ts";
import { Release } from "./release.ts";
import { describeWithImage, TIMEOUT, withKubernetes } from "./suites.ts";

const DISK = '{"node":"node0","path":"/mnt/disk"}';
const CSI =
  "csi.enabled=true csi.sidecars.registry=localhost nbd.enabled=true monitor.storage.className=local";
const withCompose = interopTool({ command: "docker-compose", debianPackage: "docker-compose" });

let containers: Containers;

describeWithImage(
  (built) => {
    containers = built;
  },
  (directory) => {
    test("is a durable single server without arguments", TIMEOUT, () =>
      testSingleServer(directory),
    );
    test("serves tests from memory, as the testing guide shows", TIMEOUT, testTestServer);
    withCompose("with the Compose file", () =>
      test("serves S3 as non-root, also after down and up", TIMEOUT, testCompose),
    );
    withCompose("with the MinIO guide's Compose file", () =>
      test("sets up a bucket and its key at every start", TIMEOUT, () => testMinioGuide(directory)),
    );
    withKubernetes("with the Helm chart", () => describeChart(directory));
  },
);

async function testCompose(): Promise<void> {
  const up = async () => {
    const hosts = await composeUp(containers);
    const gateway = `${hosts.get("gateway")?.address}:9000`;
    await waitUntil(
      "the gateway responds",
      async () => (await fetchStatus(`http://${gateway}`)) !== undefined,
      containers.logs,
    );
    await waitUntilHealthy(containers.shellOf("mon1"));
    return { hosts, gateway };
  };
  const { hosts, gateway } = await up();
  const checkObject = await storeObject(containers.shellOf("mon1"), gateway);
  expect(await containers.podman("exec", "gateway", "id", "-u")).toBe("1000\n");
  expect(await containers.podman("exec", "gateway", "ls", "/etc/kelp/key")).toBe("");
  await containers.podman("healthcheck", "run", "osd1");
  await checkZooKeeperPort(containers.shellOf("mon1"), `${hosts.get("mon1")?.address}:2181`);
  const dashboard = `http://${hosts.get("mon1")?.address}:9080/`;
  expect(
    await run(["curl", "-fsS", "--noproxy", "*", "-H", "Host: localhost:9080", dashboard]),
  ).toContain("<script");
  await checkDashboard(containers.shellOf("mon1"), new URL(dashboard).host);

  // The new containers have new addresses.
  await containers.remove(...[...hosts.keys()].filter((name) => !name.startsWith("mon")));
  await containers.removeAll();
  await checkObject((await up()).gateway);
}

async function testMinioGuide(directory: string): Promise<void> {
  const guide = readFileSync("docs/how-to/move-from-minio.md", "utf8");
  const file = join(directory, "compose.yaml");
  writeFileSync(file, guide.split("```yaml\n")[1]?.split("```")[0] ?? "");
  const credentials = { accessKeyId: "minioadmin", secretAccessKey: "choose-a-secret" };
  const up = async () => {
    const endpoint = `http://${(await composeUp(containers, file)).get("s3")?.address}:9000`;
    const client = new S3Client({ endpoint, region: "us-east-1", credentials });
    onTestFinished(() => client.destroy());
    return client;
  };
  await (await up()).send(new PutObjectCommand({ ...OBJECT, Body: "kept" }));
  await containers.removeAll();
  const { Body } = await (await up()).send(new GetObjectCommand(OBJECT));
  expect(await Body?.transformToString()).toBe("kept");
  await containers.podman("healthcheck", "run", "s3");
  const shell = containers.shellOf("s3");
  await shell("mc ready local");
  expect(await shell("kelp dashboard --dir /data")).toContain(":9080/");
  for (const command of ["mc mb local/more", "curl -f localhost:9000/minio/health/unknown"])
    await expect(shell(command)).rejects.toMatchObject({ code: 1 });
}

function describeChart(directory: string): void {
  let kubernetes: Kubernetes;
  let release: Release;
  beforeAll(async () => {
    kubernetes = new Kubernetes(directory, containers);
    await kubernetes.start(1);
    release = await new Release(kubernetes, "small").createNamespace();
  }, TIMEOUT.timeout);
  afterAll(() => kubernetes.stop());

  test.each([
    "mode=full",
    'nfs.enabled=true networkPolicy.storageClients=[{"ipBlock":{"cidr":"10.0.0.0/24"}}]',
    'trustedProxies={10.0.0.0/8,::1} networkPolicy.extraPeers=[{"ipBlock":{"cidr":"10.0.0.0/8"}}]',
    `dashboardUrl=https://kelp.example.com existingSecret=mine image.pullSecrets[0]=pull
     osd.storage.className=local osd.extraArgs[0]=--memory=1GiB osd.nodeSelector.disks=ssd
     osd.tolerations[0].operator=Exists gateway.antiAffinity=required gateway.extraSecret=tls`,
    'mode=monitors monitor.replicas=5 monitor.extraSecret=jaas monitor.config={"maxCnxns":"9"}',
    "mode=external zookeeper.connect=zk:2281/kelp zookeeper.caSecret=ca dashboardUrl=http://kelp",
    "nbd.enabled=true nbd.hosts[0]=nbd.example.com nbd.service.type=LoadBalancer",
    "nfs.enabled=true nfs.groups.build-farm.type=LoadBalancer nfs.antiAffinity=required",
  ])("the API server accepts the values %#", async (values) => {
    await kubernetes.api.apply(await release.helm("template", values), "--dry-run=server");
  });

  test.each([
    ["monitor.replicas=2", "/monitor/replicas"],
    ["osd.replica=4", "'replica' not allowed"],
    ["mode=external zookeeper.connect=zk:2181", "exactly one of"],
    ["zookeeper.connect=zk:2181", "needs mode: external"],
    ["mode=monitors nbd.enabled=true", "nbd.enabled needs OSDs"],
    ["mode=monitors nfs.enabled=true", "nfs.enabled needs OSDs"],
    ["failureDomain=zone zoneLabel=", "needs zoneLabel"],
    ['mode=monitors apply.file={"users":{"app":{}}}', "apply.file needs a gateway"],
    ["erasure=4+2", "needs at least 6 OSDs"],
    [`monitor.storage.disks=[${DISK}]`, "needs 3 entries"],
    [`osd.storage.disks=[${DISK},${DISK}]`, "/osd/storage/disks"],
    [`osd.storage.disks=[${DISK}] osd.storage.className=local`, "only one of"],
    [CSI, "osd.storage must name"],
    [`${CSI} osd.storage.className=kelp-block`, "osd.storage must name"],
  ])("the chart rejects %s", async (values, message) => {
    await expect(release.helm("template", values)).rejects.toThrow(message);
  });

  test("gateways choose their number of workers", async () => {
    expect(await release.helm("template", "mode=full")).toContain("KELP_GATEWAY_MEMORY");
  });

  test.each(["NodePort", "LoadBalancer"])("an NFS %s keeps source addresses", async (type) => {
    const values = `nfs.enabled=true nfs.groups.default.type=${type}`;
    expect(await release.helm("template", values)).toContain("externalTrafficPolicy: Local");
  });

  test.each([
    "mode=csi csi.urls[0]=https://kelp:9080 csi.existingSecret=api csi.caSecret=api csi.sidecars.registry=localhost",
    `${CSI} osd.storage.disks=[${DISK}] nfs.enabled=true csi.block.isDefault=true`,
  ])("the API server accepts the CSI values %#", async (values) => {
    const privileged = await new Release(kubernetes, "csi").createNamespace("privileged");
    await kubernetes.api.apply(await privileged.helm("template", values), "--dry-run=server");
  });

  test("a pod uses the key and bucket that the values declare", TIMEOUT, () =>
    testDeclaredBucket(kubernetes, directory),
  );

  test("forms a cluster on a Node's disks, and waits for an unmounted one", TIMEOUT, async () => {
    const values = `failureDomain=osd monitor.replicas=1 gateway.replicas=1 nbd.enabled=true nbd.replicas=1
      ${release.createDisks("monitor", [0])} ${release.createDisks("osd", [0, 0, 0])}`;
    const mountPoint = join(kubernetes.optionsOf(0).directory, "mnt/small2");
    renameSync(mountPoint, `${mountPoint}.unmounted`);
    mkdirSync(mountPoint);
    await release.helm("install", values);
    await release.until("the kubelet misses the disk", async () =>
      (await release.kubectl("events --for=pod/kelp-osd-2")).includes('kelp-osd" does not exist'),
    );
    expect(readdirSync(mountPoint)).toEqual([]);
    renameSync(`${mountPoint}.unmounted`, mountPoint);

    await release.waitForPods(6);
    const admin = release.shellOf("kelp-monitor-0");
    await waitUntilHealthy(admin);
    expect(readdirSync(join(mountPoint, "kelp-osd/osd"))).toContain("osd.json");
    const checkObject = await storeObject(admin, await release.addressOf("kelp-s3"));
    await checkVolume(admin, await release.addressOf("kelp-nbd"), "kelp-nbd.small", directory);
    await checkPortals(admin, [await release.addressOf("kelp-nbd-0")]);

    // An upgrade keeps the key, and the volumes stay bound.
    const getState = () =>
      release.kubectl(
        "get secret/kelp-key pv/small.kelp-osd-0",
        "--output=jsonpath={..data}{..claimRef}",
      );
    const before = await getState();
    await release.helm("upgrade", values);
    expect(await getState()).toBe(before);
    await checkObject();
  });
}

/** Writes an object with Signature Version 2, and prints what it reads back. */
const S3_SCRIPT = `
async function send(method, body) {
  const date = new Date().toUTCString();
  const signature = require("node:crypto").createHmac("sha1", process.env.SECRET)
    .update([method, "", "", date, "/photos/note"].join("\\n")).digest("base64");
  const headers = { date, authorization: "AWS app:" + signature };
  return (await fetch("http://kelp-s3:9000/photos/note", { method, headers, body })).text();
}
send("PUT", Buffer.from("kept")).then(() => send("GET")).then(console.log);`;

async function testDeclaredBucket(kubernetes: Kubernetes, directory: string): Promise<void> {
  const release = await new Release(kubernetes, "declared").createNamespace("baseline");
  onTestFinished(async () => void (await release.kubectl("delete statefulsets,deployments --all")));
  const secret = { name: "app", key: "secret-key" };
  await release.kubectl("create secret generic app --from-literal=secret-key=a-declared-secret");
  const guide = readFileSync("docs/how-to/kubernetes.md", "utf8");
  const file = join(directory, "values.yaml");
  writeFileSync(file, /^apply:[^`]+/m.exec(guide)?.[0] ?? "");
  const values = `failureDomain=osd monitor.replicas=1
    ${release.createDisks("monitor", [0])} ${release.createDisks("osd", [0])}`;
  const helm = (action: string, more = "") =>
    release
      .helm(action, `${values} ${more}`, `--values=${file}`, "--wait", "--timeout=7m")
      .catch(async (cause) => Promise.reject(new Error(await release.describe(), { cause })));
  await helm("install");

  const { image } = (await release.get("pod/kelp-monitor-0")).spec.containers[0];
  const env = [{ name: "SECRET", valueFrom: { secretKeyRef: secret } }];
  const container = { name: "app", image, env, command: ["node", "--eval", S3_SCRIPT] };
  const spec = { restartPolicy: "Never", containers: [container] };
  await release.apply({ kind: "Pod", metadata: { name: "app" }, spec });
  const hasEnded = async () => /Succeeded|Failed/.test((await release.get("pod/app")).status.phase);
  await release.until("the pod has ended", hasEnded);
  expect(await release.kubectl("logs app")).toBe("kept\n");

  const admin = release.shellOf("kelp-monitor-0");
  const readState = async () => ({
    isShown: (await admin("kelp doctor --json || true")).includes("FILE_NOT_APPLIED"),
    versioning: JSON.parse(await admin("kelp apply --print --json")).buckets.photos.versioning,
  });
  const weaker = "apply.file.buckets.photos.versioning=false gateway.replicas=1";
  await helm("upgrade", weaker);
  expect(await readState()).toEqual({ isShown: true, versioning: true });
  await helm("upgrade", `${weaker} apply.allowLessProtection=true`);
  expect(await readState()).toEqual({ isShown: false, versioning: false });
}

async function testSingleServer(directory: string): Promise<void> {
  const host = containers.addHost();
  const env = ["KELP_ACCESS_KEY=app", "KELP_SECRET_KEY=password", "KELP_BUCKETS=photos"];
  const options = ["--read-only", "--cap-drop=all", "--volume=single:/var/lib/kelp"];
  const args = [...options, ...env.map((each) => `--env=${each}`), "kelp"];
  const start = (name: string) => containers.start({ name, host, args }).waitForLine(/^Ready/);
  const credentials = { accessKeyId: "app", secretAccessKey: "password" };
  const endpoint = `http://${host.address}:9000`;
  const client = new S3Client({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
  onTestFinished(() => client.destroy());
  await start("first");
  await client.send(new PutObjectCommand({ ...OBJECT, Body: BODY }));
  const status = await containers.podman("exec", "first", "cat", "/proc/1/status");
  expect(Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1])).toBeLessThan(250 << 10);
  const sockets = await run(["ss", "-N", host.namespace, "-Hltn", "not src 127.0.0.1"]);
  expect(sockets.match(/:\d+/g)?.sort()).toEqual([":9000", ":9080"]);
  await containers.podman("kill", "first");
  await start("second");
  const { Body } = await client.send(new GetObjectCommand(OBJECT));
  expect(BODY.equals((await Body?.transformToByteArray()) ?? Buffer.of())).toBe(true);
  expect(await containers.shellOf("second")("kelp s3 ls")).toContain("photos");
  expect((await fetch(`http://${host.address}:9080/`)).status).toBe(200);
  await containers.podman("healthcheck", "run", "second");

  await containers.remove("second");
  const setup = join(directory, "setup");
  mkdirSync(setup, { mode: 0o755 });
  writeFileSync(join(setup, "kelp.yaml"), "users: { ann: {} }\nbuckets: { notes: { owner: ann } }");
  const guide = readFileSync("docs/how-to/install.md", "utf8");
  const words = /^ +(kelp up .* --apply \S+)$/m.exec(guide)?.[1]?.split(" ") ?? [];
  const withFile = [...options, `--volume=${setup}:/etc/kelp/setup:ro`, ...words];
  await containers.start({ name: "declared", host, args: withFile }).waitForLine(/^Ready/);
  await containers.podman("healthcheck", "run", "declared");
  expect(await containers.shellOf("declared")("kelp bucket ls")).toContain("notes");

  const noGateway = ["kelp", "up", "--single", "--port=0", "--gateways=0"];
  await containers.start({ name: "third", host, args: noGateway }).waitForLine(/^Ready/);
  await expect(containers.podman("healthcheck", "run", "third")).rejects.toMatchObject({ code: 1 });
}

async function testTestServer(): Promise<void> {
  const guide = readFileSync("docs/how-to/testing.md", "utf8");
  const words = /^docker run -p \S+ (.*)$/m.exec(guide)?.[1]?.split(" ") ?? [];
  const host = containers.addHost();
  const args = ["--read-only", "--cap-drop=all", ...words, "--bucket", OBJECT.Bucket];
  await containers.start({ name: "tests", host, args }).waitForLine(/^export AWS_ENDPOINT_URL=/);
  await containers.podman("healthcheck", "run", "tests");

  const endpoint = `http://${host.address}:9000`;
  const credentials = { accessKeyId: "test", secretAccessKey: "test-secret" };
  const client = new S3Client({ endpoint, region: "us-east-1", credentials });
  onTestFinished(() => client.destroy());
  await client.send(new PutObjectCommand({ ...OBJECT, Body: BODY }));
  const reset = (secret: string) =>
    fetch(`${endpoint}/_kelp/reset`, {
      method: "POST",
      headers: { authorization: `Bearer ${secret}` },
    });
  expect((await reset("wrong")).status).toBe(401);
  expect((await reset(credentials.secretAccessKey)).status).toBe(204);
  await expect(client.send(new GetObjectCommand(OBJECT))).rejects.toMatchObject({
    name: "NoSuchKey",
  });

  await containers.podman("stop", "--time=30", "tests");
  expect(await containers.podman("inspect", "--format={{.State.ExitCode}}", "tests")).toBe("0\n");
}
