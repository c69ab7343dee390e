/**
 * The `fs-locks` and `fs-locks-cluster` scenarios. NFSv4.1 hosts contend for locks while they are
 * partitioned, rebooted and evicted, and while servers fail over. They verify that:
 *
 * - no two clients hold conflicting locks or share reservations (lock-oracle.ts);
 * - no write under a lost lock takes effect after the next grant (lock-workload.ts);
 * - a client that is neither partitioned nor evicted loses nothing (lock-client.ts);
 * - a removed file is readable while it is open, and is freed afterwards.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { Scenario } from "../engine/simulation.ts";
import { FAULTS_EXCEPT_CORRUPTION } from "../engine/swarm.ts";
import { expectEmpty } from "./audit.ts";
import { FullFileCluster, MemoryFileCluster } from "./backend.ts";
import { injectServerFault, startWorkload } from "./file-systems.ts";
import { LockClient } from "./lock-client.ts";
import { LockOracle } from "./lock-oracle.ts";
import { type Directory, type LockEnvironment, LockWorkload } from "./lock-workload.ts";
import { CLIENT_LEASE_MS, isExpected, World } from "./world.ts";

const SETTINGS = { clients: ["10.0.0.0/8"], squashesRoot: false };
const FAILOVER_MS_MEAN = 25_000;
const PARTITION_INTERVAL_MS_MEAN = 15_000;
const REBOOT_INTERVAL_MS_MEAN = 60_000;
const ISOLATION_INTERVAL_MS_MEAN = 100_000;
const GRACE_POLL_MS_MEAN = 500;
const GRACE_FAILOVER_CHANCE = 0.025;
const EVICTED_WRITE_CHANCE = 0.05;
const EVICTION_DELAY_MS_MEAN = 20;
const SLOW_WRITE_CHANCE = 0.1;
const SLOW_WRITE_MS_MEAN = 700;
const SCALE = {
  intervalMs: { min: 40_000, max: 120_000 },
  driftPpm: [100, 1_000, 10_000],
  convergeMs: 120_000,
} as const;

export function fileLocks(): Scenario {
  return {
    name: "fs-locks",
    description: "NFSv4.1 clients that contend for locks across failovers, on an in-memory cluster",
    tolerates: ["crash", "pause", "wall-jump", "clock-drift"],
    faultPhaseMs: { min: 80_000, max: 140_000 },
    ...SCALE,
    build: (simulation) =>
      startWorkload(new World(simulation, () => new MemoryFileCluster(simulation)), run),
  };
}

export function fileLocksOnCluster(): Scenario {
  return {
    name: "fs-locks-cluster",
    description: "the same with the real election, on a full cluster",
    tolerates: FAULTS_EXCEPT_CORRUPTION.filter((fault) => fault !== "full-disk"),
    faultPhaseMs: { min: 50_000, max: 80_000 },
    ...SCALE,
    build: (simulation) =>
      startWorkload(
        new World(simulation, (streams) => new FullFileCluster(simulation, streams)),
        run,
      ),
  };
}

async function run(world: World): Promise<void> {
  const { simulation } = world;
  for (let count = simulation.choose("servers", 2, 3); count > 0; count--) world.startServer();
  const names = ["first", "second"].slice(0, simulation.choose("file systems", 1, 2));
  const records = await Promise.all(names.map((name) => world.createFileSystem(name, SETTINGS)));
  const oracle = new LockOracle(world);
  const auditor = new LockClient(world, oracle, "10.0.1.1");
  const roots: Directory[] = [];
  for (const name of names) {
    const handle = await auditor.call(() => auditor.nfs.resolve(name));
    roots.push({ name, handle: assertDefined(handle, "the root's handle") });
  }
  const usesShares = simulation.choose("share reservations", 0, 2) === 0;
  const onWrite = (client: LockClient): void => {
    if (randomChance(simulation.prng, EVICTED_WRITE_CHANCE))
      simulation.scheduleFault(EVICTION_DELAY_MS_MEAN, () => evict(world, client));
  };
  const environment = { world, oracle, roots, usesShares, onWrite };
  const length = simulation.choose("hosts", 2, 4);
  startServerFaults(world);
  await Promise.all(
    Array.from({ length }, (_, index) => runHost(environment, `10.0.0.${index + 1}`, length)),
  );
  await new LockWorkload(environment, auditor).removeFiles();
  await Promise.all(records.map((record) => expectEmpty({ world, record })));
}

function runHost(environment: LockEnvironment, host: string, hostCount: number): Promise<void> {
  const { world, oracle } = environment;
  const { simulation } = world;
  const finished = new Latch();
  const boot = (downtimeMs = 0): LockClient => {
    const booted = new LockClient(world, oracle, host);
    if (downtimeMs > 0) booted.partition(downtimeMs);
    void new LockWorkload(environment, booted).run().then(finished.release);
    return booted;
  };
  const drawOutageMs = () => randomExponential(simulation.prng, 2 * CLIENT_LEASE_MS);
  let client = boot();
  simulation.repeatFault(hostCount * PARTITION_INTERVAL_MS_MEAN, () =>
    client.partition(drawOutageMs()),
  );
  simulation.repeatFault(hostCount * REBOOT_INTERVAL_MS_MEAN, () => {
    world.count("reboots");
    client.trace("reboot", "");
    client.link.isDead = true;
    client = boot(randomChance(simulation.prng, 0.5) ? drawOutageMs() : 0);
  });
  return finished.released;
}

function evict(world: World, client: LockClient): void {
  for (const server of world.servers) {
    server.deliver(0, () => {
      const { state } = server;
      const { clients = [] } = state?.list({ maxClients: 100, maxLocks: 0 }) ?? {};
      const listed = clients.find(({ host }) => host === client.host);
      if (listed === undefined || client.link.isDead) return;
      client.expectEviction();
      state?.evict(listed.id).then(
        () => world.count("evicted clients"),
        (error: unknown) => isExpected(error) || world.simulation.reportCrash(error),
      );
    });
  }
}

function startServerFaults(world: World): void {
  const { simulation, servers, backend } = world;
  backend.startFaults(servers.map(({ node }) => node));
  if (backend instanceof MemoryFileCluster) delayRequests(world, backend);
  simulation.repeatFault(FAILOVER_MS_MEAN, () => {
    const active = servers.filter(({ state }) => state !== undefined);
    if (active.length > 0) injectServerFault(world, active);
  });
  simulation.repeatFault(GRACE_POLL_MS_MEAN, () => {
    const inGrace = servers.filter(({ state }) => state?.counts.reclaiming);
    if (inGrace.length === 0 || !randomChance(simulation.prng, GRACE_FAILOVER_CHANCE)) return;
    world.count("faults in grace");
    injectServerFault(world, inGrace);
  });
}

/** Slows some writes, and cuts servers off from the OSDs while their clients can still reach them. */
function delayRequests({ simulation, servers }: World, backend: MemoryFileCluster): void {
  const { prng, scheduler, isHealed } = simulation;
  const { route } = backend;
  const isolationEndsMs = new Map<string, number>();
  backend.route = (request) => {
    const isSlow = request.isMutation && randomChance(prng, SLOW_WRITE_CHANCE);
    const delayMs = Math.max(
      (isolationEndsMs.get(request.process) ?? 0) - scheduler.nowMs,
      isSlow ? randomExponential(prng, SLOW_WRITE_MS_MEAN) : 0,
    );
    if (delayMs === 0 || isHealed()) route(request);
    else scheduler.after(delayMs, () => request.deliver());
  };
  simulation.repeatFault(ISOLATION_INTERVAL_MS_MEAN, () => {
    const name = backend.leader?.name ?? "";
    const durationMs = randomPick(prng, [0.5, 1.5, 3]) * CLIENT_LEASE_MS;
    simulation.trace.record(scheduler.nowMs, name, "isolate", `${durationMs} ms`);
    isolationEndsMs.set(name, scheduler.nowMs + durationMs);
    backend.leader = { name: randomPick(prng, servers).node.name, seenAtMs: scheduler.nowMs };
  });
}
