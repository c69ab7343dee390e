/**
 * Runs the CSI drivers as the chart installs them. Kelp and the controller run on node0, and two
 * guests mount the volumes. No package has the sidecars, so this test runs only if the directory
 * $KELP_CSI_SIDECARS holds static builds of them, snapshot-controller, and its CRDs in crd/.
 */
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { Daemon } from "../harness/cluster/daemon.ts";
import type { Guest } from "../interop/vm/guest.ts";
import { waitUntilHealthy } from "./checks.ts";
import type { Containers } from "./containers.ts";
import { bootGuestNode } from "./guest-node.ts";
import { Kubernetes } from "./kubernetes.ts";
import { type Json, Release } from "./release.ts";
import { describeWithImage } from "./suites.ts";

const { KELP_CSI_SIDECARS = "" } = process.env;
const SIDECARS = ["csi-provisioner", "csi-attacher", "csi-resizer", "csi-snapshotter"];
const SNAPSHOT_GROUP = "snapshot.storage.k8s.io";
const CLAIMS = ["files", "raw", "shared"];
/** Prints a line after each durable write to all three claims, and exits after an error. */
const WRITE_LOOP = `while :; do
  for file in /files/tick /raw /shared/tick; do echo tick | dd of=$file conv=fsync status=none; done
  echo tick; sleep 2; done`;

let containers: Containers;
let kelp: Release;
/** The namespace of the claims. */
let app: Release;

describe.skipIf(KELP_CSI_SIDECARS === "")("with KELP_CSI_SIDECARS", () =>
  describeWithImage(
    (built) => {
      containers = built;
    },
    (directory) =>
      test("claims keep their data from provisioning to deletion", {
        timeout: 3_600_000,
      }, async () => {
        const guests = await install(directory);
        const digest = await startWriter();
        await checkSnapshotAndSharing(digest);
        await checkGrowth();
        await checkRestarts();
        await checkForcedDetach(guests[0], digest);
        await checkDeletion(guests);
      }),
  ),
);

async function install(directory: string): Promise<[Guest, Guest]> {
  const { network } = containers;
  const kubernetes = new Kubernetes(directory, containers);
  onTestFinished(() => kubernetes.stop());
  for (const name of SIDECARS) await containers.buildProgramImage(join(KELP_CSI_SIDECARS, name));
  await kubernetes.start(1, SIDECARS, [network.ipOf(61), network.ipOf(62)]);
  kelp = await new Release(kubernetes, "kelp").createNamespace("privileged");
  app = await new Release(kubernetes, "app").createNamespace("baseline");
  await kelp.kubectl("create --kustomize", join(KELP_CSI_SIDECARS, "crd"));
  const guests = await Promise.all([
    bootGuestNode(kubernetes, network, 1),
    bootGuestNode(kubernetes, network, 2),
  ]);
  const controller = new Daemon(
    [
      join(KELP_CSI_SIDECARS, "snapshot-controller"),
      `--kubeconfig=${directory}/kubernetes/kubeconfig`,
    ],
    { env: { NO_PROXY: "*" } },
  );
  onTestFinished(() => controller.kill());
  const values = [
    "failureDomain=osd zoneLabel= monitor.replicas=1 gateway.replicas=0 nbd.enabled=true",
    "nfs.enabled=true nfs.replicas=1 csi.enabled=true csi.replicas=1 csi.sidecars.registry=localhost",
    'csi.node.nodeSelector={"guest":"yes"}',
    kelp.createDisks("monitor", [0]),
    kelp.createDisks("osd", [0, 0, 0]),
    ...["nbd", "nfs", "csi"].map(
      (each) => `${each}.nodeSelector={"kubernetes.io/hostname":"node0"}`,
    ),
    ...SIDECARS.map((name) => `csi.sidecars.tags.${name.replace("csi-", "")}=latest`),
  ];
  await kelp.helm("install", values.join(" "));
  for (const index of [1, 2])
    await kelp.until("the guest is ready", () => kubernetes.isReady(index));
  await kelp.kubectl("label node/node1 node/node2 guest=yes");
  await kelp.waitForPods(10);
  return guests;
}

function claim(name: string, fields: object = {}): object {
  const resources = { requests: { storage: "64Mi" } };
  const spec = {
    storageClassName: "kelp-block",
    accessModes: ["ReadWriteOnce"],
    resources,
    ...fields,
  };
  return { kind: "PersistentVolumeClaim", metadata: { name }, spec };
}

/** Starts a pod that has each claim at /CLAIM, and is not restarted. */
async function startPod(name: string, nodeName: string, claims: string[], script = "sleep inf") {
  const container = {
    name,
    image: "localhost/busybox",
    imagePullPolicy: "Never",
    command: ["busybox", "sh", "-ec", script],
    volumeMounts: claims
      .filter((each) => each !== "raw")
      .map((each) => ({ name: each, mountPath: `/${each}` })),
    volumeDevices: claims.includes("raw") ? [{ name: "raw", devicePath: "/raw" }] : [],
  };
  const spec = {
    nodeName,
    restartPolicy: "Never",
    terminationGracePeriodSeconds: 1,
    containers: [container],
    volumes: claims.map((each) => ({ name: each, persistentVolumeClaim: { claimName: each } })),
  };
  await app.apply({ kind: "Pod", metadata: { name }, spec });
  await app.until(`${name} runs`, async () => (await app.listReadyPods()).includes(name));
}

const exec = (pod: string, script: string) => app.kubectl(`exec ${pod} -- busybox sh -ec`, script);

async function waitForWrites(): Promise<void> {
  const before = await app.kubectl("logs writer");
  // The first of two further lines may belong to earlier writes.
  await app.until("the writer makes progress", async () =>
    (await app.kubectl("logs writer")).startsWith(`${before}tick\ntick\n`),
  );
}

/** Returns the digest of a file that both file systems hold. */
async function startWriter(): Promise<string> {
  await app.apply(
    claim("files"),
    claim("raw", { volumeMode: "Block" }),
    claim("shared", { storageClassName: "kelp-shared", accessModes: ["ReadWriteMany"] }),
  );
  await startPod("writer", "node1", CLAIMS, WRITE_LOOP);
  await waitForWrites();
  return exec(
    "writer",
    "dd if=/dev/urandom of=/files/data bs=1M count=5 conv=fsync; cp /files/data /shared; md5sum </files/data",
  );
}

async function checkSnapshotAndSharing(digest: string): Promise<void> {
  await app.apply({
    apiVersion: `${SNAPSHOT_GROUP}/v1`,
    kind: "VolumeSnapshot",
    metadata: { name: "before" },
    spec: { source: { persistentVolumeClaimName: "files" } },
  });
  await app.until(
    "the snapshot is ready",
    async () => (await app.get("volumesnapshot/before")).status?.readyToUse,
  );
  await exec("writer", "echo later | dd of=/files/later conv=fsync");
  await app.apply(
    claim("restored", {
      dataSource: { apiGroup: SNAPSHOT_GROUP, kind: "VolumeSnapshot", name: "before" },
    }),
    claim("cloned", { dataSource: { kind: "PersistentVolumeClaim", name: "files" } }),
  );
  await startPod("reader", "node2", ["restored", "cloned", "shared"]);
  expect(await exec("reader", "for file in /*/data; do md5sum <$file; done")).toBe(
    digest.repeat(3),
  );
  expect(await exec("reader", "echo /*/later | tee /shared/reply")).toBe("/cloned/later\n");
  expect(await exec("writer", "cat /shared/reply")).toBe("/cloned/later\n");
  await app.kubectl("delete pod/reader");
}

async function checkGrowth(): Promise<void> {
  const patch = JSON.stringify({ spec: { resources: { requests: { storage: "256Mi" } } } });
  await app.kubectl("patch pvc", ...CLAIMS, `--patch=${patch}`);
  await app.until("the claims have grown", async () => {
    const { items } = await app.get(`pvc ${CLAIMS.join(" ")}`);
    return items.every(({ status }: Json) => status.capacity.storage === "256Mi");
  });
  const mibOf = async (path: string) =>
    Number(await exec("writer", `echo $(($(stat -fc %b*%S ${path}) >> 20))`));
  expect(await mibOf("/files")).toBeGreaterThan(200);
  expect(await mibOf("/shared")).toBe(256);
  expect(await exec("writer", "blockdev --getsize64 /raw")).toBe(`${256 << 20}\n`);
}

async function checkRestarts(): Promise<void> {
  await kelp.kubectl("label node/node1 guest-");
  await kelp.until(
    "the driver has stopped",
    async () => (await kelp.get("pods")).items.length === 9,
  );
  await waitForWrites();
  await kelp.kubectl("label node/node1 guest=yes");
  await kelp.kubectl("rollout restart statefulset/kelp-nbd deployment/kelp-csi-controller");
  await kelp.until("the block servers have been replaced", async () => {
    const { metadata, status } = await kelp.get("statefulset/kelp-nbd");
    return (
      status.observedGeneration === metadata.generation &&
      status.currentRevision === status.updateRevision
    );
  });
  await kelp.waitForPods(10);
  await waitForWrites();
}

/** Kubernetes gives up on node1, although its pod still runs and it can still reach Kelp. */
async function checkForcedDetach(old: Guest, digest: string): Promise<void> {
  const { uid } = (await app.get("pod/writer")).metadata;
  const mounts = await old.run(
    `ls -d /var/lib/kubelet/pods/${uid}/{volumes/*csi/*/mount/tick,volumeDevices/*/*}`,
  );
  // A write to a device without paths cannot be interrupted, so only its parent gets the timeout.
  const writes = mounts
    .split("\n")
    .map((path) => `echo old | dd of=${path} conv=fsync,notrunc && echo ok &`);
  const tryWrites = () =>
    old.run(`timeout 30 sh -c '${writes.join(" ")} wait' 2>/dev/null >written; cat written`);
  expect(await tryWrites()).toBe("ok\nok\nok");

  const taint = "taint node node1 node.kubernetes.io/out-of-service:NoExecute";
  await old.run("kill -STOP $(pidof kubelet)");
  await app.kubectl(taint);
  await startPod("successor", "node2", CLAIMS);
  await app.until(
    "node1 is detached",
    async () => !(await app.kubectl("get volumeattachments")).includes("node1"),
  );
  const forEachFile = (command: string) =>
    exec("successor", `for file in /files/tick /raw /shared/tick; do ${command}; done`);
  await forEachFile("echo new | dd of=$file conv=fsync");
  expect(await tryWrites()).toBe("");

  // The old pod cannot exit until its queued writes fail.
  await old.run("multipathd disablequeueing maps");
  await app.kubectl(`${taint}-`);
  await old.run("kill -CONT $(pidof kubelet)");
  await waitUntilUnmounted(old);
  expect(await forEachFile("dd if=$file iflag=direct bs=4k count=1 | head -n1")).toBe(
    "new\n".repeat(3),
  );
  expect(await exec("successor", "md5sum </files/data")).toBe(digest);
}

async function waitUntilUnmounted(guest: Guest): Promise<void> {
  const list = "grep kubernetes.io.csi /proc/mounts; ls /sys/class/iscsi_session";
  await app.until("the Node has no mounts or sessions", async () => (await guest.run(list)) === "");
}

async function checkDeletion(guests: readonly Guest[]): Promise<void> {
  const admin = kelp.shellOf("kelp-monitor-0");
  const sumPools = async (field: "storedBytes" | "objects"): Promise<number> => {
    const { pools } = JSON.parse(await admin("kelp df --json"));
    return pools.reduce((sum: number, pool: Json) => sum + pool[field], 0);
  };
  expect(await sumPools("storedBytes")).toBeGreaterThan(10 << 20);
  await app.kubectl("delete pods,pvc,volumesnapshots --all --wait=false");
  await app.until(
    "the volumes are deleted",
    async () => !(await app.kubectl("get pv,volumesnapshotcontents")).includes("app"),
  );
  for (const guest of guests) await waitUntilUnmounted(guest);
  await kelp.until(
    "only two catalogs and the saved charts are left",
    async () => (await sumPools("objects")) === 3,
  );
  await waitUntilHealthy(admin);
}
