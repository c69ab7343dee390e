/** A cluster from `kelp bootstrap` and `kelp join`, with their defaults and one OSD on each host. */
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { shellQuote } from "../../cluster/base/format.ts";
import type { Machine } from "../../test/agent/host/machine.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { DiskModel } from "../disk/disk-model.ts";
import { type ClusterKind, selectCluster } from "./cluster-kinds.ts";
import { findNode } from "./local-kelp.ts";
import { Site } from "./site.ts";

const REPLICAS = 3;
/** The token of `kelp bootstrap` admits only the hosts that complete the monitors' ensemble. */
const MONITORS = 3;
const WAIT = { timeoutMs: 180_000, intervalMs: 2_000 };

export interface JoinedKelp {
  readonly site: Site;
  /** The host that ran `kelp bootstrap`, whose addresses are in `info`. */
  readonly first: Machine;
  readonly info: ConnectionInfo;
}

/** Runs the build that `script` belongs to, by default as the kind of cluster in BENCH_CLUSTER. */
export function startJoinedKelp(
  script: string,
  kind: ClusterKind = selectCluster(),
): Promise<JoinedKelp> {
  const node = findNode(script);
  const { hostCount, options, hasSlowDisks } = kind;
  if (hostCount === undefined) throw new Error("BENCH_CLUSTER=single needs BENCH_PROFILE=local");
  return Site.start(hostCount, async (site) => {
    const disks = site.machines.map((_, index) => `/mnt/disk${index + 1}`);
    const model = hasSlowDisks ? await DiskModel.create(site.directory, disks, node) : undefined;
    const variables = Object.entries(model?.env ?? {}).map((entry) => entry.join("="));
    const command = ["env", ...variables, node, script].map(shellQuote).join(" ");
    const hostOf = (index: number) => assertDefined(site.machines[index], "a host");
    const setUp = (index: number, args: string) => {
      const flags = `--no-systemd --address ${site.addresses[index]} --disk ${disks[index]}`;
      hostOf(index).install("kelp", `exec ${command} "$@"`);
      return hostOf(index).json(`mkdir -p ${disks[index]}; kelp ${args} ${flags}`);
    };
    const { token, ...info } = await setUp(0, `bootstrap ${options.join(" ")}`);
    for (let index = 1; index < hostCount; index++) {
      const invitation = index < MONITORS ? { token } : await hostOf(0).json("kelp host add");
      await setUp(index, `join ${invitation.token}`);
    }
    await waitUntilHealthy(hostOf(0));
    model?.requireActivity();
    return { site, first: hostOf(0), info };
  });
}

/** Pools gain their replicas only some time after the hosts have joined. */
export async function waitUntilHealthy(host: Machine): Promise<void> {
  let health = "";
  const isHealthy = async () => {
    health = (await host.try("kelp health")).out;
    if (!health.includes("HEALTH_OK")) return false;
    const pgs: { state: string; up: number[] }[] = await host.json("kelp pg ls");
    return pgs.every(({ state, up }) => state === "active+clean" && up.length >= REPLICAS);
  };
  await waitFor("all PGs are clean", isHealthy, { ...WAIT, details: () => health });
}
