/**
 * The `controllers` scenario: monitors, two controllers, operators, and stub OSDs that boot, crash,
 * lose their sessions and send false failure reports. map-checker.ts and command-checker.ts check
 * safety. After healing, every OSD must be up and have the latest map.
 */

import { isClusterError } from "../../../cluster/base/error.ts";
import { type Epoch, epoch, type OsdId, osdId, peerName } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import {
  type Prng,
  randomBetween,
  randomChance,
  randomPick,
  randomU32,
} from "../../../cluster/base/prng.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { readHistory } from "../../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import { NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Command } from "../../../cluster/message/command.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { ControllerSettings } from "../../../controller/core/controller-state.ts";
import type { Controller } from "../../../controller/daemon/controller.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import type { OsdMembership } from "../../../osd/daemon/membership.ts";
import { type SimEnv, type SimNode, sleep, sleepRandom } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { PROCESS_AND_STREAM_FAULTS } from "../engine/swarm.ts";
import { AppliedLog } from "../monitor/applied-log.ts";
import { clientAddressOf } from "../monitor/member.ts";
import { CommandChecker } from "./command-checker.ts";
import {
  connectZooKeeper,
  createControllerMessenger,
  osdName,
  poolCreateCommand,
  runController,
  SESSION_TIMEOUT_MS,
  startMonitors,
  withRetry,
} from "./daemons.ts";
import { MapChecker } from "./map-checker.ts";
import { runStub } from "./osd-stub.ts";

const MAX_SEGMENT_BYTES = 64 << 10;
const MONITORS = [1, 2, 3];
export const CONTROLLERS = [1, 2].map((number) => peerName(`controller.${number}`));
const RETRY_MS = 300;
const STOP_INTERVAL_MS = 4_000;

const SETTINGS: ControllerSettings = {
  ...loadConfig(controllerConfig, {}).values,
  absenceInterval: 10_000,
  downOutInterval: 5_000,
  // Disable flap damping, which would delay convergence after healing.
  markdownCountMax: 1_000,
  readmissionDelayMax: 1_000,
  balancerInterval: 5_000,
  epochsKept: 1_000_000,
};

export function controllers(): Scenario {
  return {
    name: "controllers",
    description: "controllers, stub OSDs and the cluster map",
    // The `monitors` scenario covers disk faults.
    tolerates: PROCESS_AND_STREAM_FAULTS,
    faultPhaseMs: { min: 10_000, max: 40_000 },
    build: (simulation) => new Cluster(simulation, chooseSize(simulation)),
  };
}

export interface ClusterSize {
  /** Whether some OSDs send false failure reports. */
  readonly hasFalseReports: boolean;
  readonly osdCount: number;
  readonly hostCount: number;
  readonly operatorCount: number;
  readonly thinkMsMean: number;
}

function chooseSize(simulation: Simulation): ClusterSize {
  const isLarge = simulation.choose("large", 1, 12) === 1;
  return {
    hasFalseReports: true,
    osdCount: isLarge ? simulation.choose("OSDs", 30, 50) : simulation.choose("OSDs", 3, 9),
    hostCount: simulation.choose("hosts", 2, 6),
    operatorCount: simulation.choose("operators", 1, 2),
    thinkMsMean: simulation.choose("think ms", 100, 3_000),
  };
}

export class Cluster implements Workload {
  readonly #simulation: Simulation;
  readonly #size: ClusterSize;
  readonly #osds: readonly OsdId[];
  readonly #mapChecker: MapChecker;
  readonly #commandChecker = new CommandChecker(SETTINGS);
  readonly #appliedLog: AppliedLog;
  readonly #controllers = new Map<string, Controller>();
  readonly #controllerProcesses = new Map<string, SimNode>();
  readonly monitorProcesses: readonly SimNode[];
  readonly streams: SimStreamNetwork;
  readonly #members = new Map<OsdId, OsdMembership>();
  readonly #finishedOperators = new Set<string>();
  readonly #coordinator = MONITORS.map(clientAddressOf).join(",");
  #records: readonly EpochRecord[] | undefined;

  constructor(simulation: Simulation, size: ClusterSize) {
    this.#simulation = simulation;
    this.#size = size;
    this.#osds = Array.from({ length: size.osdCount }, (_, id) => osdId(id));
    const { reportViolation } = simulation;
    this.#appliedLog = new AppliedLog(reportViolation, { hasTokens: false });
    this.#mapChecker = new MapChecker({
      reportViolation,
      nowMs: () => simulation.scheduler.nowMs,
      hostOf: (osd) => this.#hostOf(osd),
      registrationTimeoutMs: SETTINGS.absenceInterval,
    });
    this.#appliedLog.onApplied((_, outcome) => this.#mapChecker.applied(outcome));
    const streams = simulation.streamNetwork({ maxSegmentBytes: MAX_SEGMENT_BYTES });
    this.streams = streams;
    this.monitorProcesses = startMonitors(simulation, streams, MONITORS, this.#appliedLog);
    for (const name of CONTROLLERS) {
      const boot = (env: SimEnv<never>) => this.#runController(env);
      this.#controllerProcesses.set(name, simulation.process<never>({ name, streams, boot }));
    }
    if (simulation.hasFault("pause")) this.#stopLeaderLater();
    this.#startOsds(streams);
    this.#startOperators(streams);
    simulation.process<never>({
      name: peerName("client.reader"),
      streams,
      boot: (env) => this.#readHistory(env),
    });
  }

  isConverged(): boolean {
    if (this.#finishedOperators.size < this.#size.operatorCount || this.#records === undefined)
      return false;
    const leaders = [...this.#controllers.values()].filter(({ isLeading }) => isLeading);
    const [leader] = leaders;
    const term = leader?.state.leader;
    if (leaders.length !== 1 || term === undefined) return false;
    if (term.pipeline.pending !== undefined || term.pipeline.inFlight !== undefined) return false;
    const { epoch: newestEpoch, digest, creating } = term.pipeline.published;
    for (const { size } of creating.values()) if (size > 0) return false;
    if (this.#records.at(-1)?.epoch !== newestEpoch) return false;
    return this.#osds.every((osd) => {
      const member = this.#members.get(osd);
      return (
        member?.isUp === true && member.map?.epoch === newestEpoch && member.map.digest === digest
      );
    });
  }

  check(): void {
    const records = this.#records ?? [];
    const maps = this.#mapChecker.checkHistory(records);
    for (const problem of this.#commandChecker.violations(records, maps))
      this.#simulation.reportViolation(problem);
    this.#checkFinalMap(maps.at(-1));
    const { electionCount, bootCount, detectedDownCount, requestedDownCount } = this.#mapChecker;
    const { count, duplicateCount, undoneCount } = this.#commandChecker;
    this.#simulation.recordSummary([
      `${records.length} epochs, ${electionCount} elections, ${bootCount} boots`,
      `${detectedDownCount} failures detected, ${requestedDownCount} requested downs`,
      `${this.#mapChecker.evidence.lostRegistrationCount} registrations lost`,
      `${count} commands, ${duplicateCount} duplicates, ${undoneCount} undos`,
    ]);
  }

  /** Checks the map that results from replaying the stored history. */
  #checkFinalMap(map: OsdMap | undefined): void {
    for (const [id, { up }] of map?.osds ?? []) {
      if (!up) this.#simulation.reportViolation(`osd.${id} is down in the last map`);
    }
    for (const [osd, { map: osdMap }] of this.#members) {
      if (osdMap?.digest === map?.digest) continue;
      this.#simulation.reportViolation(`the map of osd.${osd} differs from the stored history`);
    }
  }

  #hostOf(osd: OsdId): string {
    return `h${osd % this.#size.hostCount}`;
  }

  async #runController(env: SimEnv<never>): Promise<void> {
    const controller: Controller = await runController(
      { ...env, log: this.#countElections(env) },
      {
        coordinator: this.#coordinator,
        settings: SETTINGS,
        interceptor: this.#mapChecker.observeController((osd) => incarnationOf(controller, osd)),
        onCandidate: (name, id) => this.#mapChecker.candidateStarted(name, id),
      },
    );
    this.#controllers.set(env.name, controller);
  }

  /** Wraps the controller's log to count elections. */
  #countElections({ log }: SimEnv<never>): Log {
    return {
      ...log,
      info: (message, fields) => {
        if (/^elected as the active controller at epoch \d+$/.test(message))
          this.#mapChecker.elected();
        log.info(message, fields);
      },
    };
  }

  /**
   * Pauses the leader until about the time a successor is elected. The nemesis's pauses are too
   * short to expire a session.
   */
  #stopLeaderLater(): void {
    const { scheduler, prng } = this.#simulation;
    this.#simulation.scheduleFault(STOP_INTERVAL_MS, () => {
      const [leader] = [...this.#controllers].filter(([, { isLeading }]) => isLeading);
      const process = this.#controllerProcesses.get(leader?.[0] ?? "");
      process?.stop();
      const pauseMs = randomBetween(prng, SESSION_TIMEOUT_MS - 500, 2 * SESSION_TIMEOUT_MS);
      scheduler.after(pauseMs, () => {
        process?.resume();
        this.#stopLeaderLater();
      });
    });
  }

  #startOsds(streams: SimStreamNetwork): void {
    for (const osd of this.#osds) {
      this.#simulation.process<never>({
        name: osdName(osd),
        streams,
        boot: async (env) => {
          this.#members.delete(osd);
          await runStub(env, {
            osd,
            host: this.#hostOf(osd),
            coordinator: this.#coordinator,
            mapChecker: this.#mapChecker,
            graceMs: SETTINGS.heartbeatGrace,
            sendsFalseReports: this.#size.hasFalseReports && osd % 4 === 1,
            isOver: this.#simulation.isHealed,
            onStarted: (member) => this.#members.set(osd, member),
          });
        },
      });
    }
  }

  #startOperators(streams: SimStreamNetwork): void {
    const { operatorCount, thinkMsMean } = this.#size;
    for (let number = 1; number <= operatorCount; number++) {
      const name = peerName(`client.${number}`);
      this.#simulation.process<never>({
        name,
        streams,
        boot: async (env) => {
          this.#finishedOperators.delete(name);
          await runOperator(env, {
            coordinator: this.#coordinator,
            osds: this.#osds,
            commandChecker: this.#commandChecker,
            thinkMsMean,
            isOver: this.#simulation.isHealed,
            onFinished: () => this.#finishedOperators.add(name),
          });
        },
      });
    }
  }

  /** After healing, keeps rereading the stored map history for the convergence check. */
  async #readHistory(env: SimEnv<never>): Promise<void> {
    this.#records = undefined;
    const client = connectZooKeeper(env, this.#coordinator);
    for (;;) {
      await sleep(env, RETRY_MS);
      if (!this.#simulation.isHealed()) continue;
      this.#records = await withRetry(env, async () => {
        const records: EpochRecord[] = [];
        const range = { from: epoch(1), to: epoch(Number.MAX_SAFE_INTEGER) };
        for await (const record of readHistory(client, range)) records.push(record);
        return records;
      });
    }
  }
}

/** Returns the OSD's incarnation in the controller's newest map. */
function incarnationOf(
  { state }: Controller,
  osd: OsdId,
): { readonly upFrom: Epoch; readonly nonce: number } {
  const { inFlight, published } = state.leader?.pipeline ?? {};
  const map = inFlight?.map ?? published;
  return map?.osds.get(osd) ?? NEW_OSD;
}

const REQUEST_MS = 15_000;
const FLAGS = ["noout", "noscrub", "nobackfill", "norebalance"] as const;
const COMMAND_RETRY_MS = 200;
const DUPLICATE_CHANCE = 0.2;
const UNDO_CHANCE = 0.3;

interface OperatorOptions {
  readonly coordinator: string;
  readonly osds: readonly OsdId[];
  readonly commandChecker: CommandChecker;
  readonly thinkMsMean: number;
  readonly isOver: () => boolean;
  readonly onFinished: () => void;
}

/**
 * A simulated operator. It sends random commands, repeats some with the same request ID, and undoes
 * some immediately.
 */
async function runOperator(env: SimEnv<never>, options: OperatorOptions): Promise<void> {
  const { osds, thinkMsMean, isOver, onFinished } = options;
  const { prng } = env;
  const operator = new OperatorClient(env, options);
  while (!isOver()) {
    await sleepRandom(env, thinkMsMean);
    const command = randomCommand(prng, osds);
    const requestId = operator.nextRequestId();
    const [first] = await Promise.all([
      operator.send(requestId, command),
      ...(randomChance(prng, DUPLICATE_CHANCE / 2) ? [operator.send(requestId, command)] : []),
    ]);
    if (randomChance(prng, DUPLICATE_CHANCE)) await operator.send(requestId, command);
    if (first?.type !== "commandDone" || !randomChance(prng, UNDO_CHANCE)) continue;
    await operator.send(operator.nextRequestId(), { type: "undo", epoch: first.epoch });
  }
  for (const command of restoreCommands(osds)) {
    while ((await operator.send(operator.nextRequestId(), command))?.type !== "commandDone") {
      await sleep(env, COMMAND_RETRY_MS);
    }
  }
  onFinished();
}

/** Commands that restore flags and weights, so that all PGs can be placed. */
function* restoreCommands(osds: readonly OsdId[]): Generator<Command> {
  yield { type: "flagUnset", flags: [...FLAGS] };
  for (const osd of osds) yield { type: "osdReweight", osd, weight: 1 };
}

class OperatorClient {
  readonly #env: SimEnv<never>;
  readonly #commandChecker: CommandChecker;
  readonly #controller: ControllerClient;
  readonly #requestPrefix: string;
  #lastRequest = 0;

  constructor(env: SimEnv<never>, { coordinator, commandChecker }: OperatorOptions) {
    this.#env = env;
    this.#commandChecker = commandChecker;
    this.#requestPrefix = randomU32(env.prng).toString(36);
    this.#controller = new ControllerClient({
      client: connectZooKeeper(env, coordinator),
      transport: createControllerMessenger(env),
      path: PATHS.controller,
      clock: env.clock,
    });
  }

  nextRequestId(): string {
    this.#lastRequest += 1;
    return `${this.#env.name}.${this.#requestPrefix}.${this.#lastRequest}`;
  }

  /** Returns undefined if no response arrives. */
  async send(requestId: string, command: Command): Promise<ControllerMessage | undefined> {
    const message = { type: "command", requestId, author: this.#env.name, command } as const;
    this.#commandChecker.sent(requestId, command);
    try {
      const response = await this.#controller.request(message, { timeoutMs: REQUEST_MS });
      if (response.type === "commandDone") {
        this.#commandChecker.responded(requestId, { type: "done", epoch: response.epoch });
      } else if (response.type === "rejected")
        this.#commandChecker.responded(requestId, { type: "rejected" });
      return response;
    } catch (error) {
      if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
      return undefined;
    }
  }
}

function randomCommand(prng: Prng, osds: readonly OsdId[]): Command {
  const osd = randomPick(prng, osds);
  const commands: readonly Command[] = [
    { type: "flagSet", flags: [randomPick(prng, FLAGS)] },
    { type: "flagUnset", flags: [randomPick(prng, FLAGS)] },
    { type: "osdOut", osds: [osd] },
    { type: "osdIn", osds: [osd] },
    { type: "osdDown", osds: [osd] },
    { type: "osdReweight", osd, weight: randomBetween(prng, 1, 100) / 100 },
    { type: "osdPrimaryAffinity", osd, affinity: randomBetween(prng, 0, 100) / 100 },
    { type: "crushReweight", item: `osd.${osd}`, weight: randomBetween(prng, 1, 40) / 10 },
    poolCreateCommand(`pool${randomBetween(prng, 1, 3)}`, 8, 2),
  ];
  return randomPick(prng, commands);
}
