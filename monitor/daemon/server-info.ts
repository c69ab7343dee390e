/** Collects the process and ensemble information that four-letter commands report. */

import { readdir, stat } from "node:fs/promises";
import { hostname, release } from "node:os";
import { join } from "node:path";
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
const ZOOKEEPER_VERSION = "3.8.0";
/** Cache lifetime of the disk usage and open file count, which cost system calls. */
const SAMPLE_INTERVAL_MS = 10_000;

export interface ServerInfoSources {
  readonly state: MonitorState;
  readonly cfg: ZooCfg;
  readonly memberId: number;
  readonly client: HostPort;
  readonly version: string;
  readonly clock: { nowMs(): number; wallMs(): number };
  /** Undefined if unknown. */
  readonly maxOpenFiles: number | undefined;
  readonly rejectedCount: () => number;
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
    const { memberId, client, version, clock } = this.#sources;
    const nowMs = clock.nowMs();
    if (nowMs - this.#sampledAtMs > SAMPLE_INTERVAL_MS) void this.#takeSample(nowMs);
    return {
      version: `${ZOOKEEPER_VERSION}-kelp-${version}, built on Node ${process.version} as ${advertiseBuild(version)}`,
      mode: this.#mode(),
      wallMs: clock.wallMs(),
      environment: environment(version),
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
    const [dataBytes, openFiles] = await Promise.all([
      directorySize(this.#sources.cfg.storeDir),
      readdir("/proc/self/fd").catch(() => []),
    ]);
    this.#sample = { dataBytes, openFileCount: openFiles.length };
  }
}

/** Reported when the open file limit is unknown: Linux's default ceiling (fs.nr_open). */
const DEFAULT_MAX_OPEN_FILES = 1_048_576;

async function directorySize(directory: string): Promise<number> {
  const names = await readdir(directory).catch(() => []);
  const files = await Promise.all(
    names.map((name) => stat(join(directory, name)).catch(() => undefined)),
  );
  return files.reduce((sum, file) => sum + (file?.size ?? 0), 0);
}

function environment(version: string): readonly (readonly [string, string])[] {
  return [
    ["zookeeper.version", `${ZOOKEEPER_VERSION}-kelp-${version}`],
    ["host.name", hostname()],
    ["kelp.version", version],
    ["node.version", process.version],
    ["os.name", process.platform],
    ["os.arch", process.arch],
    ["os.version", release()],
    ["user.dir", process.cwd()],
    ["os.memory.used", `${process.memoryUsage().rss >> 20}MB`],
  ];
}
