/**
 * The I/O driver of the controller. It runs the election and connects the state machine in core/ to
 * the coordinator, OSDs and operators. All decisions are made in core/.
 */
import type { UpmapChanges } from "../../cluster/balancer/upmap-changes.ts";
import { unreachable } from "../../cluster/base/assert.ts";
import { USER_AUTHOR_PREFIX } from "../../cluster/base/author.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { Epoch, PeerName } from "../../cluster/base/ids.ts";
import { peerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { probe } from "../../cluster/coordination/probe.ts";
import type { SecuritySource } from "../../cluster/coordination/security-log.ts";
import { MemoryStore } from "../../cluster/kv/memory-store.ts";
import type { UndoRecord } from "../../cluster/map/epoch-record.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { type ControllerMessage, controllerAddress } from "../../cluster/message/controller.ts";
import type { StreamNetwork } from "../../cluster/net/stream.ts";
import type {
  InboundMessage,
  OutboundMessage,
  Transport,
  TransportHandler,
} from "../../cluster/net/transport.ts";
import { LONG_TICK_SLACK_MS } from "../../cluster/runtime/core.ts";
import { Loop } from "../../cluster/runtime/loop.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import {
  type ElectionRole,
  LeaderElection,
} from "../../cluster/zookeeper/recipe/leader-election.ts";
import { createController, stepController } from "../core/controller-core.ts";
import type {
  BalanceRequest,
  ControllerEffect,
  ControllerEvent,
  ControllerRequest,
  ControllerSettings,
  ControllerState,
} from "../core/controller-state.ts";
import { formatAuthor } from "../core/log-text.ts";
import { acknowledgment } from "../core/propose-edit.ts";
import { ControllerTerm } from "./controller-term.ts";

/** Maximum outstanding requests. They pile up while the coordinator is unavailable. */
export const MAX_OUTSTANDING_REQUESTS = 16_384;
const QUEUE_CAPACITY = 2 * MAX_OUTSTANDING_REQUESTS;
const MAX_UNDO_READS = 32;
/**
 * The delay before resuming leadership after a term ended while the election znode may still exist.
 */
const TERM_RETRY_MS = 1_000;

export interface ControllerOptions extends RandomSource {
  readonly name: PeerName;
  /** The election ID, unique to this process. */
  readonly id: string;
  readonly clusterId: string;
  /** Must be authenticated with the cluster's identity. */
  readonly client: ZooKeeperClient;
  readonly clock: Clock;
  readonly log: Log;
  /** Used to probe OSDs. */
  readonly network: StreamNetwork;
  /** The address that is published for clients. */
  readonly address: string;
  readonly attach: (handler: TransportHandler<ControllerMessage>) => Transport<ControllerMessage>;
  readonly settings: ControllerSettings;
  /** Computes a balancer plan. Must not block the event loop. */
  readonly balance: (map: OsdMap, request: BalanceRequest) => Promise<UpmapChanges>;
  /** Called when this controller gains or loses leadership. */
  readonly onLeading?: (isLeading: boolean) => void;
  /** Called on a fatal error. Must end the process. */
  readonly fail: (error: unknown) => void;
  /** Number of epochs between two checkpoints of the full map. */
  readonly checkpointEpochs?: number | undefined;
}

export class Controller {
  readonly state: ControllerState;
  readonly #options: ControllerOptions;
  readonly #transport: Transport<ControllerMessage>;
  readonly #loop: Loop<ControllerState, ControllerEvent, ControllerEffect>;
  readonly #election: LeaderElection;
  readonly #calls = new Map<number, (message: ControllerMessage) => void>();
  /** Internal events that found the queue full. Requests never go here, so peers cannot grow it. */
  readonly #overflow: ControllerEvent[] = [];
  #lastCallId = 0;
  #undoReadCount = 0;
  #term: { readonly term: ControllerTerm; readonly path: string } | undefined;

  constructor(options: ControllerOptions) {
    const { clock, client, name, address, settings } = options;
    this.#options = options;
    this.state = createController({
      name,
      clusterId: options.clusterId,
      settings,
      wallOffsetMs: clock.wallMs() - clock.nowMs(),
    });
    this.#transport = options.attach({
      receive: () => {}, // The controller receives only requests.
      handleRequest: (received) => this.#handleRequest(received),
    });
    this.#loop = new Loop<ControllerState, ControllerEvent, ControllerEffect>({
      state: this.state,
      step: (state, event, nowMs) => {
        if (event.type === "tick") state.wallOffsetMs = clock.wallMs() - nowMs;
        return stepController(state, event, nowMs);
      },
      perform: (effect) => this.#perform(effect),
      // All durable state is in the coordinator.
      store: new MemoryStore(),
      clock,
      fail: options.fail,
      queueCapacity: QUEUE_CAPACITY,
      tickSlackMs: LONG_TICK_SLACK_MS,
      // A standby has nothing to do on a tick.
      idleUntilMs: ({ leader }) => (leader === undefined ? Infinity : -Infinity),
    });
    this.#loop.start();
    this.#election = new LeaderElection({
      client,
      path: PATHS.controller,
      id: options.id,
      address: encode(controllerAddress, { name, address }),
      onRole: (role, error) => this.#onRoleChanged(role, error),
    });
  }

  get isLeading(): boolean {
    return this.state.leader !== undefined;
  }

  /** The election znode that fences the writes of the current term (invariant C2). */
  get termPath(): string | undefined {
    return this.#term?.path;
  }

  submit(event: ControllerEvent): void {
    if (this.#overflow.length === 0 && this.#loop.submit(event)) return;
    if (this.#overflow.push(event) === 1) this.#drainOverflow();
  }

  /** Serves a query from this process. Rejects with OVERLOADED. */
  async query(message: ControllerMessage): Promise<ControllerMessage> {
    return (await this.#call({ from: this.#options.name, message })).message;
  }

  #drainOverflow(): void {
    this.#loop.waitForCapacity().then(
      () => {
        while (this.#overflow[0] !== undefined && this.#loop.submit(this.#overflow[0])) {
          this.#overflow.shift();
        }
        if (this.#overflow.length > 0) this.#drainOverflow();
      },
      () => {}, // The loop has stopped.
    );
  }

  /** Resigns, so that the next candidate takes over immediately. */
  async close(): Promise<void> {
    this.#endTerm();
    await this.#election.stop();
    this.#loop.stop();
    for (const respond of this.#calls.values()) respond({ type: "notController" });
    this.#calls.clear();
  }

  #onRoleChanged(role: ElectionRole, error: unknown): void {
    switch (role) {
      case "leading":
        this.#startTerm();
        return;
      case "suspended":
        // The connection is down, but the election znode may still exist. If it has been deleted,
        // the next fenced write fails.
        return;
      case "waiting":
        this.#endTerm();
        return;
      case "ended":
        this.#endTerm();
        if (error !== undefined) this.#options.fail(error);
        return;
    }
  }

  #startTerm(): void {
    const check = this.#election.check();
    const path = this.#election.ownPath;
    if (check === undefined || path === undefined) return;
    // After a reconnect with the same election znode, the current term continues.
    if (this.#term?.path === path) return;
    this.#endTerm();
    const { client, log, randomBytes, fail, checkpointEpochs } = this.#options;
    const term: ControllerTerm = new ControllerTerm({
      client,
      check,
      log,
      randomBytes,
      submit: (event) => this.submit(event),
      onLost: () => {
        if (this.#term?.term !== term) return;
        this.#endTerm();
        // If the election znode still exists, no other candidate can win, so start a new term.
        this.#options.clock.after(TERM_RETRY_MS, () => this.#startTerm());
      },
      fail,
      ...(checkpointEpochs !== undefined && { checkpointEpochs }),
    });
    this.#term = { term, path };
    this.#options.onLeading?.(true);
  }

  #endTerm(): void {
    if (this.#term === undefined) return;
    this.#term.term.end();
    this.#term = undefined;
    this.submit({ type: "deposed" });
    this.#options.onLeading?.(false);
    this.#options.log.info("no longer the active controller");
  }

  /** Serves a request, and records the change that it makes or reports (invariant A20). */
  async #handleRequest(request: InboundMessage<ControllerMessage>) {
    const { from, message } = request;
    if (message.type !== "audit" && message.type !== "command") return await this.#serve(request);
    const [leader, term] = [this.state.leader, this.#term?.term];
    if (!leader || !term) return { message: { type: "notController" } } as const;
    const author = formatAuthor(message.author, from);
    const source = sourceOf(request, author);
    if (message.type === "audit") {
      await term.recordChange(source, message.text, author);
      if (term.isOver) return { message: { type: "notController" } } as const;
      // The other sources could flood the cluster log.
      if (source === "admin") return await this.#serve(request);
      return { message: acknowledgment(leader.pipeline.published.epoch) };
    }
    const isApplied = () => leader.requests.find(message.requestId) !== undefined;
    const isRetry = isApplied();
    const response = await this.#serve(request);
    if (response.message.type === "commandDone" && !isRetry && isApplied())
      void term.recordChange(source, response.message.text, author);
    return response;
  }

  async #serve({
    from,
    message,
  }: InboundMessage<ControllerMessage>): Promise<OutboundMessage<ControllerMessage>> {
    const undone = findUndoneEpoch(message);
    if (undone === undefined) return await this.#call({ from, message });
    // Undo records can be large and are rarely used, so the controller does not cache them.
    if (this.#undoReadCount >= MAX_UNDO_READS) throw overloaded();
    this.#undoReadCount += 1;
    let undo: UndoRecord | undefined;
    try {
      undo = await this.#term?.term.readUndo(undone);
    } catch (error) {
      if (!isZooKeeperError(error) && !isClusterError(error)) throw error;
      // The coordinator is unavailable. The client finds the active controller again and retries.
      return { message: { type: "notController" } };
    } finally {
      this.#undoReadCount -= 1;
    }
    return await this.#call({ from, message, undo });
  }

  #call(request: Omit<ControllerRequest, "callId">): Promise<OutboundMessage<ControllerMessage>> {
    return new Promise((resolve, reject) => {
      const callId = this.#lastCallId + 1;
      const event = { type: "request", callId, ...request } as const;
      const canAccept = this.#calls.size < MAX_OUTSTANDING_REQUESTS && this.#overflow.length === 0;
      if (!canAccept || !this.#loop.submit(event)) {
        reject(overloaded());
        return;
      }
      this.#lastCallId = callId;
      this.#calls.set(callId, (response) => resolve({ message: response }));
    });
  }

  #perform(effect: ControllerEffect): void {
    switch (effect.type) {
      case "respond":
        this.#calls.get(effect.callId)?.(effect.message);
        this.#calls.delete(effect.callId);
        return;
      case "probe":
        void this.#probe(effect);
        return;
      case "balance":
        void this.#balance(effect.map, effect);
        return;
      case "wake":
        this.#options.clock.after(effect.afterMs, () => this.submit({ type: "timerFired" }));
        return;
      case "publish":
      case "trim":
      case "storeMutes":
      case "event":
        this.#term?.term.perform(effect);
        return;
      default:
        unreachable(effect, "controller effect");
    }
  }

  async #probe({
    osd,
    address,
    nonce,
    epoch,
  }: ControllerEffect & { readonly type: "probe" }): Promise<void> {
    const peer = peerName(`osd.${osd}`);
    const { network, clock } = this.#options;
    const transport = this.#transport;
    const result = await probe({ peer, address, nonce, epoch, network, clock, transport });
    // Drop the route, or the messenger would keep the connection alive forever.
    transport.route(peer, undefined);
    this.submit({ type: "probed", osd, result });
  }

  async #balance(map: OsdMap, request: BalanceRequest): Promise<void> {
    const { balance, log } = this.#options;
    const type = request.before === undefined ? "balanced" : "planned";
    try {
      const changes = await balance(map, request);
      this.submit({ type, base: map, changes });
    } catch (error) {
      if (!isClusterError(error)) throw error;
      log.warn("the balancer failed", { error });
      this.submit({ type, base: map, changes: undefined });
    }
  }
}

/** A daemon can name any author, so its credential decides. */
function sourceOf({ from, principal }: InboundMessage<unknown>, author: string): SecuritySource {
  const role = principal?.role ?? "admin";
  if ((role !== "admin" && role !== "monitor") || from.startsWith("gateway.")) return "daemon";
  return author.startsWith(USER_AUTHOR_PREFIX) ? "user" : "admin";
}

/** A preview can contain several commands, but only its first undo is supported. */
function findUndoneEpoch(message: ControllerMessage): Epoch | undefined {
  if (message.type !== "command" && message.type !== "preview") return undefined;
  const commands = message.type === "command" ? [message.command] : message.commands;
  return commands.find((command) => command.type === "undo")?.epoch;
}

function overloaded(): ClusterError {
  return new ClusterError("OVERLOADED", "the controller has too many outstanding requests");
}
