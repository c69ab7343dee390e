/** A monitor ensemble with no random faults, for directed tests that inject their own. */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { createPrng, type Prng, randomU32 } from "../../../cluster/base/prng.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import type { SessionStatus } from "../../../cluster/zookeeper/client/session-state.ts";
import { monitorName } from "../../../monitor/daemon/monitor.ts";
import { type MonitorMessage, monitorRegistry } from "../../../monitor/message/registry.ts";
import { NO_NETWORK_FAULTS } from "../engine/channel.ts";
import { NO_DISK_FAULTS, SimDisk } from "../engine/disk.ts";
import { SimNetwork } from "../engine/network.ts";
import { SimProcess } from "../engine/process.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { NO_STREAM_FAULTS, SimStreamNetwork } from "../engine/stream-network.ts";
import { Trace } from "../engine/trace.ts";
import { AppliedLog } from "./applied-log.ts";
import { ExpiryChecker } from "./expiry-checker.ts";
import { bootMember, clientAddressOf, type Member } from "./member.ts";

const FORM_MS = 10_000;
const NO_TRACE = new Trace({});

/** Crashes a member at one of its durable batches. It restarts after RESTART_MS. */
export interface CrashPoint {
  readonly node: number;
  /** Which of the member's durable batches to crash at, counting from 1. */
  readonly batch: number;
  readonly when: "in flight" | "durable";
}

const RESTART_MS = 150;

export interface FixtureOptions {
  readonly minSessionTimeoutMs?: number;
  readonly maxSessionTimeoutMs?: number;
  /** A small value forces snapshot transfers. */
  readonly logSlotsKept?: number;
  readonly crash?: CrashPoint;
  readonly isReconfigEnabled?: boolean;
  readonly observers?: readonly number[];
  /** Further monitors, which run and wait to be added. */
  readonly spares?: readonly number[];
}

export interface ObservedClient {
  readonly client: ZooKeeperClient;
  /** Every status that the client has reported, in order. */
  readonly statuses: SessionStatus[];
}

export class MonitorFixture {
  readonly scheduler = new Scheduler();
  readonly network: SimNetwork<MonitorMessage>;
  readonly streams: SimStreamNetwork;
  readonly clock: Clock;
  readonly nodes: readonly number[];
  /** The errors that members exited with. */
  readonly exits: string[] = [];
  readonly violations: string[] = [];
  crashCount = 0;
  readonly #prng: Prng;
  readonly #members = new Map<number, Member>();
  readonly #durableBatches = new Map<number, number>();
  readonly #stalledBatches = new Map<number, (() => void)[]>();
  readonly #processes = new Map<number, SimProcess<MonitorMessage>>();
  readonly #appliedLog = new AppliedLog((reason) => this.violations.push(reason));
  readonly #expiry = new ExpiryChecker(
    () => this.#members.values(),
    (reason) => this.violations.push(reason),
  );

  private constructor(size: number, options: FixtureOptions) {
    const { scheduler } = this;
    this.#prng = createPrng(size);
    const faults = { trace: NO_TRACE, prng: this.#prng, scheduler };
    this.network = new SimNetwork({
      ...faults,
      registry: monitorRegistry,
      faults: NO_NETWORK_FAULTS,
    });
    this.streams = new SimStreamNetwork({ ...faults, faults: NO_STREAM_FAULTS });
    this.clock = {
      nowMs: () => scheduler.nowMs,
      wallMs: () => scheduler.nowMs,
      after: (delayMs, callback) => scheduler.after(delayMs, callback),
      soon: (callback) => void scheduler.after(0, callback),
    };
    this.nodes = Array.from({ length: size }, (_, index) => index + 1);
    this.#appliedLog.onApplied((...applied) => this.#expiry.applied(...applied));
    const { observers = [], spares = [] } = options;
    for (const node of [...this.nodes, ...observers, ...spares]) this.#addMember(node, options);
  }

  /** Starts an ensemble and waits until all members serve clients. */
  static async start(size: number, options: FixtureOptions = {}): Promise<MonitorFixture> {
    const fixture = new MonitorFixture(size, options);
    for (const process of fixture.#processes.values()) process.start();
    await fixture.until(() => fixture.allServing(), FORM_MS);
    return fixture;
  }

  allServing(): boolean {
    return this.nodes.every((node) => this.#members.get(node)?.state.isServing === true);
  }

  /** Returns the number of durable batches that a member has submitted. */
  durableBatches(node: number): number {
    return this.#durableBatches.get(node) ?? 0;
  }

  /** Returns undefined while the member is starting. */
  findMember(node: number): Member | undefined {
    return this.#members.get(node);
  }

  member(node: number): Member {
    return assertDefined(this.#members.get(node), `member ${node}`);
  }

  process(node: number): SimProcess<MonitorMessage> {
    return assertDefined(this.#processes.get(node), `the process of member ${node}`);
  }

  isLeader(node: number): boolean {
    const { state } = this.member(node);
    return state.leaderEpoch !== 0 && state.isServing;
  }

  /** Returns all members, with the leader first. */
  membersLeaderFirst(): readonly number[] {
    const leader = assertDefined(
      this.nodes.find((node) => this.isLeader(node)),
      "a leader",
    );
    return [leader, ...this.nodes.filter((node) => node !== leader)];
  }

  /** Connects a client to one of the given members. */
  async client(
    name: string,
    nodes: readonly number[],
    sessionTimeoutMs = 3_000,
  ): Promise<ObservedClient> {
    const statuses: SessionStatus[] = [];
    const client = new ZooKeeperClient({
      servers: nodes.map(clientAddressOf).join(","),
      network: this.streams.host(peerName(name)),
      clock: this.clock,
      seed: randomU32(this.#prng),
      sessionTimeoutMs,
      onStatus: ({ status }) => statuses.push(status),
    });
    await this.waitFor(client.connected());
    return { client, statuses };
  }

  /** Returns the member that the client is connected to. */
  findServingMember({ sessionId }: ZooKeeperClient, nodes: readonly number[]): number {
    const found = nodes.find((node) =>
      this.member(node).state.server.clientsBySession.has(Number(sessionId)),
    );
    return assertDefined(found, "a member that has the session");
  }

  /** Blocks the member's durable batches until `releaseDisk`. */
  stallDisk(node: number): void {
    this.#stalledBatches.set(node, []);
  }

  releaseDisk(node: number): void {
    for (const resume of this.#stalledBatches.get(node) ?? []) resume();
    this.#stalledBatches.delete(node);
  }

  /** Starts or stops dropping all messages in one direction. */
  dropMessages(from: number, to: number, isLost = true): void {
    const faults = { ...NO_NETWORK_FAULTS, lossChance: isLost ? 1 : 0 };
    this.network.setFaults(faults, { from: monitorName(from), to: monitorName(to) });
  }

  names(nodes: readonly number[]): PeerName[] {
    return nodes.map(monitorName);
  }

  async run(durationMs: number): Promise<void> {
    await this.scheduler.run(() => false, this.scheduler.nowMs + durationMs);
  }

  async until(isDone: () => boolean, limitMs = 20_000): Promise<void> {
    const outcome = await this.scheduler.run(isDone, this.scheduler.nowMs + limitMs);
    assert(outcome === "done", `condition not reached within ${limitMs} ms`);
  }

  async waitFor<T>(promise: Promise<T>, limitMs?: number): Promise<T> {
    let isSettled = false;
    const settle = (): void => {
      isSettled = true;
    };
    promise.then(settle, settle);
    await this.until(() => isSettled, limitMs);
    return promise;
  }

  #addMember(self: number, { crash, spares, ...rest }: FixtureOptions): void {
    const name = monitorName(self);
    const { scheduler, network, streams, nodes } = this;
    const members = spares?.includes(self) ? [...nodes, self] : nodes;
    const common = { scheduler, prng: this.#prng, trace: NO_TRACE, name };
    const process: SimProcess<MonitorMessage> = new SimProcess<MonitorMessage>({
      ...common,
      network,
      streams,
      disk: new SimDisk({ ...common, faults: NO_DISK_FAULTS }),
      skew: { startMs: 1_000 * self, driftPpm: 0, wallOffsetMs: 0 },
      onError: (error) => {
        throw error;
      },
      boot: async (env) => {
        const exit = (reason: unknown): void => {
          this.exits.push(`${name}: ${reason instanceof Error ? reason.message : String(reason)}`);
          env.exit(reason);
        };
        this.#members.delete(self);
        const store = this.#instrumentStore(
          self,
          env.store,
          crash?.node === self ? crash : undefined,
        );
        const memberEnv = { ...env, streams: env.streams, exit, store };
        const options = { ...rest, self, members, appliedLog: this.#appliedLog };
        const member = await bootMember(memberEnv, options);
        this.#expiry.instrument(member);
        this.#members.set(self, member);
      },
    });
    this.#processes.set(self, process);
  }

  #instrumentStore(node: number, store: KvStore, crash: CrashPoint | undefined): KvStore {
    const crashNow = (): void => {
      this.crashCount += 1;
      this.#members.delete(node);
      this.process(node).crash("reset");
      this.scheduler.after(RESTART_MS, () => this.process(node).start());
    };
    return {
      get: (key) => store.get(key),
      getMany: (keys) => store.getMany(keys),
      iterate: (range) => store.iterate(range),
      getRange: (range) => store.getRange(range),
      close: () => store.close(),
      batch: async (writes, options) => {
        if (!options.durable) return store.batch(writes, options);
        const stalledBatches = this.#stalledBatches.get(node);
        if (stalledBatches !== undefined)
          await new Promise<void>((resolve) => stalledBatches.push(resolve));
        const count = this.durableBatches(node) + 1;
        this.#durableBatches.set(node, count);
        const isCrashPoint = count === crash?.batch;
        const written = store.batch(writes, options);
        if (isCrashPoint && crash?.when === "in flight") this.scheduler.after(0, crashNow);
        await written;
        if (isCrashPoint && crash?.when === "durable") crashNow();
      },
    };
  }
}
