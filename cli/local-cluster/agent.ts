/**
 * The agent inside `kelp up`. On request it starts, stops, kills, adds and removes OSDs, and
 * corrupts replicas. It registers once for each simulated host. Layout changes are serialized.
 */
import { randomInt } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { agentName } from "../../cluster/coordination/agent-requests.ts";
import { startKeyringUpkeep } from "../../cluster/coordination/credential-upkeep.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import { emptiestHost, isUsableAsHost, listEmptyHosts } from "../../cluster/map/osd-hosts.ts";
import { type AgentMessage, agentRegistry } from "../../cluster/message/agent.ts";
import {
  createDeferredMessenger,
  type DeferredMessenger,
} from "../../cluster/runtime/deferred-messenger.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import type { Registration } from "../../cluster/zookeeper/recipe/service-registry.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import { CommandError, EXIT_CODE } from "../args/errors.ts";
import { osdDaemon } from "../data-directory/daemons.ts";
import { removeOsdDirectory, writeLayout } from "../data-directory/data-directory.ts";
import {
  addressOf,
  type Layout,
  osdDirectory,
  withOsd,
  withoutOsd,
  withStopped,
} from "../data-directory/layout.ts";
import { LocalCredentials } from "./local-credentials.ts";
import type { Supervisor } from "./supervisor.ts";

const HOST_NAME = /^[a-z0-9][a-z0-9._-]{0,62}$/i;
const MAX_NONCE = 2 ** 48 - 1;
const REPAIR_RETRY_MS = 1_000;
const STILL_STARTING = "the cluster is still starting; try again shortly";

/** Loaded on demand, because it needs LevelDB and the cluster client. */
const loadCorruption = () => import("./replica-corruption.ts");

export interface AgentOptions {
  readonly directory: string;
  readonly layout: Layout;
  readonly keyring: Keyring;
  readonly supervisor: Pick<Supervisor, "run" | "isRunning" | "stop" | "kill" | "waitForStartup">;
  readonly notify: (text: string) => void;
  /** Starts a graceful shutdown of this process. */
  readonly shutdown: () => void;
  readonly fail: (error: unknown) => void;
}

type AgentResponse = Extract<AgentMessage, { readonly type: "agentDone" | "agentError" | "agent" }>;

interface PendingStart {
  readonly type: "starting";
  readonly osd: OsdId;
  /** The message to report once the OSD is ready. */
  readonly text: string;
}

export class Agent {
  readonly #options: AgentOptions;
  readonly #messenger: DeferredMessenger<AgentMessage>;
  readonly #registrations = new Map<string, Registration>();
  readonly #closing = new AbortController();
  readonly #upkeep = new Shutdown(SILENT_LOG);
  #zookeeper: ZooKeeperClient | undefined;
  #layout: Layout;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(options: AgentOptions) {
    const { layout, keyring, fail } = options;
    this.#options = options;
    this.#layout = layout;
    this.#messenger = createDeferredMessenger({
      name: agentName(layout.id),
      keyring,
      registry: agentRegistry,
      log: SILENT_LOG,
      fail,
    });
  }

  /** Fails if the port is in use, for example by another agent for the same directory. */
  async listen(): Promise<void> {
    await this.#messenger.messenger.listen(addressOf(this.#layout, "agent"));
    this.#messenger.attach({
      receive: () => {},
      handleRequest: async ({ message }) => ({ message: await this.#handle(message) }),
    });
  }

  /** Registers the agent in ZooKeeper, where `kelp osd` commands look it up. */
  register(zookeeper: ZooKeeperClient): void {
    const { keyring, fail } = this.#options;
    this.#zookeeper = zookeeper;
    // Without the revocation list, the agent would refuse every admin credential.
    const upkeep = { keyring, fail, log: SILENT_LOG, shutdown: this.#upkeep };
    if (!this.#closing.signal.aborted) startKeyringUpkeep(zookeeper, upkeep).catch(fail);
    for (const { host } of this.#layout.osds) this.#registerHost(host);
    this.#startRepair(zookeeper);
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#upkeep.close();
    await Promise.all([...this.#registrations.values()].map((each) => each.stop()));
    await this.#messenger.messenger.close(0);
  }

  async #handle(message: AgentMessage): Promise<AgentResponse> {
    switch (message.type) {
      case "queryAgent":
        return { type: "agent", pid: process.pid };
      case "shutdown":
        this.#options.shutdown();
        return { type: "agentDone", text: "stopping the cluster" };
      case "stopOsd":
        return await this.#enqueue(() => this.#stopOsd(message.osd, "stop"));
      case "killOsd":
        this.#killIfStopping(message.osd);
        return await this.#enqueue(() => this.#stopOsd(message.osd, "kill"));
      case "startOsd":
        return await this.#awaitReady(await this.#enqueue(() => this.#startOsd(message.osd)));
      case "addOsd": {
        const isKnownHost = this.#layout.osds.some(({ host }) => host === message.host);
        const crush = isKnownHost ? undefined : await this.#readCrush();
        const add = () => this.#addOsd(message.host, crush);
        return await this.#awaitReady(await this.#enqueue(add));
      }
      case "removeOsd":
        return await this.#enqueue(() => this.#removeOsd(message.osd));
      case "corruptReplica":
        return await this.#awaitReady(await this.#enqueue(() => this.#corruptReplica(message.osd)));
      default:
        throw new ClusterError("REMOTE_FAILED", `unsupported agent request ${message.type}`);
    }
  }

  #enqueue<Result>(work: () => Promise<Result>): Promise<Result | AgentResponse> {
    const done = this.#queue.then(work).catch(toErrorResponse);
    this.#queue = done.catch(() => {});
    return done;
  }

  async #stopOsd(osd: OsdId, method: "stop" | "kill"): Promise<AgentResponse> {
    const entry = this.#findOsd(osd);
    if (entry === undefined) return unknownOsd(osd);
    if (entry.isKilled) return done(`osd.${osd} is already stopped`, osd);
    await this.#saveLayout(withStopped(this.#layout, osd, true));
    await this.#options.supervisor[method](`osd.${osd}`);
    const outcome = method === "stop" ? "stopped" : "killed";
    const text = `osd.${osd} ${outcome}; restart it with kelp osd start ${osd}`;
    this.#options.notify(text);
    return done(text, osd);
  }

  /**
   * Kills an OSD that is still stopping. This bypasses the queue, which a hung stop would block.
   */
  #killIfStopping(osd: OsdId): void {
    const { supervisor, fail } = this.#options;
    const name = `osd.${osd}`;
    if (this.#findOsd(osd)?.isKilled && supervisor.isRunning(name)) {
      supervisor.kill(name).catch(fail);
    }
  }

  async #startOsd(osd: OsdId): Promise<AgentResponse | PendingStart> {
    const entry = this.#findOsd(osd);
    if (entry === undefined) return unknownOsd(osd);
    if (!entry.isKilled) return done(`osd.${osd} is already running`, osd);
    await this.#credentials()?.ensure(`osd.${osd}`, this.#layout);
    await this.#saveLayout(withStopped(this.#layout, osd, false));
    return this.#launch(osd, `osd.${osd} started`);
  }

  /** Returns undefined if the cluster map is unreadable, so that an OSD can still be added. */
  async #readCrush(): Promise<CrushMap | undefined> {
    if (this.#zookeeper === undefined) return undefined;
    try {
      return (await readLatestMap(this.#zookeeper)).crush;
    } catch (error) {
      if (isClusterError(error) || isZooKeeperError(error)) return undefined;
      throw error;
    }
  }

  async #addOsd(requestedHost?: string, crush?: CrushMap): Promise<AgentResponse | PendingStart> {
    const host = requestedHost ?? emptiestHost(this.#layout.osds, crush && listEmptyHosts(crush));
    if (!HOST_NAME.test(host)) {
      const message = `invalid host name "${host}"; use letters, digits, ".", "_" and "-"`;
      return { type: "agentError", message };
    }
    // The controller would reject the OSD's boot, and the OSD would be restarted forever.
    if (crush !== undefined && !isUsableAsHost(crush, host)) {
      const message = `CRUSH item "${host}" is not a host; choose another host name`;
      return { type: "agentError", message };
    }
    const layout = withOsd(this.#layout, host);
    const osd = osdId(layout.osds.at(-1)?.id ?? 0);
    await this.#credentials()?.ensure(`osd.${osd}`, layout);
    await this.#saveLayout(layout);
    this.#registerHost(host);
    return this.#launch(osd, `osd.${osd} added on ${host}`);
  }

  async #removeOsd(osd: OsdId): Promise<AgentResponse> {
    const entry = this.#findOsd(osd);
    if (entry === undefined) return unknownOsd(osd);
    if (!entry.isKilled) {
      const message = `osd.${osd} is running; use kelp osd rm ${osd} to remove it safely`;
      return { type: "agentError", message };
    }
    await this.#credentials()?.revoke(`osd.${osd}`);
    // Delete the data before the layout entry. An interrupted removal can then be retried, and an
    // OSD that reuses the ID never finds old data.
    await removeOsdDirectory(this.#options.directory, osd);
    await this.#saveLayout(withoutOsd(this.#layout, osd));
    const text = `osd.${osd} removed and its data deleted`;
    this.#options.notify(text);
    return done(text, osd);
  }

  async #corruptReplica(osd: OsdId): Promise<AgentResponse | PendingStart> {
    const { supervisor, directory, keyring } = this.#options;
    const { chooseReplica, corruptStoredObject, describeReplica } = await loadCorruption();
    const entry = this.#findOsd(osd);
    if (entry === undefined) return unknownOsd(osd);
    if (entry.isKilled) return refuse(`osd.${osd} is stopped; start it with kelp osd start ${osd}`);
    const { corruptReplica: earlier } = this.#layout;
    if (earlier !== undefined) {
      return refuse(`${describeReplica(earlier)} has not been repaired yet; try again shortly`);
    }
    const client = this.#zookeeper;
    if (client === undefined) return refuse(STILL_STARTING);
    const { replica, key } = await chooseReplica({ client, keyring }, osd);
    await this.#saveLayout({ ...this.#layout, corruptReplica: replica });
    const text = `corrupted ${describeReplica(replica)}; a deep scrub will now detect and repair it`;
    let start: PendingStart;
    try {
      await supervisor.stop(`osd.${osd}`);
      await corruptStoredObject(osdDirectory(directory, osd), key);
    } finally {
      start = this.#launch(osd, text);
      this.#startRepair(client);
    }
    return start;
  }

  /** Repairs the layout's corrupt replica, if there is one, in the background. */
  #startRepair(client: ZooKeeperClient): void {
    this.#repair(client).catch((error: unknown) => {
      if (!this.#closing.signal.aborted) this.#options.fail(error);
    });
  }

  async #repair(client: ZooKeeperClient): Promise<void> {
    const { keyring, notify } = this.#options;
    const { signal } = this.#closing;
    const { corruptReplica: replica } = this.#layout;
    if (replica === undefined) return;
    const { repairReplica } = await loadCorruption();
    for (;;) {
      try {
        await repairReplica({ client, keyring }, replica, { signal, notify });
        break;
      } catch (error) {
        if (!isExpected(error)) throw error;
        await delay(REPAIR_RETRY_MS, undefined, { signal });
      }
    }
    await this.#enqueue(() => this.#saveLayout({ ...this.#layout, corruptReplica: undefined }));
  }

  #launch(osd: OsdId, text: string): PendingStart {
    const { supervisor, directory } = this.#options;
    const entry = assertDefined(this.#findOsd(osd), `the layout entry of osd.${osd}`);
    supervisor.run(osdDaemon(entry, this.#layout, directory));
    return { type: "starting", osd, text };
  }

  /**
   * Waits until the OSD is ready. Runs outside the queue, so that an OSD stuck in startup can be
   * killed.
   */
  async #awaitReady(response: AgentResponse | PendingStart): Promise<AgentResponse> {
    if (response.type !== "starting") return response;
    const { osd, text } = response;
    const { supervisor, notify } = this.#options;
    const exitReason = await supervisor.waitForStartup(`osd.${osd}`);
    if (exitReason !== undefined) {
      // Another request may have stopped the OSD in the meantime.
      const willRestart = this.#findOsd(osd)?.isKilled === false;
      const next = willRestart ? "will be restarted" : "will not be restarted";
      const message = `osd.${osd} failed to start: it exited with ${exitReason} and ${next}`;
      return { type: "agentError", message };
    }
    notify(text);
    return done(text, osd);
  }

  /** Returns undefined if the OSDs use the cluster key. */
  #credentials(): LocalCredentials | undefined {
    if (!this.#layout.tls) return undefined;
    const { keyring, directory } = this.#options;
    const client = this.#zookeeper;
    if (client === undefined) throw new CommandError(EXIT_CODE.rejected, STILL_STARTING);
    return new LocalCredentials({ client, keyring }, directory);
  }

  #findOsd(osd: OsdId) {
    return this.#layout.osds.find(({ id }) => id === osd);
  }

  async #saveLayout(layout: Layout): Promise<void> {
    await writeLayout(this.#options.directory, layout);
    this.#layout = layout;
  }

  #registerHost(host: string): void {
    if (this.#zookeeper === undefined || this.#registrations.has(host)) return;
    const daemon = {
      address: addressOf(this.#layout, "agent"),
      nonce: randomInt(1, MAX_NONCE),
      host: hostname(),
      version: "",
      uuid: this.#layout.id,
    };
    const entry = { client: this.#zookeeper, kind: "agent", name: host } as const;
    const onFailure = this.#options.fail;
    this.#registrations.set(host, registerDaemon({ ...entry, daemon, onFailure }));
  }
}

function done(text: string, osd: OsdId): AgentResponse {
  return { type: "agentDone", text, osd };
}

/** Returns expected failures, such as a full disk, to the client as an error response. */
function toErrorResponse(error: unknown): AgentResponse {
  if (isExpected(error)) return refuse(error.message);
  throw error;
}

function isExpected(error: unknown): error is Error {
  return error instanceof CommandError || isClusterError(error) || isZooKeeperError(error);
}

function refuse(message: string): AgentResponse {
  return { type: "agentError", message };
}

function unknownOsd(osd: OsdId): AgentResponse {
  const message = `osd.${osd} is not managed by this agent; start or stop its process manually`;
  return { type: "agentError", message };
}
