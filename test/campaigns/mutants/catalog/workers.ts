import type { Mutant } from "../mutant.ts";

const POOL = "test/gateway/daemon/workers.test.ts";

export const WORKER_MUTANTS: readonly Mutant[] = [
  {
    name: "workers/unconfirmed-handoff",
    invariant: "G54: a worker confirms that it is ready before each connection.",
    file: "gateway/daemon/workers.ts",
    find: '    await this.query("status");\n',
    replace: "",
    killedBy: { test: POOL, title: "no connection goes" },
  },
  {
    name: "workers/hung-worker-stays-ready",
    invariant: "G54: a silent worker gets no connections.",
    file: "gateway/daemon/workers.ts",
    find: "if (!response.isReleased) this.isReady = false;",
    replace: "",
    killedBy: { test: POOL, title: "no connection goes" },
  },
  {
    name: "workers/clients-of-dead-worker-hang",
    invariant: "G54: the primary closes a dead worker's connections.",
    file: "gateway/daemon/workers.ts",
    find: "for (const socket of this.#sockets.values()) socket.destroy();",
    replace: "",
    killedBy: { test: POOL, title: "a hung worker is killed" },
  },
  {
    name: "workers/counts-again",
    invariant: "G55: each increase of a counter is added once.",
    file: "cluster/runtime/metric-totals.ts",
    find: "CUMULATIVE, this.#latest.get(child))",
    replace: "CUMULATIVE)",
    killedBy: { test: POOL, title: "neither fall nor jump" },
  },
  {
    name: "workers/forgets-dead-counters",
    invariant: "G55: counters include the workers that have exited.",
    file: "cluster/runtime/metric-totals.ts",
    find: "addScrape(sum, this.#counters, CUMULATIVE);",
    replace:
      "for (const child of liveChildren) addScrape(sum, this.#latest.get(child), CUMULATIVE);",
    killedBy: { test: POOL, title: "neither fall nor jump" },
  },
  {
    name: "workers/charges-own-usage-twice",
    invariant: "R11: one connection gets its user's whole rate.",
    file: "gateway/daemon/workers.ts",
    find: "worker !== source && ",
    replace: "",
    killedBy: { test: POOL, title: "charged once" },
  },
  {
    name: "workers/other-build-serves",
    invariant: "G56: a worker runs its primary's build.",
    file: "cli/commands/gateway/gateway-run.ts",
    find: "workerOf !== advertiseBuild()",
    replace: 'workerOf === ""',
    killedBy: { test: "test/cli/commands/daemon-options.slow.test.ts", title: "is a usage error" },
  },
];
