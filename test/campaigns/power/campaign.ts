/** Runs the controls and both targets. main.ts starts this process in private namespaces. */
import { AssertionError } from "node:assert";
import { execFileSync } from "node:child_process";
import { cp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { isClusterError } from "../../../cluster/base/error.ts";
import { createPrng, randomPick } from "../../../cluster/base/prng.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { ChaosCluster, HOSTS } from "../chaos/cluster.ts";
import { ClusterTarget } from "./cluster-target.ts";
import { CONTROLS, type Control, selectControl } from "./controls.ts";
import { type Phase, StoreTarget } from "./store-target.ts";
import { VolatileDisks } from "./volatile-disks.ts";

export interface CampaignOptions {
  readonly seed: number;
  readonly storeCuts: number;
  readonly clusterCuts: number;
  readonly pools: readonly string[];
  readonly unsynced?: Control;
  /** Receives the evidence of a failure. */
  readonly directory: string;
}

const CUTS_PER_STORE = 30;
/** Most cuts expose a control, so it cannot survive this many by chance. */
const MAX_CONTROL_CUTS = 50;
const PHASES: readonly Phase[] = ["writes", "writes", "writes", "writes", "recovery", "shutdown"];

const options: CampaignOptions = JSON.parse(`${process.argv[2]}`);
const prng = createPrng(options.seed);
const STORE_DISK = { count: 1, bytes: 512 << 20, prng };
/** On a smaller disk, an OSD would write a ballast file. */
const HOST_DISKS = { count: HOSTS, bytes: 6 * 2 ** 30, prng };

function print(text: string): void {
  process.stdout.write(`${process.uptime().toFixed(1).padStart(6)} s  ${text}\n`);
}

async function runControl(disks: VolatileDisks, control: Control): Promise<void> {
  selectControl(control);
  const target = new StoreTarget(disks, prng);
  await target.create();
  for (let cut = 0; cut <= MAX_CONTROL_CUTS; cut++) {
    try {
      await target.cut("writes");
    } catch (error) {
      const isLoss = error instanceof AssertionError || isClusterError(error, "STORE_CORRUPT");
      if (cut === 0 || !isLoss) throw error;
      return print(`control: cut ${cut} exposed the unsynced ${control}: ${error.message}`);
    }
  }
  throw new Error(`an unsynced ${control} survived ${MAX_CONTROL_CUTS} cuts; check controls.ts`);
}

async function cutStore(disks: VolatileDisks, first: number): Promise<void> {
  const target = new StoreTarget(disks, prng);
  await target.create();
  try {
    for (let cut = 0; cut < Math.min(CUTS_PER_STORE, options.storeCuts - first); cut++) {
      const summary = await target.cut(randomPick(prng, PHASES));
      print(`store cut ${first + cut + 1} ${summary}`);
    }
    await target.finish();
  } catch (error) {
    await cp(target.directory, join(options.directory, "store"), { recursive: true }).catch(print);
    throw error;
  }
}

async function cutCluster(disks: VolatileDisks, kind: string, count: number): Promise<void> {
  const cluster = await ChaosCluster.start({
    directory: join(options.directory, kind),
    erasure: kind === "erasure-coded" ? { k: 2, m: 2 } : undefined,
    hasSingleServers: true,
    diskOf: (host) => disks.mountPointOf(host),
    print: (text) => void (disks.isCut || print(text)),
  });
  const target = await ClusterTarget.create(cluster, disks, prng);
  print(`${kind} cluster started`);
  for (let cut = 1; cut <= count; cut++) print(`${kind} cluster cut ${cut} ${await target.cut()}`);
  await target.finish();
}

// Exit explicitly, so that the exit handlers kill the daemons.
for (const event of ["SIGINT", "SIGTERM", "disconnect"]) process.on(event, () => process.exit(130));
execFileSync("ip", ["link", "set", "lo", "up"]);
execFileSync("mount", ["-t", "tmpfs", "tmpfs", tmpdir()]);

const { storeCuts, clusterCuts, pools, unsynced } = options;
for (const control of Object.keys(CONTROLS) as Control[])
  await VolatileDisks.use(STORE_DISK, (disks) => runControl(disks, control));
selectControl(unsynced);
for (let first = 0; first < storeCuts; first += CUTS_PER_STORE)
  await VolatileDisks.use(STORE_DISK, (disks) => cutStore(disks, first));
const preload = pathToFileURL(compiledPath("test/campaigns/power/preload.js"));
Object.assign(process.env, { NODE_OPTIONS: `--import ${preload}` });
for (const [index, kind] of pools.entries()) {
  const count = Math.ceil((clusterCuts - index) / pools.length);
  if (count > 0) await VolatileDisks.use(HOST_DISKS, (disks) => cutCluster(disks, kind, count));
}
print(`${storeCuts} store cuts and ${clusterCuts} cluster cuts lost nothing`);
process.exit(0);
