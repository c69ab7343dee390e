import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createConnection } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { ProtectionView } from "../../admin/view/protection.ts";
import {
  checkDashboard,
  checkPortals,
  checkVolume,
  checkZooKeeperPort,
  fetchStatus,
  listOsdLocations,
  storeObject,
  waitUntil,
  waitUntilHealthy,
} from "./checks.ts";
import { type Containers, run, type Shell } from "./containers.ts";
import { Kubernetes } from "./kubernetes.ts";
import { type Json, Release } from "./release.ts";
import { describeWithImage, TIMEOUT, withKubernetes } from "./suites.ts";

const { KELP_LONG } = process.env;
const KAZOO_SCRIPT = `
import sys, kazoo.client
client = kazoo.client.KazooClient(sys.argv[1])
client.start(60)
print(client.create("/app/node-", sequence=True, makepath=True))
client.stop()`;

let containers: Containers;
let kubernetes: Kubernetes;

describeWithImage(
  (built) => {
    containers = built;
  },
  (directory) =>
    withKubernetes("with the Helm chart", () => {
      beforeAll(async () => {
        kubernetes = new Kubernetes(directory, containers);
        await kubernetes.start(3);
        for (const [index, zone] of ["a", "b", "c"].entries())
          await kubernetes.api.kubectl(
            "label",
            `node/node${index}`,
            `topology.kubernetes.io/zone=${zone}`,
          );
      }, TIMEOUT.timeout);
      afterAll(() => kubernetes.stop());

      test("forms a cluster across zones, and its probes track it", TIMEOUT, () =>
        testZones(directory),
      );
      test("monitors alone serve ZooKeeper clients and another release", TIMEOUT, testEnsemble);
    }),
);

async function openRelease(namespace: string): Promise<Release> {
  const release = await new Release(kubernetes, namespace).createNamespace();
  onTestFinished(async () => void (await release.kubectl("delete statefulsets,deployments --all")));
  return release;
}

/** Creates a default StorageClass with three local volumes on each Node. */
async function createStorageClass(release: Release): Promise<void> {
  const volumes = Array.from({ length: 9 }, (_, index) => {
    const { name, directory } = kubernetes.optionsOf(index % 3);
    const path = `/mnt/volume${index}`;
    mkdirSync(join(directory, path));
    const matchExpressions = [{ key: "kubernetes.io/hostname", operator: "In", values: [name] }];
    const spec = {
      storageClassName: "local",
      capacity: { storage: "20Gi" },
      accessModes: ["ReadWriteOnce"],
      local: { path },
      nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } },
    };
    return { kind: "PersistentVolume", metadata: { name: `volume${index}` }, spec };
  });
  await release.apply(...volumes, {
    apiVersion: "storage.k8s.io/v1",
    kind: "StorageClass",
    metadata: {
      name: "local",
      annotations: { "storageclass.kubernetes.io/is-default-class": "true" },
    },
    provisioner: "kubernetes.io/no-provisioner",
    volumeBindingMode: "WaitForFirstConsumer",
  });
}

/** Changes the number of pods, and waits until any surplus ones have stopped. */
async function scale(release: Release, component: string, count: number): Promise<void> {
  const selector = `--selector=app.kubernetes.io/component=${component}`;
  await release.kubectl(`scale statefulsets,deployments ${selector} --replicas=${count}`);
  const isDone = async () => (await release.get(`pods ${selector}`)).items.length === count;
  await release.until(`${count} ${component} pods exist`, isDone);
}

async function testZones(directory: string): Promise<void> {
  const release = await openRelease("full");
  await createStorageClass(release);
  const values = `failureDomain=zone gateway.replicas=1 nbd.enabled=true osd.metadataStorage.size=4Gi
    erasure=2+1 dashboardUrl=http://kelp.test`;
  await release.helm("install", values);
  const names = await release.waitForPods(9);
  const admin = release.shellOf("kelp-monitor-0");
  await waitUntilHealthy(admin);
  const gateway = await release.addressOf("kelp-s3");
  const checkObject = await storeObject(admin, gateway);
  // The default would need a Node with eight cores.
  await admin("kelp config set gateway workers 2");
  const gatewayPod = names.find((name) => name.includes("gateway")) ?? "";
  const metricsUrl = `http://${await release.waitForIp(gatewayPod)}:9100/metrics`;
  await expect
    .poll(async () => (await fetch(metricsUrl)).text(), { timeout: 60_000 })
    .toMatch(/^kelp_s3_workers\S* 2$/m);
  for (let count = 0; count < 4; count++) await checkObject();
  await checkDashboard(admin, await release.addressOf("kelp-dashboard"));
  expect(await listOsdLocations(admin)).toEqual([
    "root=default zone=a host=node0",
    "root=default zone=b host=node1",
    "root=default zone=c host=node2",
  ]);
  await expect
    .poll(() => admin("kelp pool get gateway.index"), { timeout: 60_000 })
    .toContain("replicated_zone");
  expect(JSON.parse(await admin("kelp pool get gateway.data --json"))).toMatchObject({
    erasure: { k: 2, m: 1 },
    failureDomain: "zone",
  });
  const osd = release.shellOf("kelp-osd-0");
  expect(await osd("ls /var/lib/kelp-metadata")).toMatch(/^osd-/);
  await expect(osd("kelp user ls")).rejects.toThrow(/osd credential "osds"/);
  for (const name of names.filter((each) => !each.includes("monitor")))
    expect(await release.shellOf(name)("ls /etc/kelp/key")).toBe("");
  await checkZooKeeperPort(admin, `${await release.waitForIp("kelp-monitor-0")}:2181`);
  await checkVolume(admin, await release.addressOf("kelp-nbd"), "kelp-nbd.full", directory);
  await admin("kelp check; kelp check --repair");
  if (KELP_LONG) await checkOffSite(admin, gateway, checkObject);

  // The steps of "If Kelp runs in Kubernetes" in docs/how-to/kubernetes.md.
  await release.kubectl("delete statefulset kelp-monitor kelp-osd --cascade=orphan");
  await release.helm(
    "upgrade",
    `${values} monitor.storage.className=local osd.storage.className=local`,
  );

  // A rolling update keeps the portals, and leaves initiators time to log in again.
  const portals = await Promise.all([0, 1].map((index) => release.addressOf(`kelp-nbd-${index}`)));
  await release.kubectl("rollout restart statefulset/kelp-nbd");
  const startedAtMs = new Map<string, number>();
  await release.until("both block servers have been replaced", async () => {
    for (const { metadata, status } of (await release.get("pods")).items) {
      if (
        metadata.annotations["kubectl.kubernetes.io/restartedAt"] &&
        status.containerStatuses?.[0].ready
      )
        startedAtMs.set(
          metadata.name,
          Date.parse(status.containerStatuses[0].state.running.startedAt),
        );
    }
    return startedAtMs.size === 2;
  });
  const createdAtMs = Date.parse((await release.get("pod/kelp-nbd-0")).metadata.creationTimestamp);
  expect(createdAtMs - Number(startedAtMs.get("kelp-nbd-1"))).toBeGreaterThanOrEqual(30_000);
  await checkPortals(admin, portals);

  // Without a quorum, a monitor is not ready, but no pod would be restarted.
  await scale(release, "monitor", 1);
  await release.until(
    "the quorum is lost",
    async () => !(await release.listReadyPods()).includes("kelp-monitor-0"),
  );
  for (const name of names.filter((each) => !/monitor-[12]/.test(each)))
    expect([name, await release.probe(name, "liveness")]).toEqual([name, 200]);
  await scale(release, "monitor", 3);
  await release.waitForPods(9);

  // A restarted OSD is up, but not ready until its PGs have all their replicas again.
  await scale(release, "osd", 1);
  await scale(release, "osd", 2);
  const upUrl = `http://${await release.waitForIp("kelp-osd-1")}:9100/readyz`;
  await release.until("the OSD is up", async () => (await fetchStatus(upUrl)) === 200);
  await release.until(
    "the gateway is ready",
    async () => (await fetchStatus(`http://${gateway}`)) !== undefined,
  );
  await checkObject();
  expect(await release.probe("kelp-osd-1", "readiness")).toBe(503);
  await scale(release, "osd", 3);
  await release.waitForPods(9);
  await checkObject();
}

/** Copies a cluster to a single server, recovers there, and sends the copies back. */
async function checkOffSite(
  main: Shell,
  gateway: string,
  checkObject: (gateway: string) => Promise<void>,
) {
  const host = containers.addHost();
  await kubernetes.addRoutes(host);
  const vault = containers.shellOf("vault");
  const args = ["--read-only", "--cap-drop=all", "--volume=vault:/var/lib/kelp", "kelp"];
  await containers.start({ name: "vault", host, args }).waitForLine(/^Ready/);
  const keyOf = (user: string, remote: string) =>
    `--access-key ${user} --secret-key ${remote}-password`;
  const createUsers = (remote: string) =>
    ["sender", "copier"]
      .map((user) => `kelp user create ${user} ${keyOf(user, remote)}`)
      .join("; ");
  const protect = async (shell: Shell, remote: string, address: string, bucket: string) => {
    await shell(`kelp remote create ${remote} http://${address} ${keyOf("sender", remote)}`);
    await shell(`kelp remote create ${remote}-copies http://${address} ${keyOf("copier", remote)}`);
    await shell(`kelp bucket replicate photos ${remote}-copies/${bucket}`);
    await shell(`kelp backup enable ${remote}/backups --yes`);
    await shell("kelp backup key | kelp backup key --check -");
    await waitUntil(`${remote} has the copies`, async () => {
      const { groups }: ProtectionView = JSON.parse(await shell("kelp backup status --json"));
      return (
        groups.flatMap(({ items }) => items).filter(({ state }) => state === "protected").length ===
        3
      );
    });
  };
  await vault(createUsers("vault"));
  await protect(main, "vault", `${host.address}:9000`, "photos");

  const key = (await main("kelp backup key")).trim();
  await vault(`kelp remote create vault http://${host.address}:9000 ${keyOf("sender", "vault")}`);
  await vault(`echo ${key} | kelp backup restore --from vault/backups --backup-key -`);
  await vault("kelp bucket failover photos");
  await checkObject(`${host.address}:9000`);
  const digest = (shell: Shell) =>
    shell("kelp volume export disk /dev/shm/disk >&2; md5sum /dev/shm/disk");
  expect(await digest(vault)).toBe(await digest(main));

  await main(createUsers("home"));
  await protect(vault, "home", gateway, "returned");
  await containers.remove("vault");
}

async function testEnsemble(): Promise<void> {
  const release = await openRelease("ensemble");
  const one = `monitor.replicas=1 ${release.createDisks("monitor", [1])}`;
  const three = `mode=monitors ${release.createDisks("monitor", [1, 1, 1])}`;
  await release.helm("install", `mode=monitors ${one}`);
  await release.waitForPods(1);
  const address = await release.addressOf("kelp-zookeeper");
  const createZnode = () => run(["/usr/bin/python3", "-c", KAZOO_SCRIPT, address]);
  expect(await createZnode()).toBe("/app/node-0000000000\n");

  // The steps of "Change the number of monitors" in docs/how-to/kubernetes.md.
  await expect(release.helm("upgrade", three)).rejects.toThrow("monitor.resize");
  await expect(release.helm("upgrade", one)).rejects.toThrow("cannot change mode");
  const getTemplate = async () => (await release.get("statefulset/kelp-monitor")).spec.template;
  const before = await getTemplate();
  await release.helm("upgrade", `${three} monitor.resize=true`);
  expect(await getTemplate()).toEqual(before);
  const ips = await Promise.all([1, 2].map((id) => release.waitForIp(`kelp-monitor-${id}`)));
  const { "zoo.cfg": zooCfg, coordinator } = (await release.get("configmap/kelp-config")).data;
  await release.kubectl(
    "exec kelp-monitor-0 -- kelp monitor add --wait=3m",
    ...zooCfg.match(/^server\.[12]=.*/gm),
  );
  await release.waitForPods(3);
  await release.kubectl("cordon node1");
  await release.kubectl("delete pod/kelp-monitor-0");
  await release.waitForPods(2);
  expect(await createZnode()).toBe("/app/node-0000000001\n");
  await release.kubectl("uncordon node1");
  await release.waitForPods(3);

  // Two monitors return with each other's address.
  await scale(release, "monitor", 1);
  const cursor = join(
    kubernetes.optionsOf(1).directory,
    "var/lib/cni/networks/pods/last_reserved_ip.0",
  );
  for (const [index, ip] of ips.toReversed().entries()) {
    const octets = ip.split(".").map(Number);
    writeFileSync(cursor, octets.with(3, Number(octets[3]) - 1).join("."));
    await scale(release, "monitor", index + 2);
    expect(await release.waitForIp(`kelp-monitor-${index + 1}`)).toBe(ip);
  }
  await release.waitForPods(3);
  await checkExternalMode(coordinator);
}

async function checkExternalMode(coordinator: string): Promise<void> {
  const release = await openRelease("external");
  const values = `mode=external zookeeper.plaintext=true zoneLabel= zookeeper.connect="${coordinator}"
    failureDomain=osd initialSettings={"controller/pool-default-size":"2"} nfs.enabled=true
    gateway.replicas=1 controller.replicas=1 ${release.createDisks("osd", [0, 0])}`;
  await release.helm("install", values);
  const names = await release.waitForPods(6);
  const admin = release.shellOf("kelp-controller-0");
  await waitUntilHealthy(admin);
  await (await storeObject(admin, await release.addressOf("kelp-s3")))();
  expect(await listOsdLocations(admin)).toEqual(Array(2).fill("root=default host=node0"));

  // By the end of this test, the controller must have overwritten this edit.
  const edit = {
    minAvailable: null,
    maxUnavailable: 2,
    selector: { matchLabels: { app: "other" } },
  };
  await release.kubectl("patch pdb/kelp-data --type=merge --patch", JSON.stringify({ spec: edit }));

  // Both NFS servers are ready, but the Service leads only to the active one.
  const { items: pods } = await release.get("pods");
  const findEndpoint = async (): Promise<string | undefined> => {
    const { endpoints } = await release.get("endpointslice/kelp-nfs-default");
    const entries = endpoints
      ?.map(({ nodeName, addresses }: Json) => `${nodeName} ${addresses}`)
      .join();
    return pods.find(({ spec, status }: Json) => `${spec.nodeName} ${status.podIP}` === entries)
      ?.metadata.name;
  };
  const connect = (ip: string): Promise<string> => {
    const socket = createConnection({ port: 2049, host: ip, signal: AbortSignal.timeout(10_000) });
    return once(socket, "connect")
      .then(
        () => "connected",
        ({ code }) => code,
      )
      .finally(() => socket.destroy());
  };
  const { clusterIP } = (await release.get("service/kelp-nfs-default")).spec;
  const active = await release.until("the Service has an endpoint", findEndpoint);
  const standby = names.find((name) => name.includes("-nfs-") && name !== active) ?? "";
  await expect.poll(() => connect(clusterIP)).toBe("connected");
  expect(await connect(await release.waitForIp(standby))).toBe("ECONNREFUSED");
  // No replacement pod may start.
  await release.kubectl("cordon node0 node1 node2");
  await release.kubectl(`delete pod/${active}`);
  await release.until("the standby takes over", async () => (await findEndpoint()) === standby);
  await expect.poll(() => connect(clusterIP)).toBe("connected");
  await release.kubectl(`delete pod/${standby}`);
  await release.helm("upgrade", values);
  expect(await findEndpoint(), "an upgrade keeps the endpoint").toBe(standby);
  await expect
    .poll(async () => (await release.get("pdb/kelp-data")).status, { timeout: 60_000 })
    .toMatchObject({ currentHealthy: 2, disruptionsAllowed: 0 });
}
