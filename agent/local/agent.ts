/**
 * The agent inside `kelp up`. It adds OSDs on simulated hosts, corrupts replicas and runs the demo
 * load. It registers once for each simulated host.
 */
import { randomBytes, randomInt } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { isExpected } from "../../admin/core/context.ts";
import { isClusterError, messageOf } from "../../cluster/base/error.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { startCredentialRenewal } from "../../cluster/coordination/credential-renewal.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import { emptiestHost, isUsableAsBucket } from "../../cluster/map/osd-hosts.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { AgentMessage } from "../../cluster/message/agent.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import type { Registration } from "../../cluster/zookeeper/recipe/service-registry.ts";
import { findUnscopedKey } from "../../gateway/users/user.ts";
import { UserSeal } from "../../gateway/users/user-seal.ts";
import { UserStore } from "../../gateway/users/user-store.ts";
import { claimDirectory } from "../../osd/daemon/data-directory.ts";
import { addressOf } from "../layout/daemons.ts";
import { findEntry, type Layout, osdDirectory, osdsOf } from "../layout/layout.ts";
import {
  type AgentResponse,
  DaemonAgent,
  done,
  type PendingStart,
  refuse,
  stillRunning,
  unknownOsd,
} from "../supervisor/daemon-agent.ts";
import { findDefaultUser, reconcileCredentials } from "./bootstrap.ts";
import { DemoLoad } from "./demo-load.ts";
import { withOsd } from "./local-layout.ts";
import { openS3Client } from "./presets.ts";

const HOST_NAME = /^[a-z0-9][a-z0-9._-]{0,62}$/i;
const MAX_NONCE = 2 ** 48 - 1;
const REPAIR_RETRY_MS = 1_000;
const STILL_STARTING = "the cluster is still starting; try again shortly";

/** Loaded on demand, because it needs LevelDB and the cluster client. */
const loadCorruption = () => import("./replica-corruption.ts");

export class LocalAgent extends DaemonAgent<Layout> {
  readonly #registrations = new Map<string, Registration>();
  readonly #closing = new AbortController();
  readonly #renewal = new Shutdown(SILENT_LOG);
  #zookeeper: ZooKeeperClient | undefined;
  #demoLoad: DemoLoad | undefined;

  /**
   * Registers the agent in ZooKeeper, where `kelp osd` commands look it up. Also resumes a repair
   * or a cleanup of the demo load that a restart has interrupted.
   */
  register(zookeeper: ZooKeeperClient): void {
    const { keyring, fail } = this.options;
    this.#zookeeper = zookeeper;
    // The renewal also loads the revocation list, without which the agent would refuse every admin
    // credential.
    const renewal = {
      machine: REAL_MACHINE,
      keyring,
      fail,
      log: SILENT_LOG,
      shutdown: this.#renewal,
    };
    if (!this.#closing.signal.aborted) startCredentialRenewal(zookeeper, renewal).catch(fail);
    for (const { host } of osdsOf(this.layout)) this.#registerHost(host);
    this.#startRepair(zookeeper);
    // Delete the bucket of an interrupted demo load. A refusal is ignored, because the next demo
    // load reuses the bucket and deletes it.
    if (this.layout.demoBucket)
      this.enqueue(() => this.#startDemoLoad({ onlyCleansUp: true })).catch(fail);
  }

  override async close(): Promise<void> {
    this.#closing.abort();
    await this.#renewal.close();
    await Promise.all([...this.#registrations.values()].map((each) => each.stop()));
    await super.close();
  }

  protected override async handle(message: AgentMessage): Promise<AgentResponse | PendingStart> {
    switch (message.type) {
      case "addOsd": {
        const isKnownHost = osdsOf(this.layout).some(({ host }) => host === message.host);
        // The map is needed only to choose a host, or to check the name of a new one.
        const map = isKnownHost ? undefined : await this.#readMap();
        return await this.enqueue(() => this.#addOsd(message.host, map));
      }
      case "corruptReplica":
        return await this.enqueue(() => this.#corruptReplica(message.osd));
      case "setDemoLoad":
        return await this.enqueue(async () => {
          if (message.isRunning) return await this.#startDemoLoad({ onlyCleansUp: false });
          this.#demoLoad?.stop();
          return done("demo load stopped");
        });
      case "queryDemoLoad":
        return { type: "demoLoad", load: this.#demoLoad?.report };
      case "queryDisks": {
        // A request that names no OSD asks for all of them. Their directories are not probed.
        const osds = osdsOf(this.layout).filter(({ id }) => id === (message.osd ?? id));
        const common = { role: "data", state: "ok", isSystemDisk: false, drives: [] } as const;
        const disks = osds.map(({ id, name }) => ({ osd: osdId(id), path: name, ...common }));
        return { type: "disks", disks };
      }
      case "resetOsd": {
        const refusal = await this.enqueue(() => this.#resetOsd(message.osd, message.uuid));
        return refusal ?? (await super.handle({ type: "startOsd", osd: message.osd }));
      }
      case "checkDisk":
        return refuse("the OSDs of kelp up are stored in its data directory; omit the disk");
      default:
        return await super.handle(message);
    }
  }

  protected override async updateCredentials(layout: Layout): Promise<void> {
    if (!layout.tls) return;
    const { keyring, directory } = this.options;
    const client = this.#zookeeper;
    if (client === undefined) throw new OperationError("REJECTED", STILL_STARTING);
    await reconcileCredentials(
      { machine: REAL_MACHINE, client, keyring },
      directory,
      layout,
      this.listDaemons(),
    );
  }

  /** Returns undefined if the cluster map is unreadable, so that an OSD can still be added. */
  async #readMap(): Promise<OsdMap | undefined> {
    if (this.#zookeeper === undefined) return undefined;
    try {
      return await readLatestMap(this.#zookeeper);
    } catch (error) {
      if (isClusterError(error) || isZooKeeperError(error)) return undefined;
      throw error;
    }
  }

  async #addOsd(requestedHost?: string, map?: OsdMap): Promise<AgentResponse | PendingStart> {
    const host = requestedHost ?? emptiestHost(osdsOf(this.layout), map);
    if (!HOST_NAME.test(host)) {
      return refuse(`invalid host name "${host}"; use letters, digits, ".", "_" and "-"`);
    }
    // Refuse now: the controller would reject the OSD's boot, and the OSD would be restarted
    // forever.
    if (map !== undefined && !isUsableAsBucket(map.crush, host)) {
      return refuse(`CRUSH item "${host}" is not a host; choose another host name`);
    }
    const layout = withOsd(this.layout, host);
    // `withOsd` appends the new OSD.
    const osd = osdId(osdsOf(layout).at(-1)?.id ?? 0);
    await this.updateCredentials(layout);
    await this.saveLayout(layout);
    this.#registerHost(host);
    return this.launch(`osd.${osd}`, `osd.${osd} added on ${host}`, osd);
  }

  /**
   * Deletes a stopped OSD's data, and gives its directory the new UUID. Returns undefined on
   * success, and otherwise the refusal.
   */
  async #resetOsd(osd: OsdId, uuid: string): Promise<AgentResponse | undefined> {
    if (!this.findOsd(osd)?.isStopped) return stillRunning(osd);
    const { cluster } = this.layout;
    await this.deleteFiles(`osd.${osd}`);
    await claimDirectory(osdDirectory(this.options.directory, osd), cluster, uuid);
    return undefined;
  }

  async #corruptReplica(osd: OsdId): Promise<AgentResponse | PendingStart> {
    const { directory, keyring } = this.options;
    const { chooseReplica, corruptStoredObject, describeReplica } = await loadCorruption();
    const entry = this.findOsd(osd);
    if (entry === undefined) return unknownOsd(osd);
    if (entry.isStopped)
      return refuse(`osd.${osd} is stopped; start it with kelp osd start ${osd}`);
    const { corruptReplica: earlier } = this.layout;
    if (earlier !== undefined) {
      return refuse(`${describeReplica(earlier)} has not been repaired yet; try again shortly`);
    }
    const client = this.#zookeeper;
    if (client === undefined) return refuse(STILL_STARTING);
    const { replica, key } = await chooseReplica({ machine: REAL_MACHINE, client, keyring }, osd);
    // Record the replica before corrupting it, so that it is repaired even after a crash.
    await this.saveLayout({ ...this.layout, corruptReplica: replica });
    const text = `corrupted ${describeReplica(replica)}; a deep scrub will now detect and repair it`;
    let start: PendingStart;
    try {
      const hasExited = await this.stopDaemon(`osd.${osd}`);
      if (!hasExited) return stillRunning(osd);
      await corruptStoredObject(osdDirectory(directory, osd), key);
    } finally {
      start = this.launch(`osd.${osd}`, text, osd);
      this.#startRepair(client);
    }
    return start;
  }

  /** Repairs the layout's corrupt replica, if there is one, in the background. */
  #startRepair(client: ZooKeeperClient): void {
    this.#repair(client).catch((error: unknown) => {
      if (!this.#closing.signal.aborted) this.options.fail(error);
    });
  }

  async #repair(client: ZooKeeperClient): Promise<void> {
    const { keyring, notify } = this.options;
    const { signal } = this.#closing;
    const { corruptReplica: replica } = this.layout;
    if (replica === undefined) return;
    const { repairReplica } = await loadCorruption();
    for (;;) {
      try {
        await repairReplica({ machine: REAL_MACHINE, client, keyring }, replica, {
          signal,
          notify,
        });
        break;
      } catch (error) {
        if (!isExpected(error)) throw error;
        await delay(REPAIR_RETRY_MS, undefined, { signal });
      }
    }
    await this.enqueue(() => this.saveLayout({ ...this.layout, corruptReplica: undefined }));
  }

  /**
   * With `onlyCleansUp`, the load is stopped before it starts, so that it only deletes its bucket.
   */
  async #startDemoLoad({ onlyCleansUp }: { onlyCleansUp: boolean }): Promise<AgentResponse> {
    const { directory, keyring, notify, fail } = this.options;
    const { signal } = this.#closing;
    const { state = "finished" } = this.#demoLoad?.report ?? {};
    if (state !== "finished") return refuse(`the demo load is still ${state}`);
    const client = this.#zookeeper;
    if (client === undefined) return refuse(STILL_STARTING);
    const users = new UserStore({ client, seal: new UserSeal(keyring), randomBytes });
    const key = findUnscopedKey(await findDefaultUser(users));
    if (key === undefined || findEntry(this.layout, "gateway.1") === undefined)
      return refuse("the demo load needs a gateway, and an S3 key of the user default");
    const { demoBucket = `kelp-demo-${randomBytes(8).toString("hex")}` } = this.layout;
    await this.saveLayout({ ...this.layout, demoBucket });
    if (signal.aborted) return refuse("the cluster is stopping");
    const s3 = openS3Client({ directory, layout: this.layout }, key, { maxAttempts: 1 });
    const close = () => s3.close();
    signal.addEventListener("abort", close);
    this.#demoLoad = new DemoLoad(s3, demoBucket, client.clock);
    if (onlyCleansUp) this.#demoLoad.stop();
    // `error` is undefined if the load succeeded. During a shutdown, the bucket stays in the
    // layout, so that the next start deletes it.
    const finish = async (error: unknown): Promise<void> => {
      signal.removeEventListener("abort", close);
      close();
      if (signal.aborted) return;
      if (error) notify(`cannot delete the bucket of the demo load: ${messageOf(error)}`);
      await this.enqueue(() => this.saveLayout({ ...this.layout, demoBucket: undefined }));
    };
    this.#demoLoad.run().then(finish, finish).catch(fail);
    return done(`demo load started in the bucket ${demoBucket}`);
  }

  #registerHost(host: string): void {
    if (this.#zookeeper === undefined || this.#registrations.has(host)) return;
    const daemon = {
      address: addressOf(this.layout, "agent"),
      nonce: randomInt(1, MAX_NONCE),
      host: hostname(),
      version: "",
      uuid: this.layout.cluster,
    };
    const entry = { client: this.#zookeeper, kind: "agent", name: host } as const;
    const onFailure = this.options.fail;
    this.#registrations.set(host, registerDaemon({ ...entry, daemon, onFailure }));
  }
}
