/** Collects the process and ensemble information that four-letter commands report. */

import { advertiseBuild } from "../../cluster/map/build.ts";
import { parseEnsembleConfig } from "../config/ensemble-config.ts";
import type { HostPort, ZooCfg } from "../config/zoo-cfg.ts";
import type { MonitorState } from "../core/monitor-state.ts";
import { isCaughtUp } from "../paxos/leader.ts";
import { isVoter } from "../paxos/membership.ts";
import { progressOf } from "../paxos/state.ts";
import { lastCheckpointAtMs } from "../replica/replica.ts";
import type { LeaderInfo, ServerInfo } from "../zookeeper/four-letter-commands.ts";

/** The ZooKeeper version whose behaviour Kelp implements. Some clients parse it. */
const ZOOKEEPER_VERSION = "3.9.7";
/** Cache lifetime of the disk usage and open file count, which cost system calls. */
const SAMPLE_INTERVAL_MS = 10_000;

export interface ServerInfoSources {
  readonly state: MonitorState;
  readonly cfg: ZooCfg;
  readonly memberId: number;
  readonly client: HostPort;
  readonly version: string;
  readonly clock: { nowMs(): number; wallMs(): number };
  readonly processInfo: ProcessInfo;
  /** Undefined if unknown. */
  readonly maxOpenFiles: number | undefined;
  readonly rejectedCount: () => number;
}

/** What the operating system knows about the monitor's process. */
export interface ProcessInfo {
  /** Such as "Node v20.19.0". */
  readonly runtime: string;
  readonly hostName: string;
  /** Returns the lines that `envi` prints after the versions. */
  listEnvironment(): readonly (readonly [string, string])[];
  sample(): Promise<Sample>;
}

interface Sample {
  readonly dataBytes: number;
  readonly openFileCount: number;
}

export class ServerInfoCollector {
  readonly #sources: ServerInfoSources;
  #sample: Sample = { dataBytes: 0, openFileCount: 0 };
  #sampledAtMs = Number.NEGATIVE_INFINITY;
  #electedAtMs = 0;
  #leaderEpoch = 0;

  constructor(sources: ServerInfoSources) {
    this.#sources = sources;
  }

  collect(): ServerInfo {
    const { memberId, client, version, clock, processInfo } = this.#sources;
    const nowMs = clock.nowMs();
    if (nowMs - this.#sampledAtMs > SAMPLE_INTERVAL_MS) void this.#takeSample(nowMs);
    return {
      version: `${ZOOKEEPER_VERSION}-kelp-${version}, built on ${processInfo.runtime} as ${advertiseBuild(version)}`,
      mode: this.#mode(),
      wallMs: clock.wallMs(),
      environment: [
        ["zookeeper.version", `${ZOOKEEPER_VERSION}-kelp-${version}`],
        ["host.name", processInfo.hostName],
        ["kelp.version", version],
        ...processInfo.listEnvironment(),
      ],
      cfg: this.#currentCfg(),
      configVersion: this.#sources.state.replica.consensus.membership.version,
      memberId,
      client,
      dataBytes: this.#sample.dataBytes,
      logBytes: this.#sources.state.replica.consensus.log.bytes,
      snapshot: {
        zxid: this.#sources.state.stateMachine.snapshotZxid,
        atMs: lastCheckpointAtMs(this.#sources.state.replica),
      },
      openFileCount: this.#sample.openFileCount,
      maxOpenFiles: this.#sources.maxOpenFiles ?? DEFAULT_MAX_OPEN_FILES,
      rejectedCount: this.#sources.rejectedCount(),
      leaderId: this.#sources.state.replica.consensus.leader,
      leader: this.#leader(nowMs),
    };
  }

  /** After a membership change, the server lines in zoo.cfg no longer apply. */
  #currentCfg(): ZooCfg {
    const { cfg, state } = this.#sources;
    const { version, config } = state.replica.consensus.membership;
    if (version === 0) return cfg;
    const all = parseEnsembleConfig(config);
    const servers = all.filter(({ role }) => role === "participant");
    return { ...cfg, servers, observers: all.filter(({ role }) => role === "observer") };
  }

  #mode(): ServerInfo["mode"] {
    const { consensus } = this.#sources.state.replica;
    const { voters, observers } = consensus.membership;
    if (!isVoter(consensus, consensus.self)) return "observer";
    if (voters.length + observers.length === 1) return "standalone";
    return consensus.role.type === "leader" ? "leader" : "follower";
  }

  #leader(nowMs: number): LeaderInfo | undefined {
    const { replica, leaderEpoch, tracker, syncs } = this.#sources.state;
    const { role, log, membership } = replica.consensus;
    if (role.type !== "leader") return undefined;
    if (this.#leaderEpoch !== leaderEpoch) {
      this.#leaderEpoch = leaderEpoch;
      this.#electedAtMs = nowMs;
    }
    const followers = [...role.followers.values()];
    const isSynced = (node: number): boolean => (role.followers.get(node)?.match ?? -1) >= log.last;
    const observers = membership.observers
      .filter((id) => isCaughtUp(replica.consensus, id, nowMs))
      .map((id) => ({ id, unacknowledgedSlots: log.last - progressOf(role, id).match }));
    return {
      electedAtMs: this.#electedAtMs,
      followerCount: followers.filter(({ match }) => match > 0).length,
      syncedFollowerCount: membership.voters.filter(isSynced).length,
      observers,
      pendingSyncCount: syncs.waiting.length + (syncs.confirming?.waiters.length ?? 0),
      deadlines: tracker.deadlines(),
      proposalSizes: replica.proposalSizes,
    };
  }

  async #takeSample(nowMs: number): Promise<void> {
    this.#sampledAtMs = nowMs;
    this.#sample = await this.#sources.processInfo.sample();
  }
}

/** Reported when the open file limit is unknown: Linux's default ceiling (fs.nr_open). */
const DEFAULT_MAX_OPEN_FILES = 1_048_576;
