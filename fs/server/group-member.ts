/**
 * Decides whether this server is the active one of its group, which listens and owns the group's
 * file systems. The election only provides availability; tenures provide safety (invariant F2).
 *
 * - The leader listens before it takes the file systems over. Calls wait meanwhile, which is faster
 *   than a client's backoff after a refused connection.
 * - The active server stays active until it knows of a successor, so it outlasts a loss of quorum.
 * - Only one process can hold a port. A server that holds the leader's own port therefore deletes
 *   the leader's znode, instead of waiting for that session to expire.
 * - The leadership follows the floating address (invariant F9). A leader without the address hands
 *   over to the holder, which deletes the znodes before its own if that takes too long.
 */
import { isClusterError } from "../../cluster/base/error.ts";
import { Poller } from "../../cluster/base/poller.ts";
import { Latch, Waiters } from "../../cluster/base/waiters.ts";
import { NFS_GROUPS_PATH, PATHS } from "../../cluster/coordination/paths.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { LeaderElection } from "../../cluster/zookeeper/recipe/leader-election.ts";
import { sortBySequence } from "../../cluster/zookeeper/recipe/protected-node.ts";
import { MemberList } from "../../cluster/zookeeper/recipe/service-registry.ts";
import { CatalogExports } from "./export-table.ts";
import { type Candidate, LinkCheck, nfsCandidate } from "./link-check.ts";
import type { ServerContext } from "./tenure.ts";

const POLL_MS = 1_000;
/** A leader that cannot listen for this long yields to a server with another address. */
const RESIGN_MS = 2_000;
/** A leader also yields if it cannot read the catalog for this many polls. */
const MAX_UNHEALTHY_POLLS = 20;
/** The holder of the address gives the leader this long to release, which avoids fencing. */
const HANDOVER_MS = 2_000;

export interface OpenPort {
  /** Stops listening and closes all connections. */
  close(): Promise<void>;
}

export interface GroupMemberOptions extends Omit<ServerContext, "confirmLeadership"> {
  readonly zookeeper: ZooKeeperClient;
  /** Identifies the port. Two servers may have the same value only if they cannot both listen. */
  readonly endpoint: string;
  /** Starts serving `exports`. Rejects with CANNOT_LISTEN if the port is unavailable. */
  readonly listen: (exports: CatalogExports) => Promise<OpenPort>;
  readonly onActiveChange?: ((isActive: boolean) => void) | undefined;
  /** Called with the IDs of the file systems that have failed, whenever that list changes. */
  readonly onFailedChange?: ((ids: readonly string[]) => void) | undefined;
  readonly fail: (error: unknown) => void;
}

export class GroupMember {
  readonly #options: GroupMemberOptions;
  readonly #path: string;
  readonly #election: LeaderElection;
  readonly #candidates: MemberList;
  readonly #controllers: MemberList;
  readonly #poller: Poller;
  readonly #linkCheck: LinkCheck;
  readonly #roleChanged = new Waiters();
  readonly #decided = new Latch();
  #term: { readonly exports: CatalogExports; readonly port: OpenPort } | undefined;
  #listenFailure: { readonly error: Error; readonly sinceMs: number } | undefined;
  #reconciling: Promise<void> | undefined;
  #unhealthyPollCount = 0;
  #failedIds: readonly string[] = [];
  #isActive = false;
  /** Set while this host holds the floating address. `hasLed` refers to that period. */
  #holding: { readonly sinceMs: number; hasLed: boolean } | undefined;

  /** Joins the election immediately. */
  constructor(options: GroupMemberOptions) {
    const { zookeeper: client, environment, name, group, endpoint, fail } = options;
    const path = childPath(NFS_GROUPS_PATH, group);
    this.#options = options;
    this.#path = path;
    this.#poller = new Poller(environment.clock, {
      intervalMs: POLL_MS,
      poll: () => {
        this.#reconciling = this.#reconcile();
        return this.#reconciling;
      },
      onFailure: fail,
    });
    this.#linkCheck = new LinkCheck({
      ...options,
      listCandidates: () => this.#listCandidates(),
      holdsAddress: () => this.#holding !== undefined,
      listDisconnected: () => this.#listDisconnectedOsds(),
      resign: (problem, skipped) => this.#resign(problem, skipped),
    });
    const onChange = (): void => {
      this.#poller.wake();
      this.#linkCheck.poller.wake();
    };
    const watchOptions = { client, onChange, onFailure: fail };
    this.#candidates = new MemberList({ ...watchOptions, path });
    this.#controllers = new MemberList({ ...watchOptions, path: PATHS.controller });
    this.#election = new LeaderElection({
      client,
      path,
      id: name,
      address: encode(nfsCandidate, { name, endpoint }),
      onRole: (_, error) => {
        if (error !== undefined) fail(error);
        this.#roleChanged.wakeAll();
        this.#poller.wake();
      },
    });
  }

  /** Undefined on a standby. */
  get exports(): CatalogExports | undefined {
    return this.#term?.exports;
  }

  get isActive(): boolean {
    return this.#isActive;
  }

  /**
   * Whether clients should be directed here. A leader stays ready while an OSD fails over. Without
   * the coordinator, the server is ready only while it can read the catalog, which names any successor.
   */
  get isReady(): boolean {
    return (
      this.#isActive && (this.#election.role === "leading" || this.exports?.isCurrent === true)
    );
  }

  setHoldsAddress(holdsAddress: boolean): void {
    if (holdsAddress === (this.#holding !== undefined)) return;
    const sinceMs = this.#options.environment.clock.nowMs();
    this.#holding = holdsAddress ? { sinceMs, hasLed: false } : undefined;
    this.#poller.wake();
    this.#linkCheck.poller.wake();
  }

  /** Resolves once the server is active or a standby. Rejects if it is alone and cannot listen. */
  async started(): Promise<void> {
    await this.#decided.released;
    const isAlone = this.#candidates.members.size === 1;
    if (this.#listenFailure !== undefined && isAlone) throw this.#listenFailure.error;
  }

  /** Hands over. The port closes after the release, so a standby has no reason to fence. */
  async stop(): Promise<void> {
    this.#poller.stop();
    this.#linkCheck.poller.stop();
    await this.#reconciling;
    await this.#term?.exports.release();
    await this.#endTerm();
    await Promise.all([this.#election.stop(), this.#candidates.stop(), this.#controllers.stop()]);
  }

  async #reconcile(): Promise<void> {
    const { zookeeper, name, endpoint } = this.#options;
    const candidates = this.#listCandidates();
    const [leader] = candidates;
    const isLeading = this.#election.role === "leading";
    const hasRival = !isLeading && leader !== undefined && leader.name !== name;
    const holder = candidates.find((each) => each.holdsAddress && each.endpoint !== endpoint);
    if (isLeading && holder && !this.#holding) await this.#handOver(candidates, holder);
    else if (isLeading) await this.#lead();
    else if (hasRival && this.#mayDepose(leader)) await this.#depose(candidates);
    else if (zookeeper.status !== "connected") {
      if (this.exports?.isTakenOver) await this.#endTerm();
    } else if (hasRival) {
      if (leader.endpoint !== endpoint) await this.#endTerm();
      else if ((await this.#beginTerm()) === undefined) void this.#deleteCandidate(leader.path);
    }
    if (!isLeading) {
      this.#listenFailure = undefined;
      this.#unhealthyPollCount = 0;
    }
    this.#reportFailed();
    this.#setActive(this.#term !== undefined && this.#election.role !== "waiting");
    const hasJoined = candidates.some((each) => each.name === name);
    if (hasJoined && (isLeading || (hasRival && this.#term === undefined))) this.#decided.release();
  }

  /** A leader that claims the address may be dead, or a second holder, so it is deposed only once. */
  #mayDepose(leader: Candidate): boolean {
    return this.#holding !== undefined && !(this.#holding.hasLed && leader.holdsAddress);
  }

  async #depose(candidates: readonly Candidate[]): Promise<void> {
    const { zookeeper, environment, name } = this.#options;
    if ((await this.#beginTerm()) !== undefined || zookeeper.status !== "connected") return;
    const nowMs = environment.clock.nowMs();
    const own = candidates.find((each) => each.name === name);
    // The claim must be visible first, or a second holder would depose this server in turn.
    if (own?.holdsAddress && nowMs - (this.#holding?.sinceMs ?? nowMs) >= HANDOVER_MS)
      await this.#promote(candidates, own);
  }

  async #handOver(candidates: readonly Candidate[], holder: Candidate): Promise<void> {
    await this.#term?.exports.release();
    await this.#endTerm();
    await this.#promote(candidates, holder);
  }

  /** The leader's znode is deleted last, so that no other standby leads in between. */
  async #promote(candidates: readonly Candidate[], successor: Candidate): Promise<void> {
    const ahead = candidates.slice(0, candidates.indexOf(successor)).reverse();
    await Promise.all(ahead.map(({ path }) => this.#deleteCandidate(path)));
  }

  async #lead(): Promise<void> {
    const { environment } = this.#options;
    if (this.#holding !== undefined) this.#holding.hasLed = true;
    const error = await this.#beginTerm();
    const nowMs = environment.clock.nowMs();
    if (error !== undefined && this.#listenFailure === undefined)
      environment.log.warn(`elected, but ${error.message}`);
    this.#listenFailure = error && (this.#listenFailure ?? { error, sinceMs: nowMs });
    const cannotListen = nowMs - (this.#listenFailure?.sinceMs ?? nowMs) >= RESIGN_MS;
    const lacksCatalog = this.#canBeFenced && !this.exports?.isCurrent;
    const problem = error?.message ?? (lacksCatalog ? "cannot read the catalog" : undefined);
    this.#unhealthyPollCount = problem === undefined ? 0 : this.#unhealthyPollCount + 1;
    if (problem !== undefined && (cannotListen || this.#unhealthyPollCount >= MAX_UNHEALTHY_POLLS))
      this.#resign(problem);
  }

  /** Without a controller, a successor could not fence this server, and would serve nothing. */
  get #canBeFenced(): boolean {
    return this.#controllers.members.size > 0;
  }

  /** Returns the OSDs that could justify a handover. */
  #listDisconnectedOsds(): string[] {
    if (this.exports === undefined || !this.#canBeFenced) return [];
    const ofTenure = this.exports.listDisconnectedOsds();
    return [...new Set([...this.#options.environment.listDisconnectedOsds(), ...ofTenure])];
  }

  /** Does nothing unless the group has a server with another address. */
  #resign(problem: string, skipped: readonly string[] = []): void {
    const { environment, endpoint } = this.#options;
    const { ownPath } = this.#election;
    this.#unhealthyPollCount = 0;
    // Clients reach only the holder. Its agent gives the address up if the host is cut off.
    if (this.#holding !== undefined) return;
    if (ownPath === undefined || this.#listCandidates().every((each) => each.endpoint === endpoint))
      return;
    environment.log.warn(`handing over to a standby: ${problem}`);
    for (const path of [...skipped, ownPath]) void this.#deleteCandidate(path);
  }

  #reportFailed(): void {
    const ids = this.exports?.listFailedIds() ?? [];
    if (ids.join() === this.#failedIds.join()) return;
    this.#failedIds = ids;
    this.#options.onFailedChange?.(ids);
  }

  /** Starts listening if necessary. Returns the error if the port is unavailable. */
  async #beginTerm(): Promise<Error | undefined> {
    if (this.#term !== undefined) return undefined;
    const confirmLeadership = (signal: AbortSignal) => this.#confirmLeadership(signal);
    const exports = new CatalogExports({ ...this.#options, confirmLeadership });
    try {
      this.#term = { exports, port: await this.#options.listen(exports) };
    } catch (error) {
      if (isClusterError(error, "CANNOT_LISTEN")) return error;
      throw error;
    }
    exports.start(this.#options.fail);
    return undefined;
  }

  async #endTerm(): Promise<void> {
    const term = this.#term;
    this.#term = undefined;
    this.#setActive(false);
    term?.exports.close();
    await term?.port.close();
  }

  #setActive(isActive: boolean): void {
    if (isActive === this.#isActive) return;
    const { environment, group, onActiveChange } = this.#options;
    this.#isActive = isActive;
    environment.log.info(`${isActive ? "now" : "no longer"} the active server of group ${group}`);
    onActiveChange?.(isActive);
  }

  /** The role alone is stale after a pause, so this checks the znode in a transaction. */
  async #confirmLeadership(signal: AbortSignal): Promise<void> {
    const { zookeeper, environment } = this.#options;
    while (!signal.aborted) {
      const check = this.#election.check();
      if (check !== undefined && (await zookeeper.multi([check]).catch(() => false))) return;
      await this.#roleChanged.waitWithTimeout(environment.clock, POLL_MS);
    }
  }

  /** Returns the last known candidates, the leader first. */
  #listCandidates(): Candidate[] {
    const { members } = this.#candidates;
    return sortBySequence([...members.keys()]).map((node) => ({
      path: childPath(this.#path, node),
      ...tryDecode(nfsCandidate, members.get(node) ?? new Uint8Array()),
    }));
  }

  /** A live candidate rejoins at the end of the queue. The next poll repeats a failed attempt. */
  async #deleteCandidate(path: string): Promise<void> {
    const { zookeeper, environment } = this.#options;
    await zookeeper
      .delete(path)
      .catch((error: unknown) =>
        environment.log.debug("cannot delete an election znode", { path, error }),
      );
  }
}
