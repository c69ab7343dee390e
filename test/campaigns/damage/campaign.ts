/** A few OSD processes, one of which has its files damaged again and again. */
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import {
  forkPrng,
  type Prng,
  randomPick,
  randomShuffle,
  randomU32,
} from "../../../cluster/base/prng.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import type { Daemon } from "../../harness/cluster/daemon.ts";
import { deepScrub } from "../../harness/cluster/scrub.ts";
import { type OsdProcess, TestCluster } from "../../harness/cluster/test-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { IMAGE_POOLS } from "../../harness/image.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { ErasureWorkload, SnapshotWorkload } from "../../harness/snapshot-workload.ts";
import { type FaultName, injectFault } from "./faults.ts";
import { expectLossReported } from "./lost-fragments.ts";
import { PG_COUNT, Workload } from "./workload.ts";

/** More exits than this after one fault are a crash loop. */
const MAX_EXITS = 3;
const IMAGE_MIB = 2;
/** Replacing the snapshots is too slow for every fault. */
const FAULTS_PER_SNAPSHOT = 4;
const REPLACEMENT_ADVICE = /kelp\s+disk\s+replace/;

export interface Outcome {
  /** "restarted" means that the OSD exited and healed. "stopped" means that it asked to be replaced. */
  verdict: "healed" | "restarted" | "stopped";
  /** The damaged file, and the OSD's message if it stopped. */
  detail: string;
}

export class Campaign {
  readonly workload: Workload;
  readonly #cluster: TestCluster;
  readonly #client: ClusterClient;
  readonly #victim: OsdProcess;
  readonly #prng: Prng;
  /** The damaged OSD's processes that have exited during the current round. */
  #exited: Daemon[] = [];
  #snapshots!: SnapshotWorkload;
  #faultCount = 0;

  private constructor(cluster: TestCluster, client: ClusterClient, pool: PoolId, prng: Prng) {
    this.workload = new Workload(client, pool, forkPrng(prng));
    this.#cluster = cluster;
    this.#client = client;
    this.#victim = cluster.osd(cluster.osds.size - 1);
    this.#prng = prng;
  }

  /** Runs `body` on a new cluster, and finally reads everything from the other OSDs alone. */
  static async run(
    { isErasureCoded }: { isErasureCoded: boolean },
    prng: Prng,
    body: (campaign: Campaign) => Promise<void>,
  ): Promise<void> {
    const cluster = await TestCluster.start({
      osds: isErasureCoded ? 3 : 2,
    });
    try {
      await cluster.set("controller", "markdown-count-max", "1000");
      await cluster.set("osd", "pg-log-entries", "50");
      await cluster.set("osd", "pg-log-extra-entries", "0");
      await cluster.set("osd", "backfills-max", "8");
      const env = { NODE_OPTIONS: `--import ${compiledPath("test/campaigns/damage/preload.js")}` };
      const victim = await cluster.addOsd({ env });
      const redundancy = isErasureCoded ? { erasure: { k: 2, m: 2 } } : { size: 3, minSize: 2 };
      const pool = await cluster.createPool({ name: "data", pgNum: PG_COUNT, ...redundancy });
      const campaign = new Campaign(cluster, await cluster.client(), pool, prng);
      await campaign.#addSnapshots(isErasureCoded ? ErasureWorkload : SnapshotWorkload);
      for (let pass = 0; pass < 4; pass++) await campaign.workload.write(1);
      await campaign.#addTablesAndLogs();
      await body(campaign);
      await victim.kill("SIGTERM");
      await campaign.#verify();
      const snapshots = campaign.#snapshots;
      if (snapshots instanceof ErasureWorkload) await expectLossReported(cluster, snapshots);
      else await snapshots.assertForked();
    } finally {
      await cluster.close();
    }
  }

  /** Injects one fault. Rejects unless a deep scrub finally finds all copies correct. */
  async runFault(name: FaultName, isLive: boolean): Promise<Outcome> {
    const [victim, prng, { workload }] = [this.#victim, this.#prng, this];
    const outcome: Outcome = { verdict: "healed", detail: "" };
    const store = storeDirectory(victim.directory);
    this.#exited = [];
    // A restart also empties the caches, which would hide the damage.
    await victim.kill(randomPick(prng, ["SIGTERM", "SIGKILL"] as const));
    if (!isLive) outcome.detail = injectFault(prng, store, name);
    await this.#supervise(outcome, async () => {
      await this.#untilClean();
      if (isLive) {
        // A replaced store has no tables yet.
        if (outcome.verdict === "stopped") await this.#addTablesAndLogs();
        // A start seals the open partition. Large writes create another one.
        else await workload.write(0.3);
        process.kill(victim.pid, "SIGSTOP");
        outcome.detail = injectFault(prng, store, name) + outcome.detail;
        process.kill(victim.pid, "SIGCONT");
      }
      const steps = [
        () => this.#verify(),
        () => Promise.all([workload.write(0.5), this.#changeForks()]),
        () => this.#maintain("SIGUSR2"),
      ];
      for (const step of randomShuffle(prng, steps)) await step();
      await this.#untilClean();
      const pools = [...this.#cluster.map.pools.keys()];
      for (const command of ["deep-scrub", "deep-scrub-no-repair"] as const)
        await Promise.all(pools.map((pool) => deepScrub(this.#client, pool, command)));
      await this.#verify();
      await this.#addTablesAndLogs();
    }).catch((cause: unknown) => {
      const others = [...this.#cluster.osds.values()].filter((osd) => osd !== victim);
      const logs = others.map(({ daemon }) => daemon.outputTail);
      for (const { stdout, stderr } of new Set([...this.#exited, victim.daemon]))
        logs.push(stdout, stderr);
      throw new Error(`${name} in ${outcome.detail}\n${logs.join("\n")}`, { cause });
    });
    return outcome;
  }

  async #addSnapshots(kind: Pick<typeof SnapshotWorkload, "create">): Promise<void> {
    const cluster = this.#cluster;
    for (const name of Object.values(IMAGE_POOLS))
      await cluster.createPool({ name, pgNum: PG_COUNT, size: 3, minSize: 2 });
    const site = { kelp: cluster.kelp.bind(cluster), info: await cluster.addNbdAndNfs() };
    this.#snapshots = await kind.create(site, IMAGE_MIB, randomU32(this.#prng));
  }

  async #changeForks(): Promise<void> {
    if (this.#faultCount++ % FAULTS_PER_SNAPSHOT === 0) await this.#snapshots.replaceSnapshot();
    await this.#snapshots.write();
  }

  #verify(): Promise<unknown> {
    return Promise.all([this.workload.verify(), this.#snapshots.verify()]);
  }

  /** Leaves overwritten and deleted records in a newer table, and more of them in the logs. */
  async #addTablesAndLogs(): Promise<void> {
    await this.workload.write(0.3);
    await this.#maintain("SIGWINCH");
    await this.workload.write(0.1);
  }

  /** Keeps the OSD running during `work`, as its service manager and its operator would. */
  async #supervise(outcome: Outcome, work: () => Promise<void>): Promise<void> {
    const victim = this.#victim;
    let isDone = false;
    const restartOnExit = async () => {
      for (let exits = 0; exits <= MAX_EXITS; exits++) {
        const hasStarted = await victim.start().then(
          () => true,
          () => false,
        );
        while (victim.isRunning && !isDone) await delay(10);
        if (victim.isRunning) return;
        this.#exited.push(victim.daemon);
        const { stderr } = await victim.daemon.waitForExit();
        if (outcome.verdict === "healed") outcome.verdict = "restarted";
        if (hasStarted || !REPLACEMENT_ADVICE.test(stderr)) continue;
        outcome.verdict = "stopped";
        outcome.detail += `: ${stderr.trim().split("\n").at(-1)?.replaceAll(victim.directory, "")}`;
        await victim.wipe();
      }
      throw new Error("the OSD keeps exiting without asking to be replaced");
    };
    const finish = () => {
      isDone = true;
    };
    await Promise.all([restartOnExit(), work().finally(finish)]);
    if (outcome.verdict === "stopped") await this.#maintain("SIGWINCH");
  }

  #untilServing(): Promise<unknown> {
    const victim = this.#victim;
    const isServing = () => victim.isRunning && victim.daemon.stdout.includes("listening on");
    return waitFor("the damaged OSD serves", isServing);
  }

  async #untilClean(): Promise<void> {
    await this.#untilServing();
    await this.#cluster.activeAndClean();
  }

  /** See preload.ts. Also resolves if the maintenance ends the process. */
  async #maintain(signal: "SIGWINCH" | "SIGUSR2"): Promise<void> {
    await this.#untilServing();
    const { daemon } = this.#victim;
    const from = daemon.stdout.length;
    void daemon.kill(signal);
    const isOver = () => !daemon.isRunning || daemon.stdout.includes("maintenance done", from);
    await waitFor("the maintenance ends", isOver);
  }
}
