/** Runs everything under deploy/ that starts daemons. One file, so that the image is built once. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createConnection } from "node:net";
import { join } from "node:path";
import {
  CreateBucketCommand,
  GetObjectCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { parse } from "yaml";
import type { ProtectionView } from "../../admin/view/protection.ts";
import type { OsdTree } from "../../cli/commands/osd/osd-tree.ts";
import { sendFourLetterWord } from "../../cluster/coordination/four-letter-word.ts";
import { DEFAULT_MACHINE } from "../../cluster/runtime/machine.ts";
import { checkNamespaceSupport } from "../support/cluster/net-hosts.ts";
import { waitFor } from "../support/cluster/wait.ts";
import { interopTool } from "../support/interop.ts";
import { useTemporaryDirectory } from "../support/temporary-directory.ts";
import { composeUp } from "./compose.ts";
import { Containers, run } from "./containers.ts";
import { ControlPlane, toolPath } from "./control-plane.ts";
import { fetchStatus, Pods } from "./pods.ts";

const { KELP_LONG } = process.env;
const CHART = "deploy/helm/kelp";
const TIMEOUT = { timeout: 600_000 };
const BODY = randomBytes(300_000);
const OBJECT = { Bucket: "photos", Key: "one" };
const KAZOO_SCRIPT = `
import sys, kazoo.client
client = kazoo.client.KazooClient(sys.argv[1])
client.start(60)
print(client.create("/app/node-", sequence=True, makepath=True))
client.stop()`;

const withPodman = interopTool({ command: "podman", debianPackage: "podman" });
const withCompose = interopTool({ command: "docker-compose", debianPackage: "docker-compose" });
const withQemu = interopTool({ command: "qemu-io", debianPackage: "qemu-utils" });
const withKubernetes = interopTool({
  command: toolPath("kube-apiserver"),
  condaPackage: "kubernetes-server",
});
const skipReason = checkNamespaceSupport();

let containers: Containers;

const kelp = (container: string, line: string) =>
  containers.podman("exec", container, "kelp", ...line.split(" "));

function waitUntil(description: string, probe: () => Promise<boolean>): Promise<boolean> {
  const options = { timeoutMs: 180_000, intervalMs: 1_000, details: containers.logs };
  return waitFor(description, probe, options);
}

async function waitUntilHealthy(container: string): Promise<void> {
  let health = "";
  await waitUntil("the cluster is healthy", async () => {
    health = await kelp(container, "health").catch((error) => `${error.message} ${error.stdout}`);
    return health.includes("HEALTH_OK");
  }).catch((cause) => Promise.reject(new Error(health, { cause })));
}

/** Creates a user and an object. Returns a function that checks the object through any gateway. */
async function storeObject(container: string, address: string) {
  const { accessKey, secretKey } = JSON.parse(
    await kelp(container, "user create alice --admin --json"),
  );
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

/** Checks that a monitor ignores a client without a credential until the operator opens the port. */
async function checkZooKeeperPort(container: string, address: string): Promise<void> {
  const query = () =>
    sendFourLetterWord(address, "srvr", { ...DEFAULT_MACHINE, timeoutMs: 30_000 });
  expect(await query()).toMatchObject({ text: "" });
  await kelp(container, "config set monitor anonymous-clients 0.0.0.0/0");
  await expect.poll(query, TIMEOUT).toEqual({ text: expect.stringContaining("Mode:") });
}

/** Writes and reads a new volume with QEMU, which checks that the server is certified for `host`. */
async function checkVolume(container: string, address: string, host: string, directory: string) {
  await kelp(container, "volume create disk --size 4MiB");
  await kelp(container, "nbd credential hypervisor --out /dev/shm/tls");
  await kelp(container, "volume grant disk hypervisor");
  for (const file of ["ca-cert.pem", "client-cert.pem", "client-key.pem"]) {
    const pem = await containers.podman("exec", container, "cat", `/dev/shm/tls/${file}`);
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

/** Copies a cluster to a single server, recovers there, and sends the copies back. */
async function checkOffSite(
  main: string,
  gateway: string,
  checkObject: (gateway: string) => Promise<void>,
) {
  const host = containers.addHost();
  const args = ["--read-only", "--cap-drop=all", "--volume=vault:/var/lib/kelp", "kelp"];
  await containers.start({ name: "vault", host, args }).waitForLine(/^Ready/);
  const keys = "--access-key sender --secret-key password";
  const protect = async (container: string, remote: string, address: string, bucket: string) => {
    await kelp(container, `remote create ${remote} http://${address} ${keys}`);
    await kelp(container, `bucket replicate photos ${remote}/${bucket}`);
    await kelp(container, `backup enable ${remote}/backups`);
    await containers.shell(container, "kelp backup key | kelp backup key --check -");
    await waitUntil(`${container} is protected`, async () => {
      const { groups }: ProtectionView = JSON.parse(await kelp(container, "backup status --json"));
      return (
        groups.flatMap(({ items }) => items).filter(({ state }) => state === "protected").length ===
        3
      );
    });
  };
  await kelp("vault", `user create sender ${keys}`);
  await protect(main, "vault", `${host.address}:9000`, "photos");

  const key = (await kelp(main, "backup key")).trim();
  await kelp("vault", `remote create vault http://${host.address}:9000 ${keys}`);
  await containers.shell(
    "vault",
    `echo ${key} | kelp backup restore --from vault/backups --backup-key -`,
  );
  await kelp("vault", "bucket failover photos");
  await checkObject(`${host.address}:9000`);
  const digest = (name: string) =>
    containers.shell(name, "kelp volume export disk /dev/shm/disk >&2; md5sum /dev/shm/disk");
  expect(await digest("vault")).toBe(await digest(main));

  await kelp(main, `user create sender ${keys}`);
  await protect("vault", "home", gateway, "returned");
  await containers.remove("vault");
}

/** Returns the path from the root to each OSD, without the OSD's ID, which depends on timing. */
async function listOsdLocations(container: string): Promise<string[]> {
  const { nodes }: OsdTree = JSON.parse(await kelp(container, "osd tree --json"));
  const path: string[] = [];
  const locations = nodes.flatMap(({ depth, type, name }) => {
    path[depth] = `${type}=${name}`;
    return type === "osd" ? [path.slice(0, depth).join(" ")] : [];
  });
  return locations.sort();
}

test("the chart has the version of the package", () => {
  const { version } = JSON.parse(readFileSync("package.json", "utf8"));
  expect(parse(readFileSync(`${CHART}/Chart.yaml`, "utf8")).appVersion).toBe(version);
});

describe.skipIf(skipReason !== undefined)(`containers (${skipReason ?? "as root"})`, () => {
  withPodman("the image", () => {
    const directory = useTemporaryDirectory((setUp) => beforeAll(setUp, TIMEOUT.timeout));
    beforeAll(async () => {
      containers = new Containers(directory);
      await containers.buildImage();
    }, TIMEOUT.timeout);
    afterEach(() => containers.removeAll(), 120_000);
    afterAll(() => containers.close(), 120_000);

    test("is a durable single server without arguments", TIMEOUT, testSingleServer);
    withCompose("with the Compose file", () =>
      test("serves S3 as non-root, also after down and up", TIMEOUT, testCompose),
    );
    withKubernetes("with the Helm chart", () =>
      withQemu("and QEMU", () => describeChart(directory)),
    );
  });
});

async function testCompose(): Promise<void> {
  const up = async () => {
    const hosts = await composeUp(containers);
    const gateway = `${hosts.get("gateway")?.address}:9000`;
    await waitUntil(
      "the gateway responds",
      async () => (await fetchStatus(`http://${gateway}`)) !== undefined,
    );
    await waitUntilHealthy("mon1");
    return { hosts, gateway };
  };
  const { hosts, gateway } = await up();
  const checkObject = await storeObject("mon1", gateway);
  expect(await containers.podman("exec", "gateway", "id", "-u")).toBe("1000\n");
  expect(await containers.podman("exec", "gateway", "ls", "/etc/kelp/key")).toBe("");
  await checkZooKeeperPort("mon1", `${hosts.get("mon1")?.address}:2181`);
  const dashboard = `http://${hosts.get("mon1")?.address}:9080/`;
  expect(
    await run(["curl", "-fsS", "--noproxy", "*", "-H", "Host: localhost:9080", dashboard]),
  ).toContain("<script");

  // The new containers have new addresses.
  await containers.remove(...[...hosts.keys()].filter((name) => !name.startsWith("mon")));
  await containers.removeAll();
  await checkObject((await up()).gateway);
}

function describeChart(directory: string): void {
  let api: ControlPlane;
  beforeAll(async () => {
    api = new ControlPlane(directory, containers.network.addressFor(1));
    await api.start();
    const create = (kind: string, name: string, labels: object) =>
      JSON.stringify({ apiVersion: "v1", kind, metadata: { name, labels } });
    const restricted = {
      "pod-security.kubernetes.io/enforce": "restricted",
      "pod-security.kubernetes.io/warn": "restricted",
    };
    const objects = [
      ...["dry-run", "full", "ensemble", "external"].map((name) =>
        create("Namespace", name, restricted),
      ),
      ...["a", "b", "c"].map((zone, index) =>
        create("Node", `node${index}`, { "topology.kubernetes.io/zone": zone }),
      ),
    ];
    await api.apply(objects.join("\n"));
  }, TIMEOUT.timeout);
  afterAll(() => api.stop());

  const helm = (action: string, namespace: string, values: string) =>
    api.helm(
      ...action.split(" "),
      "kelp",
      CHART,
      "-n",
      namespace,
      "--set=image.repository=kelp,image.tag=latest",
      ...values
        .split(/\s+/)
        .filter(Boolean)
        .map((value) => `--set${value.includes('"') ? "-json" : ""}=${value}`),
    );
  const openPods = (namespace: string) => new Pods({ directory, containers, api }, namespace);
  /** A pod of a StatefulSet runs on the Node with its ordinal. */
  const nodeOf = (pod: string) => `node${/-(\d)$/.exec(pod)?.[1] ?? 0}`;

  test.each([
    "mode=full",
    'trustedProxies={10.0.0.0/8,::1} networkPolicy.extraPeers=[{"ipBlock":{"cidr":"10.0.0.0/8"}}]',
    `dashboardUrl=https://kelp.example.com existingSecret=mine image.pullSecrets[0]=pull
     osd.storage.className=local osd.extraArgs[0]=--memory=1GiB osd.nodeSelector.disks=ssd
     osd.tolerations[0].operator=Exists gateway.antiAffinity=required gateway.extraSecret=tls`,
    'mode=monitors monitor.replicas=5 monitor.extraSecret=jaas monitor.config={"maxCnxns":"9"}',
    "mode=external zookeeper.connect=zk:2281/kelp zookeeper.caSecret=ca dashboardUrl=http://kelp",
    "nbd.enabled=true nbd.hosts[0]=nbd.example.com nbd.service.type=LoadBalancer",
    "nfs.enabled=true nfs.groups.build-farm.type=LoadBalancer nfs.antiAffinity=required",
  ])("the API server accepts the values %#", async (values) => {
    await api.apply(await helm("template", "dry-run", values), "--dry-run=server");
  });

  test.each([
    ["monitor.replicas=2", "/monitor/replicas"],
    ["osd.replica=4", "'replica' not allowed"],
    ["mode=external zookeeper.connect=zk:2181", "exactly one of"],
    ["zookeeper.connect=zk:2181", "needs mode: external"],
    ["mode=monitors nbd.enabled=true", "nbd.enabled needs OSDs"],
    ["mode=monitors nfs.enabled=true", "nfs.enabled needs OSDs"],
    ["failureDomain=zone zoneLabel=", "needs zoneLabel"],
    ["erasure=4+2", "needs osd.replicas of at least 6"],
  ])("the chart rejects %s", async (values, message) => {
    await expect(helm("template", "dry-run", values)).rejects.toThrow(message);
  });

  test.each(["NodePort", "LoadBalancer"])("an NFS %s keeps source addresses", async (type) => {
    const values = `nfs.enabled=true nfs.groups.default.type=${type}`;
    expect(await helm("template", "dry-run", values)).toContain("externalTrafficPolicy: Local");
  });

  test("the API server accepts the ReadWriteMany example", async () => {
    await api.apply(readFileSync("deploy/helm/shared-volume.yaml", "utf8"), "--dry-run=server");
  });

  test("its pods form a cluster across zones, and their probes track it", TIMEOUT, async () => {
    const values = `failureDomain=zone gateway.replicas=1 nbd.enabled=true nbd.replicas=1
      osd.metadataStorage.size=4Gi erasure=2+1`;
    await helm("install", "full", values);
    const pods = openPods("full");
    const names = await pods.load(8);
    await Promise.all(names.map((name) => pods.start(name, nodeOf(name))));
    await pods.waitUntilReady(...names);
    const [admin, mon1, mon2] = ["kelp-monitor-0", "kelp-monitor-1", "kelp-monitor-2"] as const;
    const [osd0, osd1, osd2] = ["kelp-osd-0", "kelp-osd-1", "kelp-osd-2"] as const;
    await waitUntilHealthy(admin);
    const checkObject = await storeObject(admin, pods.endpointOf("kelp-s3"));
    expect(await listOsdLocations(admin)).toEqual([
      "root=default zone=a host=node0",
      "root=default zone=b host=node1",
      "root=default zone=c host=node2",
    ]);
    await expect
      .poll(() => kelp(admin, "pool get gateway.index"), { timeout: 60_000 })
      .toContain("replicated_zone");
    expect(JSON.parse(await kelp(admin, "pool get gateway.data --json"))).toMatchObject({
      erasure: { k: 2, m: 1 },
      failureDomain: "zone",
    });
    expect(await containers.podman("exec", osd0, "ls", "/var/lib/kelp-metadata")).toMatch(/^osd-/);
    await expect(kelp(osd0, "user ls")).rejects.toThrow(/osd credential "osds"/);
    for (const name of names.filter((each) => !each.includes("monitor")))
      expect(await containers.podman("exec", name, "ls", "/etc/kelp/key")).toBe("");
    await checkZooKeeperPort(admin, `${pods.hostOf(admin).address}:2181`);
    await checkVolume(admin, pods.endpointOf("kelp-nbd"), "kelp-nbd.full", directory);
    await kelp(admin, "check");
    await kelp(admin, "check --repair");
    if (KELP_LONG) await checkOffSite(admin, pods.endpointOf("kelp-s3"), checkObject);

    // An upgrade keeps the key.
    const { data: key } = pods.find("Secret", "kelp-key");
    await helm("upgrade", "full", values);
    await pods.load(8);
    expect(pods.find("Secret", "kelp-key").data).toEqual(key);

    // Without a quorum, a monitor is not ready, but no pod would be restarted.
    await pods.waitUntilReady(osd0, osd1, osd2);
    await containers.remove(mon1, mon2);
    await waitUntil(
      "the quorum is lost",
      async () => (await pods.probe(admin, "readiness")) === 503,
    );
    for (const name of names.filter((each) => each !== mon1 && each !== mon2)) {
      expect([name, await pods.probe(name, "liveness")]).toEqual([name, 200]);
    }
    // Each of the two monitors gets the other's address.
    const [host1, host2] = [pods.hostOf(mon1), pods.hostOf(mon2)];
    await Promise.all([
      pods.start(mon1, nodeOf(mon1), host2),
      pods.start(mon2, nodeOf(mon2), host1),
    ]);
    await pods.waitUntilReady(admin, mon1, mon2);

    // A restarted OSD is up, but not ready until its PGs have all their replicas again.
    await containers.remove(osd1, osd2);
    await pods.start(osd1, nodeOf(osd1));
    const upUrl = `http://${pods.hostOf(osd1).address}:9100/readyz`;
    await waitUntil("the OSD is up", async () => (await fetchStatus(upUrl)) === 200);
    await checkObject();
    expect(await pods.probe(osd1, "readiness")).toBe(503);
    await pods.start(osd2, nodeOf(osd2));
    await pods.waitUntilReady(osd0, osd1, osd2);
    await checkObject();
  });

  test("monitors alone serve ZooKeeper clients and another release", TIMEOUT, async () => {
    await helm("install", "ensemble", "mode=monitors monitor.replicas=1");
    const ensemble = openPods("ensemble");
    const [first = ""] = await ensemble.load(1);
    await ensemble.start(first, nodeOf(first));
    await ensemble.waitUntilReady(first);
    const createZnode = (address: string) => run(["/usr/bin/python3", "-c", KAZOO_SCRIPT, address]);
    expect(await createZnode(ensemble.endpointOf("kelp-zookeeper"))).toBe("/app/node-0000000000\n");

    // The steps of "Change the number of monitors" in docs/how-to/kubernetes.md.
    await expect(helm("upgrade", "ensemble", "mode=monitors")).rejects.toThrow("monitor.resize");
    await expect(helm("upgrade", "ensemble", "monitor.replicas=1")).rejects.toThrow(
      "cannot change mode",
    );
    const template = async () =>
      (await api.list<{ spec: { template: object } }>("ensemble", "statefulsets"))[0]?.spec
        .template;
    const before = await template();
    await helm("upgrade", "ensemble", "mode=monitors monitor.resize=true");
    expect(await template()).toEqual(before);
    const added = (await ensemble.load(3)).slice(1);
    await Promise.all(added.map((name) => ensemble.start(name, nodeOf(name))));
    const { "zoo.cfg": zooCfg, coordinator } = ensemble.find("ConfigMap", "kelp-config").data;
    await kelp(first, `monitor add --wait=3m ${zooCfg.match(/^server\.[12]=.*/gm).join(" ")}`);
    await ensemble.waitUntilReady(...added);
    await containers.remove(first);
    await ensemble.waitUntilReady(...added);
    const address = `${ensemble.hostOf(added[0] ?? "").address}:2181`;
    expect(await createZnode(address)).toBe("/app/node-0000000001\n");
    await ensemble.start(first, nodeOf(first));
    await ensemble.waitUntilReady(first);

    const values = `mode=external zookeeper.plaintext=true zoneLabel=
      zookeeper.connect="${coordinator}" failureDomain=osd osd.replicas=2 osd.antiAffinity=preferred
      initialSettings={"controller/pool-default-size":"2"} gateway.replicas=1 controller.replicas=1
      nfs.enabled=true`;
    await helm("install", "external", values);
    const pods = openPods("external");
    const names = await pods.load(6);
    await Promise.all(names.map((name) => pods.start(name, "node0")));
    await pods.waitUntilReady(...names);
    await waitUntilHealthy("kelp-controller-0");
    await (await storeObject("kelp-controller-0", pods.endpointOf("kelp-s3")))();
    expect(await listOsdLocations("kelp-controller-0")).toEqual(
      Array(2).fill("root=default host=node0"),
    );

    // Both NFS servers are ready, but the Service leads only to the active one.
    const findEndpoint = async () => {
      type Slice = { endpoints?: { addresses: string[]; nodeName?: string }[] };
      const [slice] = await api.list<Slice>("external", "endpointslices");
      const addresses = slice?.endpoints
        ?.filter(({ nodeName }) => nodeName === "node0")
        .flatMap((each) => each.addresses)
        .join();
      return names.find((name) => pods.hostOf(name).address === addresses);
    };
    const connectToNfs = async (name: string) => {
      const socket = createConnection(2049, pods.hostOf(name).address);
      await once(socket, "connect").finally(() => socket.destroy());
    };
    const active = await waitFor("the Service has an endpoint", findEndpoint);
    const standby = names.find((name) => name.includes("-nfs-") && name !== active) ?? "";
    await connectToNfs(active);
    await expect(connectToNfs(standby)).rejects.toThrow("ECONNREFUSED");
    await containers.remove(active);
    await waitUntil("the standby takes over", async () => (await findEndpoint()) === standby);
    await connectToNfs(standby);
    await containers.remove(standby);
    await helm("upgrade", "external", values);
    expect(await findEndpoint(), "an upgrade keeps the endpoint").toBe(standby);
  });
}

async function testSingleServer(): Promise<void> {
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
  expect(await kelp("second", "s3 ls")).toContain("photos");
  expect((await fetch(`http://${host.address}:9080/`)).status).toBe(200);
}
