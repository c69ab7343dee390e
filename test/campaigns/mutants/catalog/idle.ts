import type { Mutant } from "../mutant.ts";

const JOBS_TEST = "test/gateway/jobs/gateway-jobs.test.ts";
const STATS_TEST = "test/controller/stats/osd-stats.test.ts";
const LOOP_TEST = "test/cluster/runtime/loop.test.ts";

export const IDLE_MUTANTS: readonly Mutant[] = [
  {
    name: "idle/lease-counts-from-response",
    invariant: "O2: a read lease ends before the replica's promise does.",
    file: "osd/daemon/lease-renewer.ts",
    find: "leases.recordLease(osd, requestedAtMs, response)",
    replace: "leases.recordLease(osd, clock.nowMs(), response)",
    killedBy: { test: "test/osd/daemon/lease-renewer.test.ts", title: "counted from its start" },
  },
  {
    name: "idle/deadline-waits-for-idle-period",
    invariant: "An idle state machine still gets a tick at its deadline.",
    file: "cluster/runtime/loop.ts",
    find: "deadlineMs < wantedAtMs + tickSlackMs",
    replace: "deadlineMs < this.#tickDueAtMs + tickSlackMs",
    killedBy: { test: LOOP_TEST, title: "fire at a deadline within an idle period" },
  },
  {
    name: "idle/idle-period-counts-as-stall",
    invariant: "R6: only a stall of the process extends the deadlines of its peers.",
    file: "cluster/runtime/loop.ts",
    find: "Math.max(this.#tickDueAtMs, idleUntilMs) : 0",
    replace: "Math.min(this.#tickDueAtMs, idleUntilMs) : 0",
    killedBy: { test: LOOP_TEST, title: "count a stall from the end of an idle period" },
  },
  {
    name: "idle/silent-peer-waits-for-ping",
    invariant: "An OSD ticks at the full rate while a peer is silent.",
    file: "osd/heartbeat/heartbeats.ts",
    find: "untilMs = Math.min(untilMs, suspectAtMs);",
    replace: "untilMs = Math.min(untilMs, suspectAtMs + graceMs);",
    killedBy: {
      test: "test/osd/heartbeat/heartbeats.test.ts",
      title: "silent for half of the grace period",
    },
  },
  {
    name: "idle/closed-monitor-port-goes-unnoticed",
    invariant: "A monitor that refuses new connections fails the next poll.",
    file: "cluster/coordination/status-poll.ts",
    find: "if (this.#stream !== undefined) await this.#probePort(abort.signal);",
    replace: "if (abort.signal.aborted) await this.#probePort(abort.signal);",
    killedBy: {
      test: "test/cluster/coordination/status-poll.test.ts",
      title: "refuses new connections",
    },
  },
  {
    name: "idle/writes-leave-cluster-idle",
    invariant: "The cluster is not idle while its OSDs report writes.",
    file: "controller/stats/osd-stats.ts",
    find: "stat.writeOps > 0 || stat.recoveredObjects > 0",
    replace: "stat.recoveredObjects > 0",
    killedBy: { test: STATS_TEST, title: "the cluster is idle" },
  },
  {
    name: "idle/write-wakes-no-job",
    invariant: "A resting job runs as soon as the idle flag disappears.",
    file: "cluster/coordination/idle-flag.ts",
    find: "if (wasIdle && !isIdle) this.#onActivity();",
    replace: "if (isIdle && !wasIdle) this.#onActivity();",
    killedBy: { test: JOBS_TEST, title: "rests while the cluster is idle" },
  },
  {
    name: "idle/flag-outlives-connection",
    invariant: "Jobs rest only while their gateway can watch the idle flag.",
    file: "cluster/coordination/idle-flag.ts",
    find: "onStatus: () => this.#update(false),",
    replace: "",
    killedBy: { test: JOBS_TEST, title: "does not rest while the monitors are down" },
  },
];
