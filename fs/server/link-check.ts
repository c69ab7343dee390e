/**
 * Finds out whether the active server is cut off from an OSD that a standby can reach.
 *
 * A timeout cannot tell a broken link from an OSD that is slow or about to be marked down, where a
 * handover would only add a pause. The servers therefore compare, through their election znodes:
 *
 *   the leader lists its disconnected OSDs -> a standby lists those that it can connect to
 *     -> the leader tries them once more -> it resigns if that fails
 *
 * A standby lists nothing unless it also reaches the other hosts, and the controller, which it needs
 * to fence the leader. Otherwise it may be at the other end of the same broken link.
 */
import { Poller } from "../../cluster/base/poller.ts";
import { bool, encode, list, optional, str, type TypeOf } from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { FileSystemEnvironment } from "../catalog/environment.ts";

const POLL_MS = 500;
const CONNECT_TIMEOUT_MS = 2_000;
/** Short, because a failed check is repeated at the next poll. */
const STANDBY_CHECK_TIMEOUT_MS = 1_000;
const MAX_LISTED_OSDS = 16;
/** Minimum interval between handovers, because each server may be cut off from a different OSD. */
const RESIGN_INTERVAL_MS = 30_000;

const osdNames = optional(list(str, { max: MAX_LISTED_OSDS }));
/** The data of an election znode. The leader sets `disconnected`, and standbys set `reachable`. */
export const nfsCandidate = extendedRecord(
  { name: str, endpoint: str },
  { disconnected: osdNames, reachable: osdNames },
  { holdsAddress: optional(bool) },
);

export type Candidate = Partial<TypeOf<typeof nfsCandidate>> & { readonly path: string };

export interface LinkCheckOptions {
  readonly zookeeper: ZooKeeperClient;
  readonly environment: FileSystemEnvironment;
  readonly name: string;
  readonly endpoint: string;
  /** Returns the group's servers, the leader first. */
  readonly listCandidates: () => readonly Candidate[];
  readonly holdsAddress: () => boolean;
  readonly listDisconnected: () => readonly string[];
  /** `skipped` has the znodes of the standbys that precede the intended successor. */
  readonly resign: (problem: string, skipped: readonly string[]) => void;
  readonly fail: (error: unknown) => void;
}

export class LinkCheck {
  readonly poller: Poller;
  readonly #options: LinkCheckOptions;
  #resignedAtMs = Number.NEGATIVE_INFINITY;

  constructor(options: LinkCheckOptions) {
    this.#options = options;
    this.poller = new Poller(options.environment.clock, {
      intervalMs: POLL_MS,
      poll: () => this.#poll(),
      onFailure: options.fail,
    });
  }

  async #poll(): Promise<void> {
    const { environment, name, endpoint, listCandidates, listDisconnected, resign } = this.#options;
    const candidates = listCandidates();
    const own = candidates.find((each) => each.name === name);
    if (own === undefined || candidates.every((each) => each.endpoint === endpoint)) return;
    if (Boolean(own.holdsAddress) !== this.#options.holdsAddress()) return await this.#write(own);
    if (own !== candidates[0]) {
      const osds = await this.#findReachable(candidates[0]?.disconnected ?? []);
      const canTakeOver =
        osds.length > 0 && (await environment.canReachCluster(STANDBY_CHECK_TIMEOUT_MS));
      return await this.#publish(own, "reachable", canTakeOver ? osds : []);
    }
    await this.#publish(own, "disconnected", listDisconnected().slice(0, MAX_LISTED_OSDS));
    if (environment.clock.nowMs() - this.#resignedAtMs < RESIGN_INTERVAL_MS) return;
    const suspects = this.#listSuspects();
    const reachable = await this.#findReachable(suspects);
    const osd = this.#listSuspects().find(
      (each) => suspects.includes(each) && !reachable.includes(each),
    );
    if (osd === undefined || this.poller.isStopped) return;
    this.#resignedAtMs = environment.clock.nowMs();
    const standbys = listCandidates().slice(1);
    const successorIndex = standbys.findIndex((each) => each.reachable?.includes(osd));
    const skipped = standbys.slice(0, successorIndex).map(({ path }) => path);
    resign(`cannot connect to ${osd}, which a standby can reach`, skipped);
  }

  #listSuspects(): string[] {
    const standbys = this.#options.listCandidates().slice(1);
    return this.#options
      .listDisconnected()
      .filter((osd) => standbys.some(({ reachable }) => reachable?.includes(osd)));
  }

  async #findReachable(osds: readonly string[]): Promise<string[]> {
    const { canConnect } = this.#options.environment;
    const results = await Promise.all(osds.map((osd) => canConnect(osd, CONNECT_TIMEOUT_MS)));
    return osds.filter((_, index) => results[index]);
  }

  async #publish(own: Candidate, field: "disconnected" | "reachable", osds: readonly string[]) {
    if (osds.join() !== (own[field] ?? []).join()) await this.#write(own, { [field]: osds });
  }

  /** The next poll repeats a failed attempt. */
  async #write(own: Candidate, osds: Pick<Candidate, "disconnected" | "reachable"> = {}) {
    const { zookeeper, environment, name, endpoint } = this.#options;
    const holdsAddress = this.#options.holdsAddress() || undefined;
    await zookeeper
      .setData(own.path, encode(nfsCandidate, { name, endpoint, holdsAddress, ...osds }))
      .catch((error: unknown) =>
        environment.log.debug("cannot update an election znode", { error }),
      );
  }
}
