/**
 * One path through an interval, and through the further intervals that its pg_temp requests start.
 *
 * A run proceeds in steps, within which the OSDs do not depend on each other's commits. A member's
 * failure ends the interval, so it needs no run of its own: each step reports every combination of
 * the OSDs' commits so far as a state from which the next interval can start.
 */

import { assertDefined } from "../../../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../../../cluster/base/bytes.ts";
import { epoch, type OsdId } from "../../../../../cluster/base/ids.ts";
import { EMPTY_MAP } from "../../../../../cluster/map/incremental.ts";
import { NEW_OSD } from "../../../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../../../cluster/map/osd-map.ts";
import { isSameList, type PgMapping } from "../../../../../cluster/map/pg-interval.ts";
import { updatePgTable } from "../../../../../cluster/map/pg-table.ts";
import type { OsdMessage } from "../../../../../osd/pg/message/peer-messages.ts";
import { respondWithoutPg } from "../../../../../osd/pg/peer-queries.ts";
import type { Primary } from "../../../../../osd/pg/primary.ts";
import { addPastInterval, toPastInterval } from "../../../../../osd/pg/state/past-intervals.ts";
import { MAPPING } from "../../entries.ts";
import {
  corrupt,
  createFromPeer,
  type Environment,
  FakeOsd,
  PG,
  type Response,
} from "./fake-osd.ts";
import {
  checkAgreement,
  checkBlocked,
  checkDurability,
  checkUnavailable,
  excusePartialCopy,
  listAwaited,
} from "./properties.ts";
import {
  type Bounds,
  type Copy,
  formatOsds,
  listOsds,
  type State,
  type WriteStatus,
} from "./state.ts";

/** Every loop of peering reads the map, so a run that exceeds this does not terminate. */
const MAX_MAP_READS = 1_000;
/** The flags leave the copying of objects to `Run.#recover`. */
const BASE_MAP: OsdMap = { ...EMPTY_MAP, flags: new Set(["norecover", "nobackfill"]) };
const RECORDED_LOSS = updatePgTable(EMPTY_MAP.lostPgs, [[PG, { pgNum: 1, epoch: epoch(1) }]]);

export type Outcome =
  | "active"
  | "peered"
  | "clean"
  | "down"
  | "incomplete"
  | "pg_temp"
  | "backfill"
  | "failure during a query"
  | "lost OSD returned"
  | "lost log accepted"
  | `${WriteStatus} write is ${WriteStatus}`;

interface Search {
  readonly bounds: Bounds;
  /** The number of the interval, from 1 to `bounds.intervals`. */
  readonly depth: number;
  readonly outcomes: Set<Outcome>;
  /** Undefined in the last interval, whose runs end with activation. */
  readonly onState: ((state: State, events: readonly string[]) => void) | undefined;
  choose<T>(options: readonly T[]): T;
}

export class Run implements Environment {
  state: State;
  readonly events: string[] = [];
  readonly #search: Search;
  readonly #running = new Set<OsdId>();
  readonly #up: OsdId[] = [];
  readonly #errors: unknown[] = [];
  #hasStrayFailed = false;
  #hasGivenUp = false;
  #mapReads = 0;

  // The remaining fields belong to the current interval.
  #acting: readonly OsdId[] = [];
  #mapping: PgMapping = MAPPING;
  #map = BASE_MAP;
  #upThru: "requested" | "granted" | undefined;
  #wantedPgTemp: readonly OsdId[] | undefined;
  #wakePrimary = (): void => {};
  readonly #osds = new Map<OsdId, FakeOsd>();
  /** Undelivered requests. Each resolves to a function that delivers its response. */
  readonly #requests: (() => Promise<() => void>)[] = [];
  readonly #commits: (readonly [OsdId, Copy])[] = [];

  constructor(search: Search, state: State) {
    this.#search = search;
    this.state = state;
  }

  /** Throws if a property or one of the product's assertions fails. */
  async execute(): Promise<void> {
    this.#choosePlacement();
    await this.#chooseCorruption();
    for (;;) {
      const primary = this.#startInterval();
      if (primary === undefined) return checkUnavailable(this.state, this.#running);
      await this.#peer(primary);
      if (primary.phase !== "peering") return await this.#serve(primary);
      if (!this.#grantPgTemp()) return;
    }
  }

  readMap(): OsdMap {
    if (++this.#mapReads > MAX_MAP_READS) throw new Error("peering does not terminate");
    return this.#map;
  }

  waitForMap(): Promise<void> {
    return new Promise((resolve) => {
      this.#wakePrimary = resolve;
    });
  }

  requestUpThru(): void {
    this.#upThru ??= "requested";
  }

  requestPgTemp(osds: readonly OsdId[]): void {
    this.#wantedPgTemp = osds;
  }

  fail(error: unknown): void {
    this.#errors.push(error);
  }

  save(osd: OsdId, copy: Copy): void {
    if (osd === this.#acting[0]) this.#update({ writes: excusePartialCopy(this.state, osd, copy) });
    this.#commits.push([osd, copy]);
  }

  async call(from: OsdId, to: OsdId, request: OsdMessage): Promise<Response> {
    // `#peer` decides when notifies arrive.
    if (request.type === "notify") return await new Promise(() => {});
    if (!this.#running.has(to) || this.#chooseFailure(to, request)) return undefined;
    // Queries change nothing, so their order does not matter.
    if (request.type.startsWith("query")) return await this.#deliver(from, to, request);
    return await new Promise((resolve) => {
      this.#requests.push(async () => {
        this.events.push(`  ${request.type} is sent to osd.${to}`);
        const response = await this.#deliver(from, to, request);
        return () => resolve(response);
      });
    });
  }

  async #deliver(from: OsdId, to: OsdId, request: OsdMessage): Promise<Response> {
    const created = request.type === "activate" ? createFromPeer(request.info) : undefined;
    const copy = this.state.copies[to] ?? created;
    if (copy === undefined)
      return { message: assertDefined(respondWithoutPg(request), "a response") };
    return await this.#osd(to, copy).pg.handleRequest(from, request, EMPTY_BYTES);
  }

  /** Starts the OSD's PG on first use. */
  #osd(id: OsdId, copy = this.state.copies[id]): FakeOsd {
    const osd =
      this.#osds.get(id) ?? new FakeOsd(this, id, assertDefined(copy, "a copy"), this.#mapping);
    this.#osds.set(id, osd);
    osd.pg.startInterval();
    return osd;
  }

  /** Any OSDs may be running, and any of those may form the up set, in any order. */
  #choosePlacement(): void {
    const { choose, bounds } = this.#search;
    for (const osd of listOsds(this.state)) if (choose([true, false])) this.#boot(osd);
    while (this.#up.length < Math.min(bounds.size, this.#running.size))
      this.#up.push(choose([...this.#running].filter((osd) => !this.#up.includes(osd))));
  }

  #boot(osd: OsdId): void {
    this.#running.add(osd);
    if (!this.state.lost.includes(osd)) return;
    this.#search.outcomes.add("lost OSD returned");
    this.#update({ lost: without(this.state.lost, [osd]) });
  }

  async #chooseCorruption(): Promise<void> {
    const { choose, bounds, depth } = this.#search;
    const { copies, hasHadCorruption, writers } = this.state;
    if (hasHadCorruption || depth > bounds.corruptionUntil) return;
    for (const osd of this.#running) {
      const copy = copies[osd];
      if (copy === undefined) continue;
      const record = choose([undefined, "info", "log"] as const);
      if (record === undefined) continue;
      this.events.push(`osd.${osd} restarts with a corrupt PG ${record}`);
      const now = epoch(this.state.epoch + 1);
      this.#update({
        epoch: now,
        copies: copies.with(osd, await corrupt(copy, record, now)),
        hasHadCorruption: true,
        writers: writers.map((acting) => without(acting, [osd])),
      });
      return;
    }
  }

  /** One stray per run may fail instead of responding, which does not end the interval. */
  #chooseFailure(osd: OsdId, request: OsdMessage): boolean {
    if (this.#hasStrayFailed || this.#isMember(osd)) return false;
    this.#hasStrayFailed = this.#search.choose([false, true]);
    if (!this.#hasStrayFailed) return false;
    this.#running.delete(osd);
    this.#publishMap();
    this.#note("failure during a query", `osd.${osd} fails before it responds to ${request.type}`);
    return true;
  }

  #isMember(osd: OsdId): boolean {
    return this.#up.includes(osd) || this.#acting.includes(osd);
  }

  #listRunningCopies(): OsdId[] {
    return [...this.#running].filter((osd) => this.state.copies[osd] !== undefined);
  }

  /** Returns undefined if no running OSD knows of the PG. */
  #startInterval(): Primary | undefined {
    const {
      choose,
      bounds: { size, minSize },
    } = this.#search;
    const temporary = this.state.pgTemp.filter((osd) => this.#running.has(osd));
    this.#acting = temporary.length > 0 ? temporary : this.#up;
    const toSet = (osds: readonly OsdId[]) => ({ osds, primary: osds[0] });
    this.#mapping = { ...MAPPING, size, minSize, up: toSet(this.#up), acting: toSet(this.#acting) };
    this.#wantedPgTemp = undefined;
    this.#osds.clear();
    this.#update({ epoch: epoch(this.state.epoch + 1) });
    this.#publishMap();
    const [running, up, acting] = [[...this.#running], this.#up, this.#acting].map(formatOsds);
    this.events.push(`e${this.state.epoch}: running ${running}, up ${up}, acting ${acting}`);
    const [id] = this.#acting;
    const sources = this.#listRunningCopies();
    if (id === undefined || sources.length === 0) return undefined;
    if (sources.includes(id)) return this.#osd(id).pg.primary;
    const source = choose(sources);
    this.events.push(`  a notify from osd.${source} creates the PG on osd.${id}`);
    const osd = this.#osd(id, createFromPeer((this.state.copies[source] as Copy).info));
    osd.save();
    osd.pg.primary?.handleNotify(source);
    return osd.pg.primary;
  }

  /** Records the interval in every copy, as `Pg.advanceMap` does now or after the next boot. */
  #endInterval(state: State): State {
    const ended = toPastInterval(this.#map, this.#mapping, state.epoch);
    if (ended === undefined) return state;
    const copies = state.copies.map((copy) => {
      if (copy === undefined) return undefined;
      const { info } = copy;
      const pastIntervals = addPastInterval(info.pastIntervals, info.history, ended, this.#map);
      return { ...copy, info: { ...info, pastIntervals } };
    });
    return { ...state, copies };
  }

  #publishMap(): void {
    const { state } = this;
    const osds = listOsds(state).map((osd) => {
      const lostAt = state.lostAt[osd] ?? epoch(0);
      // Peering uses `downAt` only to tell whether the OSD has run since it was marked lost.
      const downAt = state.lost.includes(osd) ? lostAt : epoch(lostAt + 1);
      const upThru = this.#upThru === "granted" && osd === this.#acting[0] ? state.epoch : epoch(0);
      return [osd, { ...NEW_OSD, up: this.#running.has(osd), lostAt, downAt, upThru }] as const;
    });
    const lostPgs = state.lost.length > 0 ? RECORDED_LOSS : EMPTY_MAP.lostPgs;
    this.#map = { ...BASE_MAP, epoch: state.epoch, osds: new Map(osds), lostPgs };
  }

  #grantPgTemp(): boolean {
    const wanted = this.#wantedPgTemp;
    if (wanted === undefined) return false;
    this.#report();
    this.#note("pg_temp", `pg_temp becomes ${formatOsds(wanted)}`);
    // Ending an interval persists the history that the primary has learned.
    this.#osd(this.#acting[0] as OsdId).save();
    this.#applyCommits();
    this.#update({ pgTemp: isSameList(wanted, this.#up) ? [] : wanted });
    this.#report();
    return true;
  }

  /** Returns once the primary has activated the PG, wants a pg_temp, or is blocked for good. */
  async #peer(primary: Primary): Promise<void> {
    // Notifies can overtake the first queries, which matters for strays outside the prior set.
    const strays = without(
      this.#listRunningCopies(),
      [this.#up, this.#acting, ...this.state.writers].flat(),
    );
    if (strays.length > 0 && this.#search.choose([false, true])) {
      this.events.push(`  the notifies of ${formatOsds(strays)} arrive early`);
      for (const osd of strays) primary.handleNotify(osd);
    }
    await this.#step();
    while (primary.phase === "peering" && this.#wantedPgTemp === undefined) {
      for (const osd of this.#listRunningCopies()) primary.handleNotify(osd);
      await this.#retry();
      if (primary.phase !== "peering" || this.#wantedPgTemp !== undefined) break;
      if (!(await this.#chooseRemedy(primary))) return;
    }
    await this.#deliverRequests();
    if (this.#upThru !== "requested") return;
    this.#report();
    this.#upThru = "granted";
    this.events.push("  the map records up_thru");
    if (this.#canWrite) this.#update({ writers: [...this.state.writers, this.#acting] });
    this.#publishMap();
    this.#report();
    await this.#retry();
  }

  /** Wakes the primary until it has seen the newest map. */
  async #retry(): Promise<void> {
    for (let seen: OsdMap | undefined; seen !== this.#map;) {
      seen = this.#map;
      this.#wakePrimary();
      await this.#step();
    }
  }

  /** An awaited OSD returns as a stray, or the operator gives one up. Returns false if neither can. */
  async #chooseRemedy(primary: Primary): Promise<boolean> {
    const { choose, bounds } = this.#search;
    const blocker = assertDefined(primary.blocker, "a reason for which peering waits");
    const awaited =
      blocker.type === "down" ? [...blocker.blockedBy] : listAwaited(this.state, this.#running);
    this.#note(blocker.type, `the PG is ${blocker.type} and waits for ${formatOsds(awaited)}`);
    checkBlocked(this.state, this.#running, awaited);
    this.#report();
    const down = without(awaited, [...this.#running]);
    const remedies: (() => unknown)[] = [];
    if (this.#hasGivenUp || this.state.lossCount < bounds.losses) {
      remedies.push(...down.map((osd) => () => this.#markLost(osd)));
      if (down.length === 0) remedies.push(() => this.#acceptLostLogs(primary));
    }
    for (const osd of this.#hasStrayFailed ? [] : without(down, this.state.pgTemp)) {
      remedies.push(() => {
        this.events.push(`  osd.${osd} returns`);
        this.#boot(osd);
      });
    }
    if (remedies.length === 0) return false;
    await choose(remedies)();
    this.#publishMap();
    this.#report();
    return true;
  }

  #markLost(osd: OsdId): void {
    const { lost, lostAt, epoch } = this.state;
    this.events.push(`  the operator marks osd.${osd} lost`);
    this.#giveUp([osd]);
    this.#update({ lost: [...lost, osd], lostAt: lostAt.with(osd, epoch) });
  }

  async #acceptLostLogs(primary: Primary): Promise<void> {
    const osds = primary.blockingLostLogs;
    this.#note("lost log accepted", `the operator accepts the lost logs of ${formatOsds(osds)}`);
    this.#giveUp(osds);
    primary.acceptLostLogs().catch((error) => this.fail(error));
    await this.#step();
    await this.#deliverRequests();
    // The primary needs one retry to learn of the acceptance, and another to act on it.
    await this.#retry();
  }

  #giveUp(osds: readonly OsdId[]): void {
    const { writes, lossCount } = this.state;
    this.#update({
      writes: writes.map((write) => ({ ...write, holders: without(write.holders, osds) })),
      lossCount: this.#hasGivenUp ? lossCount : lossCount + 1,
      isLossAccepted: true,
    });
    this.#hasGivenUp = true;
  }

  get #canWrite(): boolean {
    return this.#acting.length >= this.#search.bounds.minSize;
  }

  /** Checks the activated PG, and then runs writes and recovery in every order. */
  async #serve(primary: Primary): Promise<void> {
    const { choose, bounds, outcomes, onState } = this.#search;
    const phase = this.#canWrite ? "active" : "peered";
    if (primary.phase !== phase) throw new Error(`the PG is ${primary.phase} instead of ${phase}`);
    this.#note(phase, `the PG is ${phase}`);
    checkAgreement(this.state, this.#acting);
    if (this.#canWrite) {
      const writes = checkDurability(this.state, this.#acting);
      for (const [index, { status }] of this.state.writes.entries())
        outcomes.add(`${status} write is ${writes[index]?.status ?? status}`);
      this.#update({ writes, isLossAccepted: false });
    }
    if (onState === undefined) return;
    const members = [this.#acting[0] as OsdId, ...primary.peers.map(({ osd }) => osd)].map((osd) =>
      this.#osd(osd),
    );
    for (;;) {
      await this.#shareHistory(primary);
      const actions: (() => unknown)[] = [];
      if (this.#canWrite && this.state.writes.length <= bounds.writes)
        actions.push(() => this.#write(members));
      if (this.#canRecover(members)) actions.push(() => this.#recover(primary, members));
      if (this.#grantPgTemp() || actions.length === 0) return;
      await choose(actions)();
    }
  }

  async #shareHistory(primary: Primary): Promise<void> {
    if (primary.isClean) {
      this.#search.outcomes.add("clean");
      const writes = this.state.writes.map((write) =>
        write.status === "present" ? { ...write, holders: this.#acting } : write,
      );
      this.#update({ writes });
    }
    await this.#deliverRequests();
    if (this.#canWrite) this.#update({ writers: [this.#acting] });
    this.#report();
    const strays = this.#listRunningCopies().filter((osd) => !this.#isMember(osd));
    for (const osd of primary.isClean ? strays : []) {
      this.events.push(`  osd.${osd} removes its stray copy`);
      this.#update({ copies: this.state.copies.with(osd, undefined) });
      this.#report();
    }
  }

  #write(members: readonly FakeOsd[]): void {
    const { writes } = this.state;
    const object = `w${writes.length}`;
    this.events.push(`  a client writes ${object}`);
    this.#update({ writes: [...writes, { object, status: "in flight", holders: [] }] });
    for (const member of members) member.write(object);
    this.#applyCommits();
    this.events.push(`  ${object} is acknowledged`);
    this.#update({ writes: [...writes, { object, status: "present", holders: this.#acting }] });
    const shouldTrim = this.#search.choose([false, true]);
    if (!shouldTrim) return;
    this.events.push(`  the logs are trimmed past ${object}`);
    for (const member of members) member.trimLog();
    this.#applyCommits({ isAtomic: true });
  }

  #canRecover(members: readonly FakeOsd[]): boolean {
    const missing = members.flatMap(({ pg }) => [...pg.local.missing]);
    const found = [...this.#running].flatMap((osd) => this.state.copies[osd]?.objects ?? []);
    if (missing.some(({ object }) => !found.includes(object))) return false;
    return missing.length > 0 || members.some(({ pg }) => pg.local.info.lastBackfill !== undefined);
  }

  async #recover(primary: Primary, members: readonly FakeOsd[]): Promise<void> {
    this.events.push("  recovery and backfill finish");
    for (const member of members) member.recover(members[0] as FakeOsd);
    this.#applyCommits({ isAtomic: true });
    this.#report();
    for (const peer of primary.peers) {
      if (!peer.isComplete) this.#search.outcomes.add("backfill");
      peer.lastBackfill = undefined;
      for (const { object } of [...peer.missing]) peer.missing.delete(object);
    }
    await this.#retry();
  }

  /** The peers handle their requests in one step, and the primary their responses in the next. */
  async #deliverRequests(): Promise<void> {
    while (this.#requests.length > 0) {
      this.#report();
      const responses = await Promise.all(this.#requests.splice(0).map((deliver) => deliver()));
      this.#applyCommits();
      for (const respond of responses) respond();
      await this.#step();
    }
  }

  /** Lets the OSDs run until all of them wait. */
  async #step(): Promise<void> {
    // A tick that is scheduled from a microtask runs once no microtasks are left.
    await new Promise((resolve) => process.nextTick(resolve));
    if (this.#errors.length > 0) throw this.#errors[0];
    this.#applyCommits();
  }

  /**
   * Reports the states in which only some commits are durable. The caller reports the final state,
   * once it has recorded what clients know in it.
   */
  #applyCommits({ isAtomic = false } = {}): void {
    const commits = this.#commits.splice(0);
    const before = this.state.copies;
    for (const [osd, copy] of commits) this.#update({ copies: this.state.copies.with(osd, copy) });
    if (isAtomic || this.#search.onState === undefined) return;
    let combinations = [before];
    for (const [osd, copy] of commits) {
      const unchanged = combinations.filter((copies) => copies[osd] === before[osd]);
      combinations = [...combinations, ...unchanged.map((copies) => copies.with(osd, copy))];
    }
    for (const copies of combinations.slice(1)) {
      const behind = listOsds(this.state).filter((osd) => copies[osd] !== this.state.copies[osd]);
      if (behind.length === 0) continue;
      const event = `  the interval ends before the last commit on ${formatOsds(behind)}`;
      this.#report({ ...this.state, copies }, [...this.events, event]);
    }
  }

  /** Reports that the interval can end in `state`. */
  #report(state = this.state, events = this.events): void {
    this.#search.onState?.(this.#endInterval(state), events);
  }

  #update(changes: Partial<State>): void {
    this.state = { ...this.state, ...changes };
  }

  #note(outcome: Outcome, event: string): void {
    this.#search.outcomes.add(outcome);
    this.events.push(`  ${event}`);
  }
}

function without(osds: readonly OsdId[], removed: readonly OsdId[]): OsdId[] {
  return osds.filter((osd) => !removed.includes(osd));
}
