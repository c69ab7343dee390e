/**
 * Measures how much 2,000 stalled or abusive connections of one principal affect another tenant, on
 * each public port. Errors count from the attack's first connection, and latency from its last.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { openKeyring } from "../../agent/layout/keyring.ts";
import { keyPath } from "../../agent/layout/layout.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { DEFAULT_MACHINE } from "../../cluster/runtime/machine.ts";
import { compiledPath } from "../../test/harness/kelp-script.ts";
import { startKelp } from "../load/ceph-comparison.ts";
import { runLoad } from "../load/closed-loop.ts";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { peakResidentMiB, processesWith, waitUntilIdle } from "../load/processes.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  selectCases,
  withDirectory,
} from "../support/bench.ts";
import { prepareJoin, prepareNbd, prepareNfs, prepareZooKeeper } from "./binary-targets.ts";
import { listSessions } from "./daemons.ts";
import {
  createUsers,
  prepareDashboard,
  prepareS3,
  prepareSwift,
  startKeystone,
} from "./http-targets.ts";
import type { AttackOrder, Prepare, Script, Target, Tenant } from "./target.ts";

/** Opening the connections takes another 4 s, so an attack outlasts a daemon's session timeout. */
const SCALES = { full: { count: 2_000, durationMs: 7_000 }, tiny: { count: 10, durationMs: 50 } };
const TENANT_CONNECTIONS = 4;
const RECONNECT_INTERVAL_MS = 250;
const PROBE_TIMEOUT_MS = 10_000;

const PORTS: Readonly<Record<string, Prepare>> = {
  s3: prepareS3,
  swift: prepareSwift,
  zookeeper: prepareZooKeeper,
  nbd: prepareNbd,
  nfs: prepareNfs,
  dashboard: prepareDashboard,
};

interface Run {
  readonly kelp: LocalKelp;
  readonly coordinator: string;
  readonly count: number;
  readonly durationMs: number;
  readonly progress: Progress;
}

/** A closed-loop load on a few lasting connections, and a trickle of new connections. */
class TenantLoad {
  probeCount = 0;
  errorCount = 0;
  readonly #target: Target;
  readonly #idle: Tenant[] = [];

  constructor(target: Target) {
    this.#target = target;
  }

  /** Returns the p99 of the probes until `end` resolves. */
  async measure(end: Promise<unknown>): Promise<number> {
    let hasEnded = false;
    const reuse = async () => this.#idle.push(...(await this.#probe(this.#idle.pop())));
    const reconnect = async () => {
      for (const tenant of await this.#probe()) await tenant.close();
      await Promise.race([delay(RECONNECT_INTERVAL_MS), end]);
    };
    const [{ p99Ms }] = await Promise.all([
      runLoad(reuse, TENANT_CONNECTIONS, Infinity, () => hasEnded),
      runLoad(reconnect, 1, Infinity, () => hasEnded),
      end.finally(() => {
        hasEnded = true;
      }),
    ]);
    return p99Ms;
  }

  async close(): Promise<void> {
    await Promise.all(this.#idle.map((tenant) => tenant.close()));
  }

  /** Returns the connection, unless it has failed. */
  async #probe(existing?: Tenant): Promise<Tenant[]> {
    const connecting = Promise.resolve(existing ?? this.#target.connect());
    let timer: NodeJS.Timeout | undefined;
    this.probeCount += 1;
    try {
      await new Promise((resolve, reject) => {
        timer = setTimeout(
          reject,
          PROBE_TIMEOUT_MS,
          existing ? "timeout" : "timeout of a new connection",
        );
        connecting.then((tenant) => tenant.probe()).then(resolve, reject);
      });
      return [await connecting];
    } catch (error) {
      if (this.errorCount++ === 0) console.error(`the tenant's first error: ${error}`);
      connecting.then((tenant) => tenant.close()).catch(() => {});
      return [];
    } finally {
      clearTimeout(timer);
    }
  }
}

async function measureAttack(
  run: Run,
  load: TenantLoad,
  address: string,
  scripts: readonly Script[],
) {
  const attacker = fork(compiledPath("bench/fairness/attacker.js"), {
    execArgv: [],
    serialization: "advanced",
  });
  const exit = once(attacker, "exit");
  const failure = exit.then(() => Promise.reject(new Error("the attacker exited")));
  try {
    attacker.send({ address, scripts, count: run.count } satisfies AttackOrder);
    await load.measure(Promise.race([once(attacker, "message"), failure]));
    return await load.measure(Promise.race([delay(run.durationMs), failure]));
  } finally {
    attacker.kill();
    await exit;
    await waitUntilIdle(processesWith(run.kelp.directory), run.durationMs / 4);
  }
}

async function readSessions({ kelp, coordinator }: Run): Promise<string[]> {
  const keyring = await openKeyring(keyPath(kelp.directory));
  const client = openCoordinator({ ...DEFAULT_MACHINE, coordinator, keyring });
  return await listSessions(client).finally(() => client.close());
}

async function measurePort(run: Run, port: string, target: Target): Promise<Measurement[]> {
  const { address, attacks, pid, maxResidentMiB } = target;
  const load = new TenantLoad(target);
  const sessions = await readSessions(run);
  await load.measure(delay(run.durationMs / 4));
  const beforeMs = await load.measure(delay(run.durationMs / 2));
  const attacked = new Map<string, number>();
  for (const [name, scripts] of Object.entries(attacks)) {
    run.progress(`${port}, ${name}`);
    attacked.set(name, await measureAttack(run, load, address, scripts));
  }
  // A daemon that has just started is slow, which would understate the ratios.
  const normalMs = Math.min(beforeMs, await load.measure(delay(run.durationMs / 2)));
  const results: Measurement[] = [{ what: "normal p99", value: normalMs, unit: "ms" }];
  for (const [name, p99Ms] of attacked)
    results.push({ what: `p99, ${name}`, value: p99Ms / normalMs, unit: "x", atMost: 3 });
  await load.close();
  const kept = (await readSessions(run)).filter((session) => sessions.includes(session));
  results.push(
    { what: "errors", value: load.errorCount / load.probeCount, unit: "/request", atMost: 0 },
    {
      what: "daemon sessions kept",
      value: kept.length,
      unit: "sessions",
      atLeast: sessions.length,
    },
    {
      what: "peak memory",
      value: peakResidentMiB(pid),
      unit: "MiB",
      ...(maxResidentMiB && { atMost: maxResidentMiB }),
    },
  );
  return results.map((result) => ({ ...result, what: `${port}: ${result.what}` }));
}

type Settings = Omit<Run, "kelp" | "coordinator">;

async function measureServices(kelp: LocalKelp, settings: Settings, ports: readonly string[]) {
  let info = await startKelp(kelp);
  const stopKeystone = await startKeystone(kelp);
  try {
    if (ports.includes("swift")) {
      // A new cluster needs an empty directory, and a gateway reads keystone.json only at startup.
      await kelp.run("down");
      info = JSON.parse(await kelp.run("up", "--detach", "--json"));
    }
    const run = { kelp, coordinator: info.zookeeper, ...settings };
    await createUsers(kelp);
    const results: Measurement[] = [];
    for (const [port, prepare] of Object.entries(PORTS)) {
      if (ports.includes(port))
        results.push(...(await measurePort(run, port, await prepare(kelp, info))));
    }
    return results;
  } finally {
    stopKeystone();
  }
}

/** Only a bootstrapped host has a join port. Its ports are fixed, so it needs its own address. */
function measureJoin(settings: Settings): Promise<Measurement[]> {
  const host = `127.81.${process.pid % 250}.1`;
  return withDirectory("kelp-disk-", (disk) =>
    withLocalKelp(async (kelp) => {
      await kelp.run(
        "bootstrap",
        `--address=${host}`,
        `--disk=${disk}`,
        "--name=bench",
        "--no-nbd",
        "--no-nfs",
      );
      const run = { kelp, coordinator: `${host}:2181`, ...settings };
      try {
        return await measurePort(run, "join", await prepareJoin(kelp, host));
      } finally {
        // The cluster cannot spare its only host.
        await kelp.run("down", "--yes");
      }
    }),
  );
}

export const fairnessBench: Bench = {
  name: "fairness",
  about: "a tenant's errors and latency on each public port, beside 2,000 abusive connections",
  async run(scale, progress) {
    const { BENCH_PARTS } = process.env;
    const names = [...Object.keys(PORTS), "join"];
    const ports = selectCases(Object.fromEntries(names.map((name) => [name, name])), BENCH_PARTS);
    const settings = { ...SCALES[scale], progress };
    const hasServices = ports.some((port) => port in PORTS);
    return [
      ...(hasServices ? await withLocalKelp((kelp) => measureServices(kelp, settings, ports)) : []),
      ...(ports.includes("join") ? await measureJoin(settings) : []),
    ];
  },
};
