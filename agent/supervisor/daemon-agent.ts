/**
 * Base class of the agent of `kelp up` and of a joined host. It serves agent requests, and starts,
 * stops, restarts and removes daemons.
 *
 * A request that changes the layout runs in a serial queue (`enqueue`). If it starts a daemon, it
 * returns a `PendingStart`, and the wait for that daemon happens outside the queue.
 * layout/key-files.ts explains the stages of a key rotation.
 */
import { generateKeyPairSync } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { isExpected } from "../../admin/core/context.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { withDeadline } from "../../cluster/base/clock.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import { agentName } from "../../cluster/coordination/agent-requests.ts";
import { fingerprintOf, openKeyFiles, stageIdOf } from "../../cluster/coordination/key-rotation.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { type AgentMessage, agentRegistry } from "../../cluster/message/agent.ts";
import { adviseErasure } from "../../cluster/message/disk.ts";
import type { HostFile } from "../../cluster/message/doctor.ts";
import {
  createDeferredMessenger,
  type DeferredMessenger,
} from "../../cluster/runtime/deferred-messenger.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { deleteOsdData } from "../../osd/daemon/data-directory.ts";
import { HostInspector } from "../doctor/host-inspector.ts";
import type { Daemon } from "../layout/daemons.ts";
import { addressOf, listDaemons } from "../layout/daemons.ts";
import { writeLayout } from "../layout/data-directory.ts";
import {
  fingerprintPath,
  listKeyNeeds,
  prepareKeyFiles,
  readAdvancedFiles,
} from "../layout/key-files.ts";
import {
  credentialPath,
  type DaemonEntry,
  findEntry,
  type Layout,
  tlsDirectory,
  withDaemon,
  withoutDaemon,
} from "../layout/layout.ts";
import type { Supervisor } from "./supervisor.ts";

/**
 * How long to wait for a daemon to exit. A process that waits for a hung disk survives SIGKILL, and
 * must not block the queue.
 */
export const EXIT_TIMEOUT_MS = 20_000;

/** A Supervisor in this process or in its parent. */
export interface DaemonControl
  extends Pick<Supervisor, "run" | "stop" | "kill" | "waitForStartup"> {
  isRunning(name: string): boolean | Promise<boolean>;
}

export interface DaemonAgentOptions<L extends Layout = Layout> {
  readonly directory: string;
  readonly layout: L;
  readonly keyring: Keyring;
  readonly supervisor: DaemonControl;
  readonly notify: (text: string) => void;
  /** Starts a graceful shutdown of all daemons and the agent. */
  readonly shutdown: () => void;
  /** Replaces this agent with one that reads its files again. The daemons keep running. */
  readonly restart: () => void;
  readonly fail: (error: unknown) => void;
}

export type AgentResponse = Extract<
  AgentMessage,
  {
    readonly type:
      | "agentDone"
      | "agentError"
      | "agent"
      | "daemons"
      | "demoLoad"
      | "exposures"
      | "disks"
      | "diskIdentity"
      | "newDisk"
      | "keyStatus";
  }
>;

/** A daemon that has been launched. The response is sent once it is ready or has exited. */
export interface PendingStart {
  readonly type: "starting";
  readonly name: string;
  readonly osd: OsdId | undefined;
  /** The message to report once the daemon is ready. */
  readonly text: string;
}

export abstract class DaemonAgent<L extends Layout> {
  protected readonly options: DaemonAgentOptions<L>;
  protected layout: L;
  protected isRestarting = false;
  readonly #messenger: DeferredMessenger<AgentMessage>;
  readonly #queue = new SerialQueue();
  /** Decrypts new key files. It is never stored, so a copy of the host's disk does not reveal it. */
  readonly #deliveryKey = generateKeyPairSync("ec", { namedCurve: "P-256" });
  /** True once the key files are newer than `options.keyring`, until the agent is replaced. */
  #hasChangedKeys = false;

  constructor(options: DaemonAgentOptions<L>) {
    const { layout, keyring, fail } = options;
    this.options = options;
    this.layout = layout;
    this.#messenger = createDeferredMessenger({
      machine: REAL_MACHINE,
      name: agentName(layout.member?.name ?? layout.cluster),
      keyring,
      registry: agentRegistry,
      log: SILENT_LOG,
      fail,
    });
  }

  /** Implemented by an agent that issues and revokes the credentials of its own daemons. */
  protected updateCredentials?(layout: L): Promise<void>;

  /** The ports that the agent listens on besides its main one. */
  protected listExtraPorts?(): number[];

  /** The alerts that the agent cannot publish itself. */
  protected listFailedJobs?(): HostFile[];

  /** Fails if the port is in use, for example by another agent for the same directory. */
  async listen(): Promise<void> {
    const inspector = new HostInspector(
      this.options.directory,
      this.options.keyring,
      this.listExtraPorts?.() ?? [],
    );
    await this.#messenger.messenger.listen(addressOf(this.layout, "agent"));
    this.#messenger.attach({
      receive: () => {},
      handleRequest: async ({ message }) => {
        // A request for no bytes asks for the failed jobs instead of the logs.
        if (message.type === "readHostFiles" && message.maxBytes === 0)
          return { message: { type: "hostFiles", files: this.listFailedJobs?.() ?? [] } };
        const inspection = await inspector.handle(message, this.layout).catch(toErrorResponse);
        if (inspection !== undefined) return { message: inspection };
        const response = await this.handle(message);
        return { message: await this.#awaitReady(response) };
      },
    });
  }

  async close(): Promise<void> {
    await this.#messenger.messenger.close(0);
  }

  protected async handle(message: AgentMessage): Promise<AgentResponse | PendingStart> {
    switch (message.type) {
      case "queryAgent":
        return { type: "agent", pid: process.pid };
      case "queryDaemons":
        return { type: "daemons", daemons: await this.#describeDaemons() };
      case "shutdown":
        this.options.shutdown();
        return done("stopping the cluster");
      case "stopOsd":
        return await this.enqueue(() => this.#stopOsd(message.osd, "stop"));
      case "killOsd":
        await this.#killIfStopping(message.osd);
        return await this.enqueue(() => this.#stopOsd(message.osd, "kill"));
      case "startOsd":
        return await this.enqueue(() => this.#startOsd(message.osd));
      case "removeOsd":
        return await this.enqueue(() => this.#removeOsd(message.osd));
      case "restartDaemon":
        return await this.enqueue(() => this.restartDaemon(message.name));
      case "queryKeys":
        return await this.enqueue(() => this.#publishKeyStatus());
      case "installKeys":
      case "advanceKeys":
        return await this.enqueue(() => this.#changeKeys(message));
      default:
        return refuse(`this agent does not support ${message.type}`);
    }
  }

  /**
   * Runs `work` after all earlier work. An expected error becomes an error response instead of a
   * rejection. `work` must not wait for another `enqueue`, which would deadlock.
   */
  protected enqueue<Result>(work: () => Promise<Result>): Promise<Result | AgentResponse> {
    return this.#queue.run(work).catch(toErrorResponse);
  }

  /**
   * Starts a daemon that the layout lists and does not mark as stopped. `text` is the message to
   * report once it is ready.
   */
  protected launch(name: string, text: string, osd?: OsdId): PendingStart {
    this.options.supervisor.run(assertDefined(this.#findDaemon(name), `the daemon ${name}`));
    return { type: "starting", name, osd, text };
  }

  /** Stops or kills a daemon. Returns false if it has not exited within EXIT_TIMEOUT_MS. */
  protected async stopDaemon(name: string, method: "stop" | "kill" = "stop"): Promise<boolean> {
    const exit = this.options.supervisor[method](name).then(() => true);
    return (await withDeadline(exit, EXIT_TIMEOUT_MS, realClock)) ?? false;
  }

  /** Restarts the agent itself. The daemons keep running. */
  protected restart(): void {
    this.isRestarting = true;
    this.options.restart();
  }

  protected findOsd(osd: OsdId): DaemonEntry | undefined {
    return findEntry(this.layout, `osd.${osd}`);
  }

  protected async saveLayout(layout: L): Promise<void> {
    await writeLayout(this.options.directory, layout);
    this.layout = layout;
  }

  /** Deletes a stopped daemon's subdirectory and credential file. */
  protected async deleteFiles(name: string): Promise<void> {
    const { directory } = this.options;
    await rm(join(directory, name), { recursive: true, force: true });
    await rm(credentialPath(directory, name), { force: true });
  }

  /** Returns the daemons that should run, which excludes those that an operator has stopped. */
  protected listDaemons(): Daemon[] {
    return listDaemons(this.layout, this.options.directory);
  }

  #findDaemon(name: string): Daemon | undefined {
    return this.listDaemons().find((daemon) => daemon.name === name);
  }

  #describeDaemons() {
    const { supervisor } = this.options;
    return Promise.all(
      this.listDaemons().map(async ({ name }) => ({
        name,
        isRunning: await supervisor.isRunning(name),
      })),
    );
  }

  /**
   * Must run in the queue. The daemon is started again even if the client has disconnected in the
   * meantime, or if the old process exits only after the timeout.
   */
  protected async restartDaemon(name: string): Promise<AgentResponse | PendingStart> {
    if (this.#findDaemon(name) === undefined) return refuse(`this agent does not run ${name}`);
    const hasExited = await this.stopDaemon(name);
    const started = this.launch(name, `${name} restarted`);
    if (!hasExited) return notExited(name);
    const { outdated } = this.layout;
    if (outdated?.includes(name))
      await this.saveLayout({ ...this.layout, outdated: outdated.filter((each) => each !== name) });
    return started;
  }

  /**
   * Returns the host's rotation stage and its request for new key files. Also writes the request's
   * fingerprint to a file, where the operator can compare it.
   */
  async #publishKeyStatus(): Promise<AgentResponse> {
    const { directory, keyring } = this.options;
    const publicKey = this.#deliveryKey.publicKey.export({ type: "spki", format: "der" });
    const request = { ...listKeyNeeds(this.layout), publicKey };
    await createDirectory(tlsDirectory(directory));
    await writeDurableFile(fingerprintPath(directory), `${fingerprintOf(request)}\n`);
    const outdated = this.layout.outdated?.filter((name) => this.#findDaemon(name)) ?? [];
    return { type: "keyStatus", stageId: stageIdOf(keyring), request, outdated };
  }

  /** Moves the host's key files to another stage of a rotation, and restarts the agent. */
  async #changeKeys(message: Extract<AgentMessage, { type: "installKeys" | "advanceKeys" }>) {
    const { directory, keyring } = this.options;
    if (this.#hasChangedKeys) return done("the agent is restarting");
    // Accept no new keys during a rotation. Otherwise a holder of the old key could install a key
    // of its own just before the old one is retired (invariant S9).
    if (message.type === "installKeys" && keyring.isRotating) {
      return refuse(`${this.layout.address} is in another key rotation; finish that one first`);
    }
    const files =
      message.type === "installKeys"
        ? await openKeyFiles(this.#deliveryKey.privateKey, message.sealed)
        : await readAdvancedFiles(directory, this.layout, message.keepsPrevious);
    const write = prepareKeyFiles(directory, this.layout, files, message.stageId);
    // Mark the daemons as outdated before the files change, so that a crash cannot hide the need to
    // restart them.
    await this.saveLayout({ ...this.layout, outdated: this.listDaemons().map(({ name }) => name) });
    await write();
    this.#hasChangedKeys = true;
    this.restart();
    return done("the agent is restarting");
  }

  async #stopOsd(osd: OsdId, method: "stop" | "kill"): Promise<AgentResponse> {
    const entry = this.findOsd(osd);
    if (entry === undefined) return unknownOsd(osd);
    if (entry.isStopped) return done(`osd.${osd} is already stopped`, osd);
    await this.saveLayout(withDaemon(this.layout, { ...entry, isStopped: true }));
    const hasExited = await this.stopDaemon(`osd.${osd}`, method);
    if (!hasExited) return stillRunning(osd);
    const outcome = method === "stop" ? "stopped" : "killed";
    const text = `osd.${osd} ${outcome}; restart it with kelp osd start ${osd}`;
    this.options.notify(text);
    return done(text, osd);
  }

  /** Kills an OSD that is still stopping. This bypasses the queue, which a hung stop would block. */
  async #killIfStopping(osd: OsdId): Promise<void> {
    const { supervisor } = this.options;
    const name = `osd.${osd}`;
    if (this.findOsd(osd)?.isStopped && (await supervisor.isRunning(name))) {
      await this.stopDaemon(name, "kill");
    }
  }

  async #startOsd(osd: OsdId): Promise<AgentResponse | PendingStart> {
    const entry = this.findOsd(osd);
    if (entry === undefined) return unknownOsd(osd);
    if (!entry.isStopped) return done(`osd.${osd} is already running`, osd);
    // After a stop has timed out, the supervisor would report the old process as ready.
    if (await this.options.supervisor.isRunning(entry.name)) return stillRunning(osd);
    await this.updateCredentials?.(this.layout);
    await this.saveLayout(withDaemon(this.layout, { ...entry, isStopped: false }));
    return this.launch(`osd.${osd}`, `osd.${osd} started`, osd);
  }

  async #removeOsd(osd: OsdId): Promise<AgentResponse> {
    const entry = this.findOsd(osd);
    if (entry === undefined) return unknownOsd(osd);
    if (!entry.isStopped) {
      return refuse(`osd.${osd} is running; use kelp disk rm ${osd} to remove it safely`);
    }
    // Delete the data before the layout entry. An interrupted removal can then be retried, and an
    // OSD that reuses the ID never finds old data.
    await this.updateCredentials?.(withoutDaemon(this.layout, entry.name));
    const text = await this.#deleteDiskData(osd, entry);
    await this.deleteFiles(entry.name);
    await this.saveLayout(withoutDaemon(this.layout, entry.name));
    this.options.notify(text);
    return done(text + adviseErasure(entry.disk), osd);
  }

  /** Deletes the OSD's files on its data and metadata disks. Returns the message for the operator. */
  async #deleteDiskData(osd: OsdId, entry: DaemonEntry): Promise<string> {
    const { disk, metadata } = entry;
    assert(entry.isStopped === true, `osd.${osd} must be stopped before its data is deleted`);
    let text = `osd.${osd} removed; its deleted files can be recovered until you wipe the disk`;
    if (disk) {
      // This keeps the directory, which is a mount point. It deletes nothing if another OSD's disk
      // is mounted there now.
      const wasFound = await deleteOsdData(disk, this.layout.cluster, osd);
      const deleted = metadata ? "only its metadata" : "no data";
      if (!wasFound) text = `osd.${osd} removed; its disk was not found, so ${deleted} was deleted`;
    }
    if (!metadata) return text;
    try {
      await rm(metadata, { recursive: true, force: true });
      return text;
    } catch (error) {
      // Continue the removal, because the metadata disk may have failed. Leftover metadata is
      // harmless, because no other OSD has its UUID.
      const { code } = error as NodeJS.ErrnoException;
      return `osd.${osd} removed, but ${metadata} could not be deleted (${code})`;
    }
  }

  /**
   * Turns a `PendingStart` into the final response. This runs outside the queue, so that an OSD
   * that is stuck in startup can be killed.
   */
  async #awaitReady(response: AgentResponse | PendingStart): Promise<AgentResponse> {
    if (response.type !== "starting") return response;
    const { name, osd, text } = response;
    const { supervisor, notify } = this.options;
    const exitReason = await supervisor.waitForStartup(name);
    if (exitReason !== undefined) {
      // Another request may have stopped the daemon in the meantime.
      const next = this.#findDaemon(name) ? "will be restarted" : "will not be restarted";
      return refuse(`${name} failed to start: it exited with ${exitReason} and ${next}`);
    }
    notify(text);
    return done(text, osd);
  }
}

export function done(text: string, osd?: OsdId): AgentResponse {
  return { type: "agentDone", text, osd };
}

export function refuse(message: string): AgentResponse {
  return { type: "agentError", message };
}

export function stillRunning(osd: OsdId): AgentResponse {
  return notExited(`osd.${osd}`);
}

function notExited(name: string): AgentResponse {
  return refuse(`${name} has not exited; if its disk hangs, unplug the disk or reboot the host`);
}

export function unknownOsd(osd: OsdId): AgentResponse {
  return refuse(
    `osd.${osd} is not managed by this agent; if it is not run by hand, give it its disk with kelp disk add HOST:PATH, or a new one with kelp disk replace ${osd} --disk PATH`,
  );
}

/** Returns expected failures, such as a full disk, to the client as an error response. */
function toErrorResponse(error: unknown): AgentResponse {
  if (isExpected(error)) return refuse(error.message);
  throw error;
}
