/** State, events and effects of the client's session state machine. */

import { AdaptiveTimeout } from "../../base/adaptive-timeout.ts";
import { assert } from "../../base/assert.ts";
import { BoundedQueue } from "../../base/bounded-queue.ts";
import { type Prng, randomShuffle } from "../../base/prng.ts";
import { JUTE_MAXBUFFER } from "../protocol/packets.ts";
import type { EventType } from "../protocol/records.ts";
import { NO_SESSION, PASSWORD_SIZE } from "../protocol/records.ts";
import type { OperationName, RequestOf } from "./operations.ts";
import { type Watcher, WatchTable } from "./watch-table.ts";

/**
 * Status of a session:
 *
 *   connecting     no session yet
 *   connected      requests are being served
 *   disconnected   reconnecting; the session may or may not have survived
 *   expired        the session and its ephemeral znodes are gone; final unless `renews` is set
 *   authFailed     the server rejected the credentials; final
 *   closed         closed by the client; final
 */
export type SessionStatus =
  "connecting" | "connected" | "disconnected" | "expired" | "authFailed" | "closed";

export interface SessionConfig {
  /** Requested timeout. The server clamps it to between 2 and 20 of its ticks. */
  readonly sessionTimeoutMs: number;
  /** Whether to open a new session after expiry, and to request longer timeouts while it is slow. */
  readonly renews: boolean;
  /** Maximum queued and in-flight requests. Further ones fail with OVERLOADED. */
  readonly maxOutstandingRequests: number;
  readonly maxOutstandingBytes: number;
  /** The server's jute.maxbuffer. A larger request would make the server close the connection. */
  readonly maxRequestSize: number;
}

const DEFAULT_SESSION_CONFIG: SessionConfig = {
  sessionTimeoutMs: 10_000,
  renews: false,
  maxOutstandingRequests: 10_000,
  maxOutstandingBytes: 64 << 20,
  maxRequestSize: JUTE_MAXBUFFER,
};

export interface Session {
  readonly id: bigint;
  readonly password: Uint8Array;
  /** The negotiated session timeout. */
  readonly timeoutMs: number;
}

/** Sequence number of a connection attempt, used to ignore events from earlier connections. */
export type AttemptId = number;

export type Link =
  | { readonly type: "waiting"; readonly retryAtMs: number }
  /** Lasts until the ConnectResponse arrives. */
  | {
      readonly type: "connecting";
      readonly attempt: AttemptId;
      readonly server: string;
      readonly startedAtMs: number;
      deadlineMs: number;
    }
  | {
      readonly type: "live";
      readonly attempt: AttemptId;
      readonly server: string;
      readonly connectedAtMs: number;
      lastSentAtMs: number;
      lastReceivedAtMs: number;
    }
  | { readonly type: "ended" };

export interface PendingRequest {
  readonly id: RequestId;
  readonly operation: OperationName;
  readonly path?: string | undefined;
  readonly xid: number;
  readonly packet: Uint8Array;
  readonly watcher?: Watcher | undefined;
  /** The mode of addWatch, or the watcher type of removeWatches. */
  readonly watchOption?: number | undefined;
  /** The request fails if it has not been sent by this time. */
  readonly deadlineMs: number;
}

export interface Auth {
  readonly id: RequestId;
  readonly packet: Uint8Array;
  isAccepted: boolean;
}

/** Identifies a caller's request. The session's own requests use INTERNAL_REQUEST_ID. */
export type RequestId = number;
export const INTERNAL_REQUEST_ID = 0;

export interface SessionState {
  readonly config: SessionConfig;
  status: SessionStatus;
  /** Shuffled, to spread clients over the servers. */
  servers: readonly string[];
  nextServer: number;
  /** Failed attempts since the last stable connection. */
  failureCount: number;
  lastFailure: string;
  /** Consecutive attempts that have timed out. */
  timeoutCount: number;
  /** The session timeout to request, and its value in the last ConnectRequest. */
  readonly wantedTimeout: AdaptiveTimeout;
  requestedTimeoutMs: number;
  /** When the previous connection last received a packet. */
  lastContactAtMs: number;
  readonly prng: Prng;
  attempt: AttemptId;
  link: Link;
  session: Session;
  /** The highest zxid seen. A server that is behind it must not accept this client. */
  lastZxid: number;
  lastXid: number;
  /** Requests waiting for a connection. */
  readonly queue: BoundedQueue<PendingRequest>;
  /** Sent requests, in the order in which their responses will arrive. */
  readonly inFlight: BoundedQueue<PendingRequest>;
  outstandingCount: number;
  outstandingBytes: number;
  readonly watches: WatchTable;
  readonly auths: Auth[];
  /** Auth packets awaiting a response on this connection, in order. */
  authsInFlight: Auth[];
  /** Set while closing: the time at which to stop waiting for the server's response. */
  closeDeadlineMs: number | undefined;
}

export type SessionEvent =
  | { readonly type: "connected"; readonly attempt: AttemptId }
  | { readonly type: "packetReceived"; readonly attempt: AttemptId; readonly packet: Uint8Array }
  | { readonly type: "disconnected"; readonly attempt: AttemptId; readonly reason: string }
  | {
      readonly type: "requested";
      readonly id: RequestId;
      readonly operation: OperationName;
      /** Input to the operation's request codec. */
      readonly body: unknown;
      readonly path?: string | undefined;
      readonly watcher?: Watcher | undefined;
      readonly watchOption?: number | undefined;
    }
  | {
      readonly type: "authRequested";
      readonly id: RequestId;
      readonly body: RequestOf<"auth">;
    }
  /** Replaces the servers for later connection attempts. */
  | { readonly type: "serversChanged"; readonly servers: readonly string[] }
  | { readonly type: "closeRequested" };

export type Outcome =
  | { readonly type: "ok"; readonly response: unknown; readonly zxid: number }
  | { readonly type: "serverError"; readonly code: number }
  | {
      readonly type: "failed";
      readonly kind:
        | "connectionLost"
        | "unreachable"
        | "overloaded"
        | "tooLarge"
        | "expired"
        | "authFailed"
        | "closed";
      readonly detail: string;
    };

export type SessionEffect =
  /** Opens a connection. The result arrives as a "connected" or "disconnected" event. */
  | { readonly type: "connect"; readonly attempt: AttemptId; readonly server: string }
  | { readonly type: "disconnect"; readonly attempt: AttemptId }
  | { readonly type: "send"; readonly attempt: AttemptId; readonly packet: Uint8Array }
  | { readonly type: "reply"; readonly id: RequestId; readonly outcome: Outcome }
  | {
      readonly type: "notify";
      readonly watchers: readonly Watcher[];
      readonly event: { readonly type: EventType; readonly path: string };
    }
  | { readonly type: "statusChanged"; readonly status: SessionStatus; readonly reason: string };

/** Effectively unbounded: `maxOutstandingRequests` limits these queues. */
const QUEUE_CAPACITY = 2 ** 31;
const MAX_SESSION_BACKOFF = 4;

export function createSessionState(
  options: Partial<SessionConfig> & { readonly servers: readonly string[]; readonly prng: Prng },
): SessionState {
  const { servers, prng, ...settings } = options;
  const config = { ...DEFAULT_SESSION_CONFIG, ...settings };
  const { sessionTimeoutMs, renews } = config;
  const maxTimeoutMs = renews ? MAX_SESSION_BACKOFF * sessionTimeoutMs : sessionTimeoutMs;
  assert(servers.length > 0, "server list must not be empty");
  return {
    config,
    status: "connecting",
    servers: randomShuffle(prng, [...servers]),
    nextServer: 0,
    failureCount: 0,
    lastFailure: "no response yet",
    timeoutCount: 0,
    wantedTimeout: new AdaptiveTimeout(sessionTimeoutMs, maxTimeoutMs),
    requestedTimeoutMs: sessionTimeoutMs,
    lastContactAtMs: Number.NEGATIVE_INFINITY,
    prng,
    attempt: 0,
    link: { type: "waiting", retryAtMs: Number.NEGATIVE_INFINITY },
    session: noSession(sessionTimeoutMs),
    lastZxid: 0,
    lastXid: 0,
    queue: new BoundedQueue(QUEUE_CAPACITY),
    inFlight: new BoundedQueue(QUEUE_CAPACITY),
    outstandingCount: 0,
    outstandingBytes: 0,
    watches: new WatchTable(),
    auths: [],
    authsInFlight: [],
    closeDeadlineMs: undefined,
  };
}

export function noSession(timeoutMs: number): Session {
  return { id: NO_SESSION, password: new Uint8Array(PASSWORD_SIZE), timeoutMs };
}
