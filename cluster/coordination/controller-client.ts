/**
 * Sends requests to the active controller. The controller is looked up in the coordinator, and
 * again after a failure or a "notController" response, until the deadline. Requests may therefore
 * execute twice: commands carry an ID for deduplication, and OSD reports are idempotent.
 */
import { type Clock, sleep } from "../base/clock.ts";
import { ClusterError, isClusterError } from "../base/error.ts";
import { type PeerName, parsePeerName } from "../base/ids.ts";
import { Poller } from "../base/poller.ts";
import { type ControllerMessage, controllerAddress } from "../message/controller.ts";
import type { Transport } from "../net/transport.ts";
import { tryDecode } from "../wire/codec.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";
import { currentLeader } from "../zookeeper/recipe/leader-election.ts";
import { isTransient } from "../zookeeper/recipe/retry.ts";

/** Bounds of the delay between attempts, which grows with the time spent so far. */
const MIN_RETRY_MS = 20;
const MAX_RETRY_MS = 200;
/** Timeout of the first attempt. It doubles after each attempt that times out. */
const ATTEMPT_TIMEOUT_MS = 5_000;
/** How often to check for a new leader during an attempt, in case the old one is partitioned. */
const LEADER_POLL_MS = 1_000;
const REQUEST_TIMEOUT_MS = 30_000;

export interface ControllerClientOptions {
  readonly client: ZooKeeperClient;
  readonly transport: Transport<ControllerMessage>;
  /** Path of the controller election. */
  readonly path: string;
  readonly clock: Clock;
}

export class ControllerClient {
  readonly #options: ControllerClientOptions;
  #controller: PeerName | undefined;

  constructor(options: ControllerClientOptions) {
    this.#options = options;
  }

  /** Returns the controller's response, or rejects with TIMEOUT and the last error. */
  async request(
    message: ControllerMessage,
    { timeoutMs = REQUEST_TIMEOUT_MS }: { readonly timeoutMs?: number } = {},
  ): Promise<ControllerMessage> {
    const { clock } = this.#options;
    const deadlineMs = clock.nowMs() + timeoutMs;
    let failure = "no controller is registered; is one running?";
    let attemptMs = ATTEMPT_TIMEOUT_MS;
    for (let remainingMs = timeoutMs; remainingMs > 0; remainingMs = deadlineMs - clock.nowMs()) {
      try {
        const response = await this.#attempt(message, Math.min(remainingMs, attemptMs));
        if (response !== undefined) return response;
      } catch (error) {
        if (!this.#isTransient(error)) throw error;
        if (isClusterError(error, "TIMEOUT")) attemptMs *= 2;
        failure = error.message;
      }
      this.#controller = undefined;
      await sleep(clock, Math.min(MIN_RETRY_MS + (timeoutMs - remainingMs) / 4, MAX_RETRY_MS));
    }
    throw new ClusterError("TIMEOUT", `no controller responded within ${timeoutMs} ms: ${failure}`);
  }

  /** Returns undefined if there is no controller or the leader has changed. */
  async #attempt(
    message: ControllerMessage,
    timeoutMs: number,
  ): Promise<ControllerMessage | undefined> {
    const controller = this.#controller ?? (await this.#findLeader());
    if (controller === undefined) return undefined;
    this.#controller = controller;
    const { transport, clock } = this.#options;
    const abort = new AbortController();
    const { signal } = abort;
    const poll = async (): Promise<void> => {
      const leader = await this.#findLeader().catch(() => undefined); // Retried at the next poll.
      if (leader !== undefined && leader !== controller) abort.abort();
    };
    const onFailure = () => abort.abort();
    const leaderWatch = new Poller(clock, { intervalMs: LEADER_POLL_MS, poll, onFailure });
    try {
      const options = { timeoutMs, signal };
      const { message: response } = await transport.request(controller, { message }, options);
      return response.type === "notController" ? undefined : response;
    } catch (error) {
      if (signal.aborted) return undefined;
      throw error;
    } finally {
      leaderWatch.stop();
    }
  }

  async #findLeader(): Promise<PeerName | undefined> {
    const { client, path, transport } = this.#options;
    const leader = await currentLeader(client, path);
    if (leader === undefined) return undefined;
    const endpoint = tryDecode(controllerAddress, leader.address);
    if (endpoint === undefined) return undefined;
    const name = parsePeerName(endpoint.name);
    if (name !== undefined) transport.route(name, endpoint.address);
    return name;
  }

  /** Whether an error from the controller or the coordinator is worth retrying. */
  #isTransient(error: unknown): error is Error {
    if (isClusterError(error)) return TRANSIENT_CODES.has(error.code);
    const isRenewed = this.#options.client.renews && isZooKeeperError(error, "SESSIONEXPIRED");
    return isRenewed || isTransient(error);
  }
}

const TRANSIENT_CODES = new Set([
  "CONNECTION_LOST",
  "OVERLOADED",
  "TIMEOUT",
  "UNREACHABLE",
  "INTERRUPTED",
]);
