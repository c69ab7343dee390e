/**
 * What an operation (see operation.ts) runs with. An `OperationContext` has two parts:
 *
 * - The `Session` holds the connections of the process. All requests to the admin API share one.
 * - The `OperationCaller` says for whom the operation runs, and how to report progress to it.
 */

import type { ZlibOptions } from "node:zlib";
import type { S3Transport } from "../../client/s3/transport.ts";
import type { ConnectionOptions, ServiceConnection } from "../../client/service-connection.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { type Clock, sleep } from "../../cluster/base/clock.ts";
import { isClusterError, messageOf } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import { type Log, SILENT_LOG } from "../../cluster/base/log.ts";
import {
  errorWithHint,
  isOperationError,
  isSystemError,
  OperationError,
} from "../../cluster/base/operation-error.ts";
import type { Role } from "../../cluster/base/principal.ts";
import { announce, type Topic } from "../../cluster/coordination/announcements.ts";
import {
  createClientMessenger,
  openControllerClient,
} from "../../cluster/coordination/client-messenger.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { Command, Impact } from "../../cluster/message/command.ts";
import type { ControllerMessage, ControllerMessageOf } from "../../cluster/message/controller.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import { currentLeader } from "../../cluster/zookeeper/recipe/leader-election.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import type { User } from "../../gateway/users/user.ts";
import { suggestNames } from "../view/did-you-mean.ts";

/** Long enough for a controller failover, which takes one session timeout plus about a second. */
const CONTROLLER_TIMEOUT_MS = 15_000;
/** How long a command is retried while the controller defers it, for example until PGs have peered. */
const MAX_DEFERRAL_MS = 30_000;
const RETRY_INTERVAL_MS = 250;
const PROGRESS_INTERVAL_MS = 10_000;

const TIMEOUT_ADVICE = "Check that a controller is running and reachable from this machine.";
const UNKNOWN_OUTCOME_ADVICE =
  "The command may have been applied; check kelp map history before you repeat it.";

type Compressor = (data: Uint8Array, options: ZlibOptions) => Promise<Buffer>;

/**
 * Lets a simulation replace HTTP and zlib's thread pool, which do not run on `Session.machine`. A
 * *remote* is an external S3 server, such as the one that stores the backups.
 */
export interface RemoteIo {
  readonly transport: S3Transport;
  readonly zlib: { readonly deflate: Compressor; readonly inflate: Compressor };
}

/** The coordinator session of one command, or of the admin API's process. */
export interface Session {
  readonly coordinator: string;
  readonly client: ZooKeeperClient;
  readonly keyring: Keyring;
  /** The clock and network of `client`, and of all other connections to the cluster. */
  readonly machine: Machine;
  readonly remoteIo?: RemoteIo | undefined;
  /** Describes this process to operators, for example as the holder of a lock. */
  readonly label: string;
  readonly log: Log;
  /** Overrides the timeout of each request to the controller or an OSD. */
  readonly timeoutMs?: number | undefined;
  /** Called if a connection fails permanently. */
  readonly fail: (error: unknown) => void;
  /** Registers a function to call when the session ends. A long-lived session may ignore it. */
  readonly onClose: (close: () => Promise<void>) => void;
}

/** The roles of the admin API's callers, by the role of their sign-in. */
export const API_ROLES = {
  admin: "apiAdmin",
  "read-only": "apiReadOnly",
  user: "apiUser",
  provisioner: "apiProvisioner",
} as const;

/**
 * A `Role` is that of a credential, in the CLI or a daemon. The others are callers of the admin
 * API, where "rgwAdmin" holds a key for RGW's admin API (see api/rgw-routes.ts).
 */
export type CallerRole = Role | (typeof API_ROLES)[keyof typeof API_ROLES] | "rgwAdmin";

export type RateLimitName = keyof NonNullable<User["rateLimit"]>;

/** The user for whom the admin API runs an operation. */
export interface CallerAccount {
  /** Returns the current record. */
  readUser(): User | undefined;
  /**
   * Calls `onRevoked` as soon as the caller has lost access, or its access can no longer be
   * verified. Returns a function that ends the watch.
   */
  watch(onRevoked: (error: OperationError) => void): () => void;
  /** Waits until the amount is within the user's rate limit. Only the role "user" ever waits. */
  charge(limit: RateLimitName, amount: number, signal: AbortSignal): Promise<void>;
}

export interface OperationCaller {
  readonly role: CallerRole;
  /** The ID of the user who called the admin API. Undefined in the CLI. */
  readonly userId?: string;
  /** The key that authenticated the request or its session, if any. */
  readonly accessKey?: string | undefined;
  /** Undefined in the CLI. */
  readonly account?: CallerAccount;
  /** Aborts when `account` loses its access, as does `signal`. Only `runOperation` sets it. */
  readonly revocation?: AbortSignal;
  /** How the caller appears in the security log and the map history. */
  readonly author: string;
  /** Stops a long operation at the next point from which it can be repeated. */
  readonly signal?: AbortSignal | undefined;
  readonly progress?: {
    printLine(text: string): void;
    showFraction(title: string, fraction: number, label?: string): void;
  };
  /**
   * Called before data is destroyed. Throws unless the caller accepts the consequence. It is
   * undefined in the admin API, where `confirm?.()` therefore lets the operation proceed. An earlier
   * answer at a prompt counts only if that prompt included `detail`.
   */
  readonly confirm?: (consequence: string, detail?: string) => void;
  /** Receives each audit record, before the security log does. */
  readonly onAudit?: (text: string) => void;
}

/**
 * Returns a function that opens a connection on its first call in each session, and then reuses it.
 * If opening fails, the next call tries again.
 */
export function perSession<T>(open: (session: Session) => Promise<T>) {
  const opened = new WeakMap<Session, Promise<T>>();
  return ({ session }: { readonly session: Session }): Promise<T> => {
    const existing = opened.get(session);
    if (existing !== undefined) return existing;
    const connection = open(session).catch((error: unknown) => {
      opened.delete(session);
      throw error;
    });
    opened.set(session, connection);
    return connection;
  };
}

export const openController = perSession(async (session) => {
  const { controller, close } = openControllerClient(session);
  session.onClose(close);
  return controller;
});

/** Opens a connection to the volumes or the file systems. */
export async function openService<C extends Pick<ServiceConnection, "client" | "close">>(
  { client: zookeeper, keyring, machine, label, log, fail, onClose }: Session,
  Connection: new (options: ConnectionOptions) => C,
): Promise<C> {
  const { processIo } = await import("../../client/service-connection.ts");
  // Read the map first, to fail if the cluster has none yet. The cluster client would wait forever.
  const { epoch } = await readLatestMap(zookeeper);
  const io = processIo({ machine, keyring, log: SILENT_LOG, fail });
  const connection = new Connection({ zookeeper, io, log, label, fail });
  onClose(() => connection.close());
  await connection.client.waitForEpoch(epoch);
  return connection;
}

export const openOsds = perSession(async ({ client, keyring, machine, fail, onClose }) => {
  const { ClusterClient } = await import("../../client/cluster-client.ts");
  const { clientRegistry: registry } = await import("../../cluster/message/osd-op.ts");
  const osds = new ClusterClient({
    client,
    clock: client.clock,
    log: SILENT_LOG,
    attach: (handler) => createClientMessenger(keyring, { registry, handler }, machine),
    onFailure: fail,
  });
  onClose(() => osds.close());
  return osds;
});

export class OperationContext<
  S extends Session = Session,
  C extends OperationCaller = OperationCaller,
> {
  readonly caller: C;
  readonly #session: S;

  constructor(session: S, caller: C) {
    this.#session = session;
    this.caller = caller;
  }

  /**
   * Throws once the caller has lost its access. Every connection is reached through the session, so
   * an operation that never checks its signal still stops at its next step (invariant A18).
   */
  get session(): S {
    this.caller.revocation?.throwIfAborted();
    return this.#session;
  }

  get clock(): Clock {
    return this.#session.client.clock;
  }

  map(): Promise<OsdMap> {
    return readLatestMap(this.session.client);
  }

  /** Returns a context whose operations store their progress in `state`. */
  withProgress(state: { fraction: number }): OperationContext {
    const showFraction = (_title: string, fraction: number): void => {
      state.fraction = fraction;
    };
    const progress = { showFraction, printLine: () => {} };
    return new OperationContext(this.session, { ...this.caller, progress });
  }

  /** Sends a request to the controller. Throws unless the response has the given type. */
  async request<Type extends ControllerMessage["type"]>(
    request: ControllerMessage,
    type: Type,
    timeoutMs = this.#session.timeoutMs ?? CONTROLLER_TIMEOUT_MS,
  ): Promise<ControllerMessageOf<Type>> {
    // An audit record bypasses the getter, which throws for a revoked caller: that caller's changes
    // must still be recorded.
    const session = request.type === "audit" ? this.#session : this.session;
    const controller = await openController({ session });
    const response = await controller.request(request, { timeoutMs }).catch((error: unknown) => {
      if (!isClusterError(error, "TIMEOUT")) throw error;
      const more = request.type === "command" ? `\n  ${UNKNOWN_OUTCOME_ADVICE}` : "";
      throw errorWithHint("TIMEOUT", error.message, TIMEOUT_ADVICE + more, error);
    });
    if (response.type === type) return response as ControllerMessageOf<Type>;
    if (response.type === "rejected") throw await this.#explainRejection(request, response);
    const problem = `unexpected response ${response.type} to ${request.type}`;
    throw new OperationError(
      "FAILED",
      `${problem}; the controller may run a different Kelp version`,
    );
  }

  /**
   * Applies a command to the cluster map, and retries while the controller defers it. The request
   * ID stays the same, so the command is applied at most once (invariant C2). It does not call
   * `guardCommand`, which restricts the commands of API admins.
   */
  async execute(command: Command, { force }: { readonly force?: boolean | undefined } = {}) {
    const { role, author } = this.caller;
    const nonce = toHex(this.session.machine.randomBytes(12));
    const requestId = `${role === "apiAdmin" ? "api" : "cli"}-${nonce}`;
    const message = { type: "command", requestId, author, command, force } as const;
    const deadlineMs = this.clock.nowMs() + MAX_DEFERRAL_MS;
    for (;;) {
      try {
        return { ...(await this.request(message, "commandDone")), requestId };
      } catch (error) {
        const isDeferred = isOperationError(error) && error.reason === "LATER";
        if (!isDeferred || this.clock.nowMs() >= deadlineMs) throw error;
      }
      await sleep(this.clock, RETRY_INTERVAL_MS);
    }
  }

  async preview(change: Omit<ControllerMessageOf<"preview">, "type">): Promise<Impact> {
    const { impact, duration } = await this.request({ type: "preview", ...change }, "impact");
    return { ...impact, duration };
  }

  /**
   * Records a change in the security log. A failure is only a warning: the change is already made,
   * and a cluster without a controller must remain repairable.
   */
  async audit(text: string): Promise<void> {
    const { client, log } = this.#session;
    const { author, onAudit } = this.caller;
    onAudit?.(text);
    try {
      // Give up at once if no controller is registered. That does not happen during a failover,
      // because the old controller stays registered until its successor is elected.
      const leader = await withRetries(client, () => currentLeader(client, PATHS.controller));
      if (leader === undefined) throw new Error("no controller is running");
      await this.request({ type: "audit", author, text }, "ack");
    } catch (error) {
      const [reason] = messageOf(error).split("\n");
      log.warn(`${text}, but cannot record that in the security log: ${reason}`);
    }
  }

  /** Tells the alert destinations about a change and its author (invariant A14). */
  async announce(topic: Topic, text: string): Promise<void> {
    // Skip the announcement under a daemon's credential, which cannot store one.
    if (!this.#session.keyring.hasClusterKey) return;
    await announce(this.#session.client, topic, `${this.caller.author} ${text}`);
  }

  /** Polls like `waitUntil`, with the caller's progress display and signal. */
  waitUntil(whyNot: () => Promise<string | undefined>, options: WaitOptions): Promise<void> {
    return waitUntil(this.clock, whyNot, { ...this.caller, ...options });
  }

  async #explainRejection(
    request: ControllerMessage,
    { code: reason, message }: ControllerMessageOf<"rejected">,
  ): Promise<OperationError> {
    const command = firstCommandOf(request);
    let hint = "";
    if (reason === "NOT_FOUND" && command !== undefined) {
      const suggestion = suggestNames(await this.map(), command);
      if (suggestion) hint = `\n  Did you mean ${suggestion}?`;
    }
    const code = reason === "UNCONFIRMED" ? "UNCONFIRMED" : "REJECTED";
    return new OperationError(code, message + hint, { reason });
  }
}

function firstCommandOf(request: ControllerMessage): Command | undefined {
  if (request.type === "command") return request.command;
  if (request.type === "preview") return request.commands[0];
  return undefined;
}

export interface WaitOptions extends Pick<OperationCaller, "progress" | "signal"> {
  readonly timeoutMs: number;
  /** Advice for the timeout error. */
  readonly hint: string;
  /** Replaces the reason in progress lines. The timeout error still has the reason. */
  readonly label?: string;
}

/**
 * Polls until `whyNot` returns undefined instead of a reason to keep waiting. An error that
 * `isExpected` accepts also counts as such a reason. Throws TIMEOUT with the last reason.
 */
export async function waitUntil(
  clock: Clock,
  whyNot: () => Promise<string | undefined>,
  { timeoutMs, hint, label, progress, signal }: WaitOptions,
): Promise<void> {
  const startMs = clock.nowMs();
  let progressDueMs = PROGRESS_INTERVAL_MS;
  for (;;) {
    signal?.throwIfAborted();
    const reason = await whyNot().catch((error: unknown) => {
      if (!isExpected(error)) throw error;
      return error.message.split("\n")[0];
    });
    if (reason === undefined) return;
    const elapsedMs = clock.nowMs() - startMs;
    if (elapsedMs >= timeoutMs) {
      const problem = `timed out after ${formatDuration(timeoutMs)}: ${reason}`;
      throw errorWithHint("TIMEOUT", problem, hint);
    }
    if (elapsedMs >= progressDueMs) {
      progressDueMs = elapsedMs + PROGRESS_INTERVAL_MS;
      progress?.printLine(`  waiting (${formatDuration(elapsedMs)}): ${label ?? reason}`);
    }
    await sleep(clock, RETRY_INTERVAL_MS);
  }
}

/** Whether the error is a failure of the cluster, the system or the request, and not a bug. */
export function isExpected(error: unknown): error is Error {
  if (error instanceof OperationError || isSystemError(error)) return true;
  return isClusterError(error) || isZooKeeperError(error);
}
