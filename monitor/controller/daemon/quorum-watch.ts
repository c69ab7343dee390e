/**
 * Polls the coordinator's servers to find out which are in the quorum. It uses `srvr`, the only
 * four-letter command that Apache ZooKeeper enables by default (invariant C3).
 */
import { type Clock, STALL_THRESHOLD_MS, type Timer } from "../../../cluster/base/clock.ts";
import { sendFourLetterWord } from "../../../cluster/coordination/four-letter-word.ts";
import type { MonitorStatus } from "../../../cluster/message/query.ts";
import type { StreamNetwork } from "../../../cluster/net/stream.ts";

const POLL_INTERVAL_MS = 2_000;
const POLL_TIMEOUT_MS = 1_500;
const LEADER_MODES = ["leader", "standalone"];
const QUORUM_MODES = [...LEADER_MODES, "follower", "observer"];

export interface QuorumWatchOptions {
  /** The `host:port` of each server. It is read again for every poll. */
  readonly servers: readonly string[];
  readonly network: StreamNetwork;
  readonly clock: Clock;
  readonly onStatus: (monitors: readonly MonitorStatus[]) => void;
}

export class QuorumWatch {
  readonly #options: QuorumWatchOptions;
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
  }

  async #poll(dueMs: number): Promise<void> {
    const { servers, clock, onStatus } = this.#options;
    const startMs = clock.nowMs();
    const monitors = await Promise.all(servers.map((server) => this.#query(server)));
    if (this.#isStopped) return;
    const endMs = clock.nowMs();
    // If this process was paused (for example, the machine slept), its queries time out, and
    // monitors that were paused with it need time to renew their leases. Discard the result of a
    // late poll, but never twice in a row.
    const lateMs = Math.max(startMs - dueMs, endMs - startMs - POLL_TIMEOUT_MS);
    this.#wasLastPollDiscarded = lateMs > STALL_THRESHOLD_MS && !this.#wasLastPollDiscarded;
    if (!this.#wasLastPollDiscarded) onStatus(monitors);
    this.#timer = clock.after(POLL_INTERVAL_MS, () => void this.#poll(endMs + POLL_INTERVAL_MS));
  }

  async #query(server: string): Promise<MonitorStatus> {
    const { network, clock } = this.#options;
    const response = await sendFourLetterWord(server, "srvr", {
      network,
      clock,
      timeoutMs: POLL_TIMEOUT_MS,
    });
    const mode = "text" in response ? (/^Mode: (\w+)/m.exec(response.text)?.[1] ?? "") : "";
    return {
      name: server,
      isInQuorum: QUORUM_MODES.includes(mode),
      isLeader: LEADER_MODES.includes(mode),
    };
  }
}
