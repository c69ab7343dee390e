/**
 * ZooKeeper client. It works with Kelp monitors and Apache ZooKeeper, and keeps one session across
 * server failovers.
 *
 *   const client = new ZooKeeperClient({ servers: "a:2181,b:2181/app", network, clock, seed });
 *   const { data, stat } = await client.getData("/config", { watch: (event) => reload(event) });
 *
 * Requests may be issued at any time, even before connecting. They are pipelined and executed in
 * call order. Server errors are thrown as ZooKeeperError. Client-side failures are ClusterErrors:
 * CONNECTION_LOST (outcome unknown), or UNREACHABLE and OVERLOADED (not sent).
 *
 * Returned data is a view of a network buffer. Copy it if it is to be kept for long.
 */
import { assert, unreachable } from "../../base/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../base/bytes.ts";
import type { Clock } from "../../base/clock.ts";
import { ClusterError } from "../../base/error.ts";
import { createPrng } from "../../base/prng.ts";
import type { StreamNetwork } from "../../net/stream.ts";
import { type Acl, OPEN_ACL } from "../protocol/acl.ts";
import { errorFromCode, isZooKeeperError, ZooKeeperError } from "../protocol/errors.ts";
import type { MultiOp, MultiResult } from "../protocol/multi-records.ts";
import { validatePath } from "../protocol/path.ts";
import {
  ADD_WATCH_MODES,
  type AddWatchMode,
  ANY_VERSION,
  type ClientInfo,
  type EventType,
  type Stat,
  WATCHER_TYPES,
  type WatcherType,
} from "../protocol/records.ts";
import { Chroot, parseConnectString } from "./connect-string.ts";
import { CONFIG_PATH, type EnsembleConfig, readEnsembleConfig } from "./ensemble-config.ts";
import type { OperationName, RequestOf, ResponseOf } from "./operations.ts";
import { SessionShell } from "./session-shell.ts";
import {
  createSessionState,
  type Outcome,
  type SessionConfig,
  type SessionState,
  type SessionStatus,
} from "./session-state.ts";
import { StatusFeed, type StatusListener } from "./status-feed.ts";
import { type CreateOptions, createOp, isSequential, MultiTransaction } from "./transaction.ts";
import type { Watcher } from "./watch-table.ts";

/** Converts a failed outcome to the error that the caller sees. */
export function toError(
  outcome: Exclude<Outcome, { type: "ok" }>,
  { operation, path }: { readonly operation: string; readonly path?: string | undefined },
): Error {
  if (outcome.type === "serverError") return errorFromCode(outcome.code, { operation, path });
  const { kind, detail } = outcome;
  const text = `${path === undefined ? operation : `${operation} ${path}`}: ${detail}`;
  switch (kind) {
    case "connectionLost":
      return new ClusterError("CONNECTION_LOST", text);
    case "unreachable":
      return new ClusterError("UNREACHABLE", text);
    case "overloaded":
      return new ClusterError("OVERLOADED", text);
    case "tooLarge":
      return new ZooKeeperError("BADARGUMENTS", { operation, path, hint: detail });
    case "authFailed":
      return new ZooKeeperError("AUTHFAILED", { operation, path });
    case "expired":
      return new ZooKeeperError("SESSIONEXPIRED", { operation, path });
    case "closed":
      return new ZooKeeperError("SESSIONEXPIRED", { operation, path, hint: detail });
    default:
      return unreachable(kind, "failure");
  }
}

/** Type `none` means that the watch was dropped because the session ended. */
export interface WatchEvent {
  readonly type: EventType;
  readonly path: string;
}
/** Called once, except for persistent watches. Registering a listener twice has no effect. */
export type WatchListener = (event: WatchEvent) => void;

export interface WatchOption {
  readonly watch?: WatchListener | undefined;
}

export interface ZooKeeperClientOptions extends Partial<SessionConfig> {
  /** `host:port,host:port/chroot`. */
  readonly servers: string;
  readonly network: StreamNetwork;
  readonly clock: Clock;
  /** Seeds the server order and the backoff jitter. It should differ between clients. */
  readonly seed: number | bigint;
  /** Maximum size of a response packet. Listing many children needs a large one. */
  readonly maxResponseSize?: number;
  /** Returns the default ACL for a new znode. Defaults to OPEN_ACL for every path. */
  readonly aclFor?: (path: string) => readonly Acl[];
  readonly onStatus?: StatusListener;
  /** Called with the error of each failed request, even if a recipe then retries it. */
  readonly onError?: (error: Error) => void;
}

const DEFAULT_MAX_RESPONSE_SIZE = 64 << 20;

interface PendingCall {
  readonly operation: OperationName;
  readonly path: string | undefined;
  resolve(response: unknown): void;
  reject(error: Error): void;
}

export class ZooKeeperClient {
  readonly clock: Clock;
  readonly aclFor: (path: string) => readonly Acl[];
  readonly #state: SessionState;
  readonly #shell: SessionShell;
  readonly #chroot: Chroot;
  readonly #pending = new Map<number, PendingCall>();
  readonly #status = new StatusFeed();
  readonly #onError: ZooKeeperClientOptions["onError"];
  #ensemble: EnsembleConfig = { version: 0, servers: [] };
  #lastId = 0;
  #isClosing = false;

  constructor(options: ZooKeeperClientOptions) {
    const {
      servers: text,
      network,
      clock,
      seed,
      maxResponseSize,
      aclFor = () => OPEN_ACL,
      onStatus,
      onError,
      ...config
    } = options;
    const { servers, chroot } = parseConnectString(text);
    this.clock = clock;
    this.#onError = onError;
    this.#chroot = new Chroot(chroot);
    this.aclFor = aclFor;
    this.#state = createSessionState({ ...config, servers, prng: createPrng(seed) });
    if (onStatus !== undefined) this.#status.listen(onStatus);
    this.#shell = new SessionShell({
      state: this.#state,
      network,
      clock,
      maxResponseSize: maxResponseSize ?? DEFAULT_MAX_RESPONSE_SIZE,
      listener: {
        replied: (id, outcome) => this.#onReply(id, outcome),
        notified: (watchers, event) => this.#onNotification(watchers, event),
        statusChanged: (status, reason) => this.#status.publish({ status, reason }),
      },
    });
  }

  get status(): SessionStatus {
    return this.#status.current.status;
  }

  /** 0 until a session is established. */
  get sessionId(): bigint {
    return this.#state.session.id;
  }

  /** The negotiated session timeout. */
  get sessionTimeoutMs(): number {
    return this.#state.session.timeoutMs;
  }

  /** The session timeout that the next connection will request. It grows while servers are slow. */
  get wantedTimeoutMs(): number {
    return this.#state.wantedTimeout.currentMs(this.clock.nowMs());
  }

  /** The highest zxid seen in a response. */
  get lastZxid(): number {
    return this.#state.lastZxid;
  }

  /** Why the last connection or connection attempt failed. */
  get lastFailure(): string {
    return this.#state.lastFailure;
  }

  /** Whether the client opens a new session after expiry. */
  get renews(): boolean {
    return this.#state.config.renews && !this.#isClosing;
  }

  /** Returns a function that unsubscribes. */
  onStatus(listener: StatusListener): () => void {
    return this.#status.listen(listener);
  }

  /**
   * Resolves once connected. Rejects if the client is closed, or if its session expired or failed
   * to authenticate.
   */
  async connected(): Promise<void> {
    const { status, reason } = await this.#status.until(
      (current) => !(isConnecting(current) || (current === "expired" && this.renews)),
    );
    if (status === "connected") return;
    assert(!isConnecting(status), "status must be final after waiting");
    throw toError({ type: "failed", kind: status, detail: reason }, { operation: "connect" });
  }

  /** Returns the created path, which includes the suffix of a sequential znode. */
  async create(
    path: string,
    data: Uint8Array | null = EMPTY_BYTES,
    options: CreateOptions = {},
  ): Promise<{ path: string; stat: Stat }> {
    const { type, ...op } = createOp(path, data ?? undefined, {
      acl: this.aclFor(path),
      ...options,
    });
    const sequential = isSequential(op.flags);
    const body = { ...op, path: this.#serverPath(path, type, { sequential }) };
    // All create variants used here have the same response type.
    const response = await this.#request(type as "create2", body, { path });
    return { path: this.#chroot.toClient(response.path), stat: response.stat };
  }

  async delete(path: string, version: number = ANY_VERSION): Promise<void> {
    await this.#request("delete", { path: this.#serverPath(path, "delete"), version }, { path });
  }

  /** Returns undefined if the znode does not exist. The watch then fires on its creation. */
  async exists(path: string, { watch }: WatchOption = {}): Promise<Stat | undefined> {
    try {
      return (await this.#read("exists", path, watch)).stat;
    } catch (error) {
      if (isZooKeeperError(error, "NONODE")) return undefined;
      throw error;
    }
  }

  /** Null data is returned as an empty array. */
  async getData(
    path: string,
    { watch }: WatchOption = {},
  ): Promise<{ data: Uint8Array; stat: Stat }> {
    const { data = EMPTY_BYTES, stat } = await this.#read("getData", path, watch);
    return { data, stat };
  }

  /** Like `getData`, but distinguishes null data from empty data. */
  async getNullableData(path: string): Promise<{ data: Uint8Array | null; stat: Stat }> {
    const { data = null, stat } = await this.#read("getData", path, undefined);
    return { data, stat };
  }

  async setData(
    path: string,
    data: Uint8Array | null,
    version: number = ANY_VERSION,
  ): Promise<Stat> {
    const body = { path: this.#serverPath(path, "setData"), data: data ?? undefined, version };
    return (await this.#request("setData", body, { path })).stat;
  }

  async getAcl(path: string): Promise<{ acl: readonly Acl[]; stat: Stat }> {
    return await this.#request("getACL", { path: this.#serverPath(path, "getACL") }, { path });
  }

  /** `version` is compared with the znode's `aversion`. */
  async setAcl(path: string, acl: readonly Acl[], version: number = ANY_VERSION): Promise<Stat> {
    const body = { path: this.#serverPath(path, "setACL"), acl, version };
    return (await this.#request("setACL", body, { path })).stat;
  }

  /** Returns child names in unspecified order. */
  async getChildren(
    path: string,
    { watch }: WatchOption = {},
  ): Promise<{ children: readonly string[]; stat: Stat }> {
    return await this.#read("getChildren2", path, watch);
  }

  async countDescendants(path: string): Promise<number> {
    const body = { path: this.#serverPath(path, "getAllChildrenNumber") };
    return (await this.#request("getAllChildrenNumber", body, { path })).totalNumber;
  }

  /** Lists this session's ephemeral znodes under `path`. */
  async getEphemerals(path = "/"): Promise<readonly string[]> {
    const body = { prefixPath: this.#serverPath(path, "getEphemerals") };
    const { ephemerals } = await this.#request("getEphemerals", body, { path });
    return ephemerals.map((ephemeral) => this.#chroot.toClient(ephemeral));
  }

  /** After this resolves, reads reflect every write acknowledged to any client before the call. */
  async sync(path = "/"): Promise<void> {
    await this.#request("sync", { path: this.#serverPath(path, "sync") }, { path });
  }

  /** Adds a persistent watch. `persistentRecursive` also covers all descendants. */
  async addWatch(path: string, mode: AddWatchMode, listener: WatchListener): Promise<void> {
    const watchOption = ADD_WATCH_MODES[mode];
    const body = { path: this.#serverPath(path, "addWatch"), mode: watchOption };
    await this.#request("addWatch", body, { path, watch: listener, watchOption });
  }

  /** Removes matching watches and notifies their listeners. Fails with NOWATCHER if none match. */
  async removeWatches(path: string, type: WatcherType): Promise<void> {
    const watchOption = WATCHER_TYPES[type];
    const body = { path: this.#serverPath(path, "removeWatches"), type: watchOption };
    await this.#request("removeWatches", body, { path, watchOption });
  }

  /** Whether this session has a matching watch on the server. */
  async checkWatches(path: string, type: WatcherType): Promise<boolean> {
    const body = { path: this.#serverPath(path, "checkWatches"), type: WATCHER_TYPES[type] };
    try {
      await this.#request("checkWatches", body, { path });
      return true;
    } catch (error) {
      if (isZooKeeperError(error, "NOWATCHER")) return false;
      throw error;
    }
  }

  /** Executes `ops` atomically. Throws the error of the first operation that failed. */
  async multi(ops: readonly MultiOp[]): Promise<readonly MultiResult[]> {
    const results = await this.#request("multi", this.#serverOps(ops, "multi"), {});
    const index = results.findIndex((result) => result.type === "error" && result.err !== 0);
    const failed = results[index];
    if (failed?.type !== "error") return results.map((result) => this.#clientResult(result));
    const details = { operation: "multi", path: ops[index]?.path, failed: { index, results } };
    throw errorFromCode(failed.err, details);
  }

  transaction(): MultiTransaction {
    return new MultiTransaction((ops) => this.multi(ops), this.aclFor);
  }

  /** Reads several znodes atomically. A failed read is returned as a result of type "error". */
  async multiRead(
    ops: readonly { readonly type: "getData" | "getChildren"; readonly path: string }[],
  ): Promise<readonly MultiResult[]> {
    const reads = ops.map((op) => ({ ...op, watch: false }));
    return await this.#request("multiRead", this.#serverOps(reads, "multiRead"), {});
  }

  /** Returns the identities that this session is authenticated as. */
  async whoAmI(): Promise<readonly ClientInfo[]> {
    return (await this.#request("whoAmI", {}, {})).clientInfo;
  }

  /**
   * Adds credentials, which are resent after each reconnect. If the server rejects them, the client
   * shuts down.
   */
  async addAuth(scheme: string, credentials: string): Promise<void> {
    const body = { type: 0, scheme, auth: utf8(credentials) };
    await this.#track("auth", undefined, (id) => {
      this.#shell.submit({ type: "authRequested", id, body });
    });
  }

  /** Reads /zookeeper/config, regardless of the chroot. */
  async getConfig({ watch }: WatchOption = {}): Promise<Uint8Array> {
    const request = { path: CONFIG_PATH, watch: watch !== undefined };
    const response = this.#track("getData", CONFIG_PATH, (id) => {
      const event = { type: "requested", id, operation: "getData", body: request } as const;
      this.#shell.submit({ ...event, path: CONFIG_PATH, watcher: watch });
    });
    return ((await response) as ResponseOf<"getData">).data ?? EMPTY_BYTES;
  }

  /**
   * Watches /zookeeper/config, and after a reconfiguration also connects to the servers that it
   * lists. The connect string's addresses stay in use, since they may be proxies. Call it once.
   */
  followEnsemble(): void {
    const seeds = this.#state.servers;
    const update = (data: Uint8Array): void => {
      const ensemble = readEnsembleConfig(data);
      if (ensemble.version === this.#ensemble.version) return;
      this.#ensemble = ensemble;
      const learned = ensemble.servers.flatMap(({ address }) => address ?? []);
      this.#shell.submit({ type: "serversChanged", servers: [...new Set([...seeds, ...learned])] });
    };
    // A read that fails is repeated on the next connection.
    const read = (): void => void this.getConfig({ watch }).then(update, () => {});
    const watch: WatchListener = ({ type }) => {
      if (type !== "none") read();
    };
    this.onStatus(({ status }) => {
      if (status === "connected") read();
    });
    if (this.status === "connected") read();
  }

  /** The last reconfiguration that `followEnsemble` has seen. Its version is 0 if there is none. */
  get ensemble(): EnsembleConfig {
    return this.#ensemble;
  }

  /** Changes the ensemble's membership, if the server allows it. Returns the new configuration. */
  async reconfigure(change: RequestOf<"reconfig">): Promise<{ data: Uint8Array; stat: Stat }> {
    const { data = EMPTY_BYTES, stat } = await this.#request("reconfig", change, {});
    return { data, stat };
  }

  /** Closes the session after all earlier requests, which deletes its ephemeral znodes. */
  async close(): Promise<void> {
    this.#isClosing = true;
    const ended = this.#status.until((status) => {
      const isRenewed = status === "expired" && this.#state.config.renews;
      return !isRenewed && ["closed", "expired", "authFailed"].includes(status);
    });
    this.#shell.submit({ type: "closeRequested" });
    await ended;
  }

  #read<N extends "exists" | "getData" | "getChildren2">(
    operation: N,
    path: string,
    watch: WatchListener | undefined,
  ): Promise<ResponseOf<N>> {
    const body = { path: this.#serverPath(path, operation), watch: watch !== undefined };
    return this.#request(operation, body as RequestOf<N>, { path, watch });
  }

  #request<N extends OperationName>(
    operation: N,
    body: RequestOf<N>,
    details: { path?: string; watch?: WatchListener | undefined; watchOption?: number },
  ): Promise<ResponseOf<N>> {
    const { path, watch: watcher, watchOption } = details;
    const serverPath = path === undefined ? undefined : this.#chroot.toServer(path);
    const response = this.#track(operation, path, (id) => {
      const event = { type: "requested", id, operation, body, watcher, watchOption } as const;
      this.#shell.submit({ ...event, path: serverPath });
    });
    return response as Promise<ResponseOf<N>>;
  }

  #track(
    operation: OperationName,
    path: string | undefined,
    submit: (id: number) => void,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#lastId += 1;
      this.#pending.set(this.#lastId, { operation, path, resolve, reject });
      submit(this.#lastId);
    });
  }

  /** Validates `path` and applies the chroot. Throws BADARGUMENTS, as a server would. */
  #serverPath(path: string, operation: string, options?: { sequential: boolean }): string {
    const hint = validatePath(path, options);
    if (hint !== undefined) throw new ZooKeeperError("BADARGUMENTS", { operation, path, hint });
    return this.#chroot.toServer(path);
  }

  #serverOps(ops: readonly MultiOp[], operation: string): readonly MultiOp[] {
    return ops.map((op) => {
      const sequential = "flags" in op && isSequential(op.flags);
      return { ...op, path: this.#serverPath(op.path, operation, { sequential }) };
    });
  }

  #clientResult(result: MultiResult): MultiResult {
    if (result.type !== "create" && result.type !== "create2") return result;
    return { ...result, path: this.#chroot.toClient(result.path) };
  }

  #onReply(id: number, outcome: Outcome): void {
    const call = this.#pending.get(id);
    assert(call !== undefined, "duplicate response to a request");
    this.#pending.delete(id);
    if (outcome.type === "ok") call.resolve(outcome.response);
    else {
      const error = toError(outcome, call);
      this.#onError?.(error);
      call.reject(error);
    }
  }

  #onNotification(watchers: readonly Watcher[], { type, path }: WatchEvent): void {
    const event = { type, path: this.#chroot.toClient(path) };
    // The state machine treats watchers as opaque; they are the listeners passed in above.
    for (const watcher of watchers) (watcher as WatchListener)(event);
  }
}

function isConnecting(status: SessionStatus): status is "connecting" | "disconnected" {
  return status === "connecting" || status === "disconnected";
}
