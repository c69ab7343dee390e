/** Drives the controller's state machine with a manual clock and manual publishing. */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { type Epoch, epoch, osdId, type PeerName, peerName } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { Command } from "../../../cluster/message/command.ts";
import type {
  ControllerMessage,
  ControllerMessageOf,
} from "../../../cluster/message/controller.ts";
import { TICK_MS } from "../../../cluster/runtime/core.ts";
import { createController, stepController } from "../../../controller/core/controller-core.ts";
import type {
  ControllerEffect,
  ControllerEvent,
  ControllerSettings,
  ControllerState,
  LeaderState,
} from "../../../controller/core/controller-state.ts";
import { BATCH_WINDOW_MS } from "../../../controller/core/pending-map.ts";
import { buildBalanceTask, work } from "../../../controller/daemon/balancer-worker.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { bootMessage, DEFAULTS, TREE } from "../membership/membership-harness.ts";
import { osdStat, pgStat } from "../stats/stats-fixture.ts";

export const SETTINGS: ControllerSettings = {
  ...DEFAULTS,
  autoEnableFeatures: true,
  mixedVersionsDelay: 60_000,
  balancer: "on",
  balancerInterval: 60_000,
  maxMisplacedRatio: 0.05,
  autoscaler: "on",
  autoscalerPgSizeMin: 8 << 20,
  epochsKept: 500,
  poolDefaultSize: 3,
  poolDeleteAllowed: true,
  pgsPerOsdMax: 250,
};

/** Twelve OSDs that are up and in, and a pool. */
export const MAP = buildOsdMap(TREE, { pools: [{ pgNum: 4 }] });
export const OPERATOR = peerName("client.ops");

type EffectOf<Type> = Extract<ControllerEffect, { readonly type: Type }>;
type Elected = Extract<ControllerEvent, { readonly type: "elected" }>;

export interface HarnessOptions {
  readonly settings?: Partial<ControllerSettings>;
  readonly elected?: Partial<Elected>;
}

export class ControllerHarness {
  readonly state: ControllerState;
  nowMs = 1_000_000;
  /** The controller's responses, in the order in which they were sent. */
  readonly responses: { readonly callId: number; readonly message: ControllerMessage }[] = [];
  readonly effects: ControllerEffect[] = [];
  /** If set, plans are computed only by `finishPlan`. */
  holdsPlans = false;
  readonly #plans: EffectOf<"balance">[] = [];
  #lastCall = 0;
  #lastRequest = 0;
  #isInFlight = false;

  constructor({ settings = {}, elected = {} }: HarnessOptions = {}) {
    this.state = createController({
      name: peerName("mon.1"),
      clusterId: "c1",
      settings: { ...SETTINGS, ...settings },
      wallOffsetMs: 0,
    });
    this.elect(elected);
  }

  elect({
    map = MAP,
    requests = [],
    oldestEpoch = epoch(1),
    mutes = [],
  }: Partial<Elected> = {}): void {
    this.step({ type: "elected", map, requests, oldestEpoch, mutes });
    const up = [...map.osds].filter(([, info]) => info.up);
    this.step({
      type: "registrationsListed",
      registrations: new Map(up.map(([osd, { nonce }]) => [osd, { nonce }])),
    });
  }

  get term(): LeaderState {
    return assertDefined(this.state.leader, "a term");
  }

  get map(): OsdMap {
    return this.term.pipeline.published;
  }

  step(event: ControllerEvent | { readonly type: "tick"; readonly lateMs: number }): void {
    if (event.type === "deposed") this.#isInFlight = false;
    for (const effect of stepController(this.state, event, this.nowMs)) {
      if (effect.type === "publish") {
        assert(!this.#isInFlight, "two epochs are in flight");
        this.#isInFlight = true;
      }
      if (effect.type === "balance" && effect.before) this.#plans.push(effect);
      if (effect.type === "respond") {
        assert(
          this.responseTo(effect.callId) === undefined,
          `call ${effect.callId} got two responses`,
        );
        this.responses.push({ callId: effect.callId, message: effect.message });
      } else this.effects.push(effect);
    }
    if (!this.holdsPlans && this.#plans.length > 0) this.finishPlan();
  }

  /** Computes the oldest requested plan, as the balancer's thread would. */
  finishPlan(): void {
    const { map, ...request } = assertDefined(this.#plans.shift(), "a requested plan");
    this.step({
      type: "planned",
      base: map,
      changes: work(buildBalanceTask(map, request)),
    });
  }

  effectsOf<Type extends ControllerEffect["type"]>(type: Type): EffectOf<Type>[] {
    return this.effects.filter((effect): effect is EffectOf<Type> => effect.type === type);
  }

  get events(): string[] {
    return this.effectsOf("event").map(({ text }) => text);
  }

  send(from: PeerName | string, message: ControllerMessage): number {
    this.#lastCall += 1;
    const callId = this.#lastCall;
    this.step({ type: "request", from: from as PeerName, message, callId });
    return callId;
  }

  sendCommand(command: Command, requestId?: string): number {
    this.#lastRequest += 1;
    const id = requestId ?? `r${this.#lastRequest}`;
    return this.send(OPERATOR, { type: "command", requestId: id, author: "ops", command });
  }

  /** Publishes a command even if it endangers a pool. */
  force(command: Command): void {
    const requestId = `r${++this.#lastRequest}`;
    const callId = this.send(OPERATOR, {
      type: "command",
      requestId,
      author: "ops",
      command,
      force: true,
    });
    this.publishAll();
    assert(this.responseTo(callId)?.type === "commandDone", `${command.type} was rejected`);
  }

  /** Sends a command and returns its immediate response, if there is one. */
  execute(command: Command, requestId?: string): ControllerMessage | undefined {
    return this.responseTo(this.sendCommand(command, requestId));
  }

  responseTo(callId: number): ControllerMessage | undefined {
    return this.responses.find((response) => response.callId === callId)?.message;
  }

  /** Advances the clock, delivering ticks. */
  advance(ms: number): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      this.nowMs = Math.min(this.nowMs + TICK_MS, endMs);
      this.step({ type: "tick", lateMs: 0 });
    }
  }

  /** Lets the batch window expire. */
  endBatch(): void {
    this.nowMs += BATCH_WINDOW_MS;
    this.step({ type: "timerFired" });
  }

  /** Commits the in-flight epoch. */
  commit(): void {
    assert(this.#isInFlight, "no epoch is in flight");
    this.#isInFlight = false;
    this.step({ type: "published" });
  }

  /** Publishes everything pending. Returns the number of epochs. */
  publishAll(): number {
    for (let count = 0; ; count++) {
      this.endBatch();
      if (!this.#isInFlight) return count;
      this.commit();
    }
  }

  /** Advances the clock and publishes the resulting changes. */
  runFor(ms: number): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      this.advance(Math.min(500, endMs - this.nowMs));
      this.publishAll();
    }
  }

  /** Registers the OSD's session and sends a boot request. */
  boot(
    osd: number,
    given: Partial<ControllerMessageOf<"boot">> = {},
    { withSession = true } = {},
  ): number {
    const message = bootMessage(this.map, osd, given);
    if (withSession) this.setSession(osd, message.nonce);
    return this.send(`osd.${osd}`, { type: "boot", ...message });
  }

  /** Registers the OSD's session, or ends it if `nonce` is undefined. */
  setSession(osd: number, nonce: number | undefined): void {
    const registration = nonce === undefined ? undefined : { nonce };
    this.step({ type: "sessionChanged", osd: osdId(osd), registration });
  }

  /** Sends a statistics report in which all of the OSD's PGs are clean. */
  sendStats(osd: number, given: Partial<ControllerMessageOf<"stats">> = {}): number {
    const { map } = this;
    const { nonce } = assertDefined(map.osds.get(osdId(osd)), `osd.${osd}`);
    const pgs = [...map.pools].flatMap(([pool, { pgNum }]) =>
      Array.from({ length: pgNum }, (_, seed) => ({ pool, seed }))
        .filter((pg) => placementOf(map).pgToActing(pg).primary === osd)
        .map((pg) => pgStat(pg, { sequence: this.nowMs, lastClean: map.epoch })),
    );
    const stat = osdStat({ totalBytes: 1_000, usedBytes: 10 });
    const message = { type: "stats", osd: osdId(osd), nonce, epoch: map.epoch, stat, pgs } as const;
    return this.send(`osd.${osd}`, { ...message, ...given });
  }

  reportAllStats(): void {
    for (const [osd, { up }] of this.map.osds) if (up) this.sendStats(osd);
  }

  sendOsdDown(...osds: number[]): number {
    return this.sendCommand({ type: "osdDown", osds: osds.map(osdId) });
  }
}

export function commandDone(at: number): { type: "commandDone"; epoch: Epoch } {
  return { type: "commandDone", epoch: epoch(at) };
}
