import type { Mutant } from "../mutant.ts";

const DISK_TEST = "test/csi/disk.interop.test.ts";
const CONTROLLER_TEST = "test/csi/controller.test.ts";
const BUDGET_TEST = "test/admin/daemon/disruption-budgets.test.ts";

export const CSI_MUTANTS: readonly Mutant[] = [
  {
    name: "csi/formats-without-signature",
    invariant: "K1: a missing signature is no evidence that a volume is empty.",
    file: "csi/node/disk.ts",
    find: " && (await this.#isEmpty(unwrittenSize))",
    replace: "",
    killedBy: { test: DISK_TEST, title: "keeps one byte of raw data" },
  },
  {
    name: "csi/trusts-outdated-context",
    invariant: "K1: a volume that has been formatted no longer counts as unwritten.",
    file: "csi/node/disk.ts",
    find: " && (await this.#isZero(this.#markOffset, MIB))",
    replace: "",
    killedBy: { test: DISK_TEST, title: "lost its start" },
  },
  {
    name: "csi/clone-counts-as-unwritten",
    invariant: "K1: a clone has data although it stores none.",
    file: "admin/view/volumes.ts",
    find: "volume.parent === undefined && volume.pages",
    replace: "volume.pages",
    killedBy: { test: CONTROLLER_TEST, title: "without data or a source" },
  },
  {
    name: "csi/any-404-is-success",
    invariant: "K2: only Kelp's own NOT_FOUND confirms a detach.",
    file: "csi/controller/admin-client.ts",
    find: "response.status === 204",
    replace: "[204, 404].includes(response.status)",
    killedBy: { test: CONTROLLER_TEST, title: "confirms neither" },
  },
  {
    name: "csi/revocation-skips-lease",
    invariant: "K2: a revocation waits until the NFS server has applied it.",
    file: "fs/catalog/file-systems.ts",
    find: "await sleep(this.#environment.clock, LEASE_WAIT_MS);",
    replace: "",
    killedBy: { test: "test/fs/server/server.test.ts", title: "a revocation returns" },
  },
  {
    name: "csi/deletes-attached-volume",
    invariant: "A volume stays while a node may have it mounted.",
    file: "csi/controller/block.ts",
    find: "if (grant !== undefined) throwAttached(volumeId, grant.initiator);",
    replace: "",
    killedBy: { test: CONTROLLER_TEST, title: "keeps an attached volume" },
  },
  {
    name: "csi/backup-omits-written-clone",
    invariant: "Backups omit a snapshot only while it has no data of its own.",
    file: "admin/repository/plan.ts",
    find: " && pages?.length === 0",
    replace: "",
    killedBy: { test: "test/admin/repository/plan.test.ts", title: "only resembles one" },
  },
  {
    name: "csi/backup-omits-last-copy",
    invariant: "A snapshot that outlives its source is backed up.",
    file: "admin/repository/plan.ts",
    find: " || isRemoved(source)",
    replace: "",
    killedBy: { test: "test/admin/repository/plan.test.ts", title: "outlives its source" },
  },
  {
    name: "csi/drains-any-disrupted-host",
    invariant: "K3: a host's other OSDs may follow a stopped one only if the PGs can spare them.",
    file: "admin/daemon/disruption-budgets.ts",
    find: "(host) => spare.has(host)",
    replace: "(host) => running.has(host)",
    killedBy: { test: BUDGET_TEST, title: "two hosts have failures" },
  },
  {
    name: "csi/evicts-while-degraded",
    invariant: "K3: running OSDs are no evidence that the PGs have a replica to spare.",
    file: "admin/daemon/disruption-budgets.ts",
    find: " && spare.size === running.size",
    replace: "",
    killedBy: { test: BUDGET_TEST, title: "PGs are degraded" },
  },
  {
    name: "csi/evicts-majority",
    invariant: "K3: an eviction leaves a majority of the monitors.",
    file: "admin/daemon/disruption-budgets.ts",
    find: "Math.min(pods.length, majority)",
    replace: "0",
    killedBy: { test: BUDGET_TEST, title: "keeps a majority" },
  },
  {
    name: "csi/failed-budget-counts-as-written",
    invariant: "K3: a failed request may have changed the budget.",
    file: "admin/daemon/disruption-budgets.ts",
    find: "    last = undefined;\n",
    replace: "",
    killedBy: { test: BUDGET_TEST, title: "after a failed request" },
  },
];
