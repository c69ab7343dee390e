/**
 * Drains, isolates and loses the Nodes of a release, while S3, NBD, iSCSI and NFS clients verify their
 * writes. Kelp runs on node1 to node3, and node1 has two disks. Clients reach Services through node0.
 */
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { Clients } from "../campaigns/story/clients.ts";
import { attachByHand } from "../interop/vm/iscsi-site.ts";
import { bootLinux, startIscsi } from "../interop/vm/linux-guest.ts";
import { waitUntilHealthy } from "./checks.ts";
import { type Containers, run, type Shell } from "./containers.ts";
import { Kubernetes } from "./kubernetes.ts";
import { type Json, Release } from "./release.ts";
import { describeWithImage, withKubernetes } from "./suites.ts";

const { KELP_LONG } = process.env;
const POD_COUNT = 14;
const DRAIN = "drain --ignore-daemonsets --delete-emptydir-data";
const OUT_OF_SERVICE = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";

let containers: Containers;
let kubernetes: Kubernetes;
let release: Release;
let clients: Clients;

describe.skipIf(!KELP_LONG)("with KELP_LONG", () =>
  describeWithImage(
    (built) => {
      containers = built;
    },
    (directory) =>
      withKubernetes("three Nodes", () => {
        test("keep serving through drains, failures and updates", {
          timeout: 3_600_000,
        }, async () => {
          await install(directory);
          await startClients(join(directory, "clients"));
          for (const step of [drainEach, isolatePods, loseNode, rollDaemons, replaceDisk]) {
            await step();
            await release.waitForPods(POD_COUNT);
            await waitUntilHealthy(adminOn(1));
            await expectWrites(step.name);
          }
          process.stdout.write(`${await clients.verify()}\n`);
        });
      }),
  ),
);

const adminOn = (node: number): Shell => release.shellOf(`kelp-monitor-${node - 1}`);

async function install(directory: string): Promise<void> {
  kubernetes = new Kubernetes(directory, containers);
  onTestFinished(() => kubernetes.stop());
  await kubernetes.start(4);
  release = await new Release(kubernetes, "kelp").createNamespace();
  await release.kubectl("cordon node0");
  const disks = [
    release.createDisks("monitor", [1, 2, 3]),
    release.createDisks("osd", [1, 2, 3, 1]),
  ];
  await release.helm(
    "install",
    `nbd.enabled=true nbd.replicas=3 nfs.enabled=true ${disks.join(" ")}`,
  );
  await release.waitForPods(POD_COUNT);
  await waitUntilHealthy(adminOn(1));
}

async function startClients(directory: string): Promise<void> {
  const admin = adminOn(1);
  const [net, guestNet] = [containers.addHost(), containers.addHost()];
  const ipOf = async (service: string) => (await release.get(`service/${service}`)).spec.clusterIP;
  await kubernetes.addRoutes(net);
  const gateway = await release.addressOf("kelp-s3");
  await admin(`kelp user create app --access-key app --secret-key password
    kelp bucket create photos --endpoint http://${gateway} --access-key app --secret-key password
    kelp fs create shared --clients ${containers.network.ipOf(0)}/24 --no-root-squash
    kelp volume create web --size 1G; kelp volume create disk --size 1G
    kelp nbd credential hypervisor1 --out /dev/shm/tls; kelp volume grant disk hypervisor1`);
  mkdirSync(join(directory, "hypervisor1"), { recursive: true });
  for (const file of ["ca-cert.pem", "client-cert.pem", "client-key.pem"])
    writeFileSync(join(directory, "hypervisor1", file), await admin(`cat /dev/shm/tls/${file}`));
  writeFileSync(join(directory, "hosts"), "127.0.0.1 localhost\n");
  const keys = "AWS_ACCESS_KEY_ID=app AWS_SECRET_ACCESS_KEY=password";
  const mount = `mount -t nfs -o vers=4.1 ${await ipOf("kelp-nfs-default")}:/shared shared`;
  clients = new Clients({
    directory,
    net,
    guestNet,
    environment: `export ${keys} AWS_ENDPOINT_URL=http://${gateway}`,
    mountCommand: `${kubernetes.routesFor()}; ${mount}`,
    nbdHosts: [await ipOf("kelp-nbd")],
  });
  onTestFinished(() => clients.close());
  const guest = await bootLinux(containers.network, 61);
  await guest.run(kubernetes.routesFor());
  const initiator = await startIscsi(guest);
  await attachByHand(guest, JSON.parse(await admin(`kelp volume grant web ${initiator} --json`)));
  await clients.addIscsi(guest);
  await expectWrites("start");
}

async function expectWrites(event: string, tolerated?: RegExp): Promise<void> {
  const waits = await clients.waitForWrites();
  process.stdout.write(`${[`${event}: ${waits}`, ...clients.takeSlowWrites()].join("\n  ")}\n`);
  expect(clients.takeFailures().filter((line) => !tolerated?.test(line))).toEqual([]);
}

/** Returns the UIDs of the monitor and OSD pods on a Node that are not being deleted. */
async function listDaemons(node: number): Promise<string[]> {
  const selector = "--selector=app.kubernetes.io/component in (monitor,osd)";
  const pods = await release.kubectl(
    `get pods -o json --field-selector=spec.nodeName=node${node}`,
    selector,
  );
  return JSON.parse(pods)
    .items.filter(({ metadata }: Json) => metadata.deletionTimestamp === undefined)
    .map(({ metadata }: Json) => metadata.uid);
}

/** Waits until the budgets no longer count on the pods of a Node that has just failed. */
async function waitUntilProtected(node: number): Promise<void> {
  const startMs = performance.now();
  await release.until("the budgets have changed", async () => {
    const specs = await release.kubectl("get pdb/kelp-data pdb/kelp-quorum -o jsonpath={..spec}");
    return !new RegExp(`kelp-(osd|monitor)-${node - 1}`).test(specs);
  });
  process.stdout.write(`budgets: ${((performance.now() - startMs) / 1_000).toFixed(1)} s\n`);
}

async function expectDrainRefused(node: number): Promise<void> {
  const before = await listDaemons(node);
  expect(before).toHaveLength(node === 1 ? 3 : 2);
  await expect(release.kubectl(`${DRAIN} --timeout=20s node${node}`)).rejects.toThrow(
    "disruption budget",
  );
  expect(await listDaemons(node)).toEqual(before);
  await release.kubectl(`uncordon node${node}`);
}

/** Each drain starts while the previous Node's pods are still starting, so the budgets must pace it. */
async function drainEach(): Promise<void> {
  for (const node of [1, 2, 3]) {
    await release.kubectl(`${DRAIN} --timeout=5m node${node}`);
    expect(await listDaemons(node)).toEqual([]);
    await expectWrites(`node${node} is drained`);
    await expectDrainRefused(node === 1 ? 2 : 1);
    await expectWrites("a second drain was refused");
    await release.kubectl(`uncordon node${node}`);
  }
}

/** The pod network of node3 fails, but its kubelet still reports the Node and the OSD as ready. */
async function isolatePods(): Promise<void> {
  const { namespace } = kubernetes.hostOf(3);
  const changeRule = (action: string) =>
    run(`ip netns exec ${namespace} iptables -w -t mangle ${action} FORWARD -j DROP`.split(" "));
  await changeRule("-I");
  await waitUntilProtected(3);
  await expectDrainRefused(1);
  await expectWrites("node3's pods are isolated");
  expect(await release.listReadyPods()).toContain("kelp-osd-2");
  await changeRule("-D");
}

function findControllerNode(): Promise<number> {
  return release.until("a controller is active", async () => {
    for (const node of [1, 2, 3]) {
      const ip = await release.waitForIp(`kelp-monitor-${node - 1}`);
      const metrics = await (await fetch(`http://${ip}:9100/metrics`)).text();
      if (/^kelp_controller_active\S* 1$/m.test(metrics)) return node;
    }
    return false;
  });
}

async function loseNode(): Promise<void> {
  const lost = await findControllerNode();
  const other = (lost % 3) + 1;
  await kubernetes.killNode(lost);
  await waitUntilProtected(lost);
  await expectDrainRefused(other);
  // The NBD Service leads to a lost pod until Kubernetes notices, which outlasts the client's retries.
  await expectWrites(`node${lost} is lost`, /^NBD .* TimeoutError/);
  await release.kubectl(`taint node node${lost} ${OUT_OF_SERVICE}`);
  await release.until(
    "the Node has no pods",
    async () =>
      (await release.get(`pods --field-selector=spec.nodeName=node${lost}`)).items.length === 0,
  );
  await expectWrites("its pods have moved");
  await kubernetes.startNode(lost);
  await release.kubectl(`taint node node${lost} ${OUT_OF_SERVICE}-`);
}

/** Restarts both kinds at once, as an upgrade does. */
async function rollDaemons(): Promise<void> {
  const sets = ["statefulset/kelp-monitor", "statefulset/kelp-osd"];
  await release.kubectl("rollout restart", ...sets);
  for (const set of sets) await release.kubectl(`rollout status --timeout=10m ${set}`);
}

/** Follows "Replace a disk" in docs/how-to/kubernetes.md. */
async function replaceDisk(): Promise<void> {
  const admin = adminOn(1);
  const path = join(kubernetes.optionsOf(2).directory, "mnt/kelp1/kelp-osd");
  renameSync(path, `${path}.failed`);
  await release.kubectl("delete pod/kelp-osd-1");
  const [, osd] = await release.until(
    "the health check names the pod",
    async () =>
      /osd\.(\d+) .*\s+kelp-osd-1:/.exec(await admin("kelp health --detail || true")) ?? false,
  );
  await admin(`kelp disk replace ${osd} --yes`);
  await expectWrites("the disk is removed");
  mkdirSync(path);
  await release.kubectl("delete pod/kelp-osd-1");
}
