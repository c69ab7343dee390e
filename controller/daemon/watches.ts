/** The controller's observers of the quorum, the daemons' builds and the services' damage lists. */
import { AdaptiveTimeout } from "../../cluster/base/adaptive-timeout.ts";
import { STALL_THRESHOLD_MS, type Timer } from "../../cluster/base/clock.ts";
import { surveyBuilds } from "../../cluster/coordination/build-survey.ts";
import {
  decodeDamageList,
  MAX_DAMAGE_TEXT_LENGTH,
} from "../../cluster/coordination/damage-list.ts";
import { readLosses } from "../../cluster/coordination/loss-list.ts";
import type { CoordinatorSession } from "../../cluster/coordination/monitor-list.ts";
import { damagePath, LOSSES_PATH, SERVICE_ROLES } from "../../cluster/coordination/paths.ts";
import { StatusPoll, type StatusPollOptions } from "../../cluster/coordination/status-poll.ts";
import type { JobRunner } from "../../cluster/jobs/job-runner.ts";
import type { DaemonBuild } from "../../cluster/map/build.ts";
import { FEATURES } from "../../cluster/map/features.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { MonitorStatus } from "../../cluster/message/query.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { Reconciler } from "../../cluster/zookeeper/recipe/reconciler.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { toLogText } from "../core/log-text.ts";

// Polls the coordinator's servers to find out which are in the quorum. It uses `srvr`, the only
// four-letter command that Apache ZooKeeper enables by default (invariant C3).

const POLL_INTERVAL_MS = 2_000;
const MAX_POLL_INTERVAL_MS = 30_000;
const POLL_TIMEOUT_MS = 1_500;
const MAX_POLL_TIMEOUT_MS = 12_000;
const LEADER_MODES = ["leader", "standalone"];
const QUORUM_MODES = [...LEADER_MODES, "follower", "observer"];

export interface QuorumWatchOptions extends StatusPollOptions {
  /** The `host:port` of each server. It is read again for every poll. */
  readonly servers: readonly string[];
  readonly onStatus: (monitors: readonly MonitorStatus[]) => void;
}

export class QuorumWatch {
  readonly #options: QuorumWatchOptions;
  readonly #timeout = new AdaptiveTimeout(POLL_TIMEOUT_MS, MAX_POLL_TIMEOUT_MS);
  readonly #polls = new Map<string, StatusPoll>();
  /** Undefined while a poll is running. */
  #timer: Timer | undefined;
  #isStopped = false;
  #wasLastPollDiscarded = false;

  constructor(options: QuorumWatchOptions) {
    this.#options = options;
    void this.#poll(options.clock.nowMs());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    // A poll that is running closes the connections when it ends.
    if (this.#timer !== undefined) this.#closePolls({ except: [] });
  }

  #closePolls({ except }: { readonly except: readonly string[] }): void {
    for (const [server, poll] of this.#polls) {
      if (except.includes(server)) continue;
      poll.close();
      this.#polls.delete(server);
    }
  }

  async #poll(dueMs: number): Promise<void> {
    const { servers, clock, onStatus } = this.#options;
    this.#timer = undefined;
    const startMs = clock.nowMs();
    const timeoutMs = this.#timeout.currentMs(startMs);
    const queries = [...new Set(servers)].map((server) => this.#query(server, timeoutMs));
    const monitors = await Promise.all(queries);
    this.#closePolls({ except: this.#isStopped ? [] : servers });
    if (this.#isStopped) return;
    const endMs = clock.nowMs();
    // If this process was paused (for example, the machine slept), its queries time out, and
    // monitors that were paused with it need time to renew their leases. Discard the result of a
    // late poll, but never twice in a row.
    const lateMs = Math.max(startMs - dueMs, endMs - startMs - timeoutMs);
    if (lateMs > STALL_THRESHOLD_MS) this.#timeout.observe(endMs - startMs, endMs);
    this.#wasLastPollDiscarded = lateMs > STALL_THRESHOLD_MS && !this.#wasLastPollDiscarded;
    if (!this.#wasLastPollDiscarded) onStatus(monitors);
    // A query can cost a TLS handshake, so slow monitors are also polled less often.
    const backoff = this.#timeout.currentMs(endMs) / POLL_TIMEOUT_MS;
    const intervalMs = Math.min(POLL_INTERVAL_MS * backoff ** 2, MAX_POLL_INTERVAL_MS);
    this.#timer = clock.after(intervalMs, () => void this.#poll(endMs + intervalMs));
  }

  async #query(server: string, timeoutMs: number): Promise<MonitorStatus> {
    const { clock } = this.#options;
    const poll = this.#polls.getOrInsertComputed(
      server,
      () => new StatusPoll(server, this.#options),
    );
    const startMs = clock.nowMs();
    const response = await poll.query(timeoutMs);
    if (response !== undefined) this.#timeout.observe(clock.nowMs() - startMs, clock.nowMs());
    const mode = /^Mode: (\w+)/m.exec(response ?? "")?.[1] ?? "";
    return {
      name: server,
      isInQuorum: QUORUM_MODES.includes(mode),
      isLeader: LEADER_MODES.includes(mode),
    };
  }
}

// Repeats the survey of the daemons' builds for as long as the controller is active.

const UPGRADE_INTERVAL_MS = 2_000;
/** Once all features are enabled, only a health check depends on the survey. */
const IDLE_INTERVAL_MS = 30_000;

/** `onSurvey` receives undefined if the survey failed. */
export function watchBuilds(
  options: CoordinatorSession & { jobs: JobRunner; machine: Machine; map(): OsdMap | undefined },
  onSurvey: (daemons: readonly DaemonBuild[] | undefined) => void,
): void {
  const { jobs, machine, map } = options;
  const intervalMs = () =>
    map()?.features.size === FEATURES.length ? IDLE_INTERVAL_MS : UPGRADE_INTERVAL_MS;
  const run = async (signal: AbortSignal): Promise<void> => {
    let daemons: readonly DaemonBuild[] | undefined;
    try {
      daemons = await surveyBuilds(options, machine);
    } finally {
      if (!signal.aborted) onSurvey(daemons);
    }
  };
  jobs.start({ name: "build survey", deletesData: false, intervalMs, run }, UPGRADE_INTERVAL_MS);
}

// Creates the services' damage lists, and watches them and the losses.

interface DamageWatchOptions {
  readonly client: ZooKeeperClient;
  /** Receives one line for each damaged subject, and for each loss. */
  readonly onChange: (damage: readonly string[], losses: readonly string[]) => void;
  readonly fail: (error: unknown) => void;
}

export function watchDamage({ client, onChange, fail }: DamageWatchOptions): { stop(): void } {
  const read = async (path: string): Promise<string[]> => {
    const node = await ignoreError("NONODE", client.getData(path, { watch: reconciler.trigger }));
    if (node === undefined) return ensurePath(client, path).then(() => read(path));
    return decodeDamageList(node.data).map(({ subject, message }) =>
      toLogText(`${subject}: ${message}`, MAX_DAMAGE_TEXT_LENGTH),
    );
  };
  const reconciler: Reconciler = new Reconciler({
    client,
    reconcile: async () => {
      const lists = await Promise.all(SERVICE_ROLES.map(damagePath).map(read));
      await client.exists(LOSSES_PATH, { watch: reconciler.trigger });
      const losses = (await readLosses(client)).map((each) => `${each.target}: ${each.message}`);
      const lines = losses.map((line) => toLogText(line, MAX_DAMAGE_TEXT_LENGTH));
      if (!reconciler.isStopped) onChange(lists.flat(), lines);
    },
    onFailure: fail,
  });
  return reconciler;
}
