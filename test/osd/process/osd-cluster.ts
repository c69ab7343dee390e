/**
 * A whole cluster of processes on loopback: monitors that run the controller, and OSDs that can be killed, started again,
 * emptied and added, under whatever load the caller makes.
 *
 *   const cluster = await OsdCluster.start({ osds: 5 });
 *   const pool = await cluster.createPool({ name: "data", size: 3 });
 *   const client = await cluster.client();
 *   await cluster.osd(3).kill("SIGKILL");
 *   await cluster.osd(3).start();
 *   await cluster.activeAndClean();
 *   await cluster.close();
 */
import { randomBytes, randomUUID } from "node:crypto";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { present } from "../../../cluster/base/assert.ts";
import { type OsdId, osdId, type PoolId, peerName, poolId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import { setCentral } from "../../../cluster/coordination/central-config.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { ControllerClient } from "../../../cluster/coordination/controller-client.ts";
import { openTree, treeIdentity } from "../../../cluster/coordination/identity.ts";
import { createKeyFile } from "../../../cluster/coordination/key-file.ts";
import { MapSubscription } from "../../../cluster/coordination/map-subscription.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { EMPTY_MAP } from "../../../cluster/map/osd-map-delta.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { formatPgState, isInState } from "../../../cluster/map/pg-state.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";
import { clientRegistry } from "../../../cluster/message/osd-op.ts";
import { PG_PAGE_MAX, type PgRow } from "../../../cluster/message/query.ts";
import { type EarlyMessenger, earlyMessenger } from "../../../cluster/net/early-messenger.ts";
import type { Messenger } from "../../../cluster/net/messenger.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { controllerConfig } from "../../../monitor/controller/daemon/controller-config.ts";
import { claimDirectory } from "../../../osd/daemon/data-directory.ts";
import { osdConfig } from "../../../osd/daemon/osd-config.ts";
import { Ensemble } from "../../monitor/process/ensemble.ts";
import { freePorts } from "../../support/free-ports.ts";
import { KELP_SCRIPT } from "../../support/kelp-script.ts";
import { OsdProcess } from "./osd-process.ts";
import { PgIntervals } from "./pg-intervals.ts";

const SESSION_TIMEOUT_MS = 4_000;
/** Generous: it only decides how long a failure takes on a machine with much else to do. */
const DEADLINE_MS = 60_000;
const POLL_MS = 50;

const fail = (error: unknown): never => {
  throw error;
};

export interface OsdClusterOptions {
  readonly osds: number;
}

export interface PoolOptions {
  readonly name: string;
  readonly pgNum?: number;
  readonly size?: number;
  readonly minSize?: number;
}

interface Made {
  readonly monitors: Ensemble;
  readonly id: string;
  readonly keyFile: string;
  readonly key: Uint8Array;
}

export class OsdCluster {
  readonly monitors: Ensemble;
  readonly osds = new Map<OsdId, OsdProcess>();
  readonly coordinator: string;
  readonly keyFile: string;
  readonly id: string;
  readonly #key: Uint8Array;
  readonly #tree: ZooKeeperClient;
  readonly #messenger: Messenger<ControllerMessage>;
  readonly #controller: ControllerClient;
  /** Closes what clients have. */
  readonly #closing: (() => Promise<void>)[] = [];
  readonly #intervals = new PgIntervals();
  readonly #subscription: MapSubscription;

  private constructor({ monitors, id, keyFile, key }: Made) {
    this.monitors = monitors;
    this.coordinator = coordinatorOf(monitors);
    this.id = id;
    this.keyFile = keyFile;
    this.#key = key;
    this.#tree = openSession(this.coordinator, key);
    this.#messenger = this.#connections(controllerRegistry).messenger;
    this.#controller = new ControllerClient({
      client: this.#tree,
      transport: this.#messenger,
      path: PATHS.controller,
      clock: realClock,
    });
    this.#subscription = new MapSubscription({
      client: this.#tree,
      log: SILENT_LOG,
      onMap: (map) => this.#intervals.follow(map),
      onFailure: () => {}, // It ends with the monitors, which a test may do first.
    });
  }

  /** Resolves when all OSDs serve. */
  static async start({ osds }: OsdClusterOptions): Promise<OsdCluster> {
    const monitors = await Ensemble.layOut({ size: 1, settings: { tickTime: 200 } });
    const keyFile = join(monitors.directory, "key");
    const key = await createKeyFile(keyFile);
    const [port] = await freePorts(1);
    const monitor = present(monitors.members[0], "a monitor");
    await monitor.addLine(`kelp.clusterKeyFile=${keyFile}`);
    await monitor.addLine("kelp.controllerAddress=127.0.0.1");
    await monitor.addLine(`kelp.controllerPort=${port}`);
    await monitors.start();
    const id = randomUUID();
    const tree = openSession(coordinatorOf(monitors), key);
    await initCluster(tree, { id, wallMs: Date.now(), acl: treeIdentity(key).acl });
    await tree.close();
    const cluster = new OsdCluster({ monitors, id, keyFile, key });
    try {
      await cluster.until("there is a controller", ({ epoch }) => epoch > 0);
      await Promise.all(Array.from({ length: osds }, () => cluster.addOsd()));
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  osd(id: number): OsdProcess {
    return present(this.osds.get(osdId(id)), `osd.${id}`);
  }

  /** With the next id, on the next host. Resolves when it serves. */
  async addOsd(): Promise<OsdProcess> {
    const id = osdId(this.osds.size);
    const osd = new OsdProcess({
      id,
      directory: join(this.monitors.directory, `osd-${id}`),
      script: KELP_SCRIPT,
      words: [
        ...["--coordinator", this.coordinator, "--key-file", this.keyFile],
        ...["--host", `host${id}`, "--http", "127.0.0.1:0"],
        ...["--session-timeout", `${SESSION_TIMEOUT_MS}ms`, "--log-level", "warn"],
      ],
      adopt: (emptied) => this.#adopt(emptied),
    });
    this.osds.set(id, osd);
    await this.#adopt(osd);
    await osd.start();
    return osd;
  }

  /** As this process knows it. */
  get map(): OsdMap {
    return this.#subscription.map ?? EMPTY_MAP;
  }

  /** Throws if the controller refuses. */
  async order(command: Command): Promise<{ readonly json?: string | undefined }> {
    const requestId = randomUUID();
    const answer = await this.ask({ type: "command", requestId, author: "a test", command });
    if (answer.type === "commandDone") return answer;
    throw new Error(`${command.type}: ${answer.type === "refused" ? answer.message : answer.type}`);
  }

  ask(message: ControllerMessage): Promise<ControllerMessage> {
    return this.#controller.request(message, { timeoutMs: DEADLINE_MS });
  }

  /** For everybody, a kind of daemon or one of them: `set("osd.3", "slow-operation", "1s")`. */
  async set(who: string, name: string, text: string): Promise<void> {
    const tables = { controller: controllerConfig, osd: osdConfig };
    await setCentral(this.#tree, tables, { who, name, text });
  }

  /** Resolves when all of its PGs can be used. */
  async createPool({ name, pgNum = 16, size, minSize }: PoolOptions): Promise<PoolId> {
    const rest = { rule: undefined, application: "", confirm: true } as const;
    const { json } = await this.order({ type: "poolCreate", name, pgNum, size, minSize, ...rest });
    const pool = poolId(JSON.parse(present(json, "the id of a pool")).pool);
    await this.until(`pool ${name} is in the map`, ({ pools }) => pools.has(pool));
    await this.activeAndClean();
    return pool;
  }

  /** Another client, with a session and connections of its own; closed with the cluster. */
  async client(): Promise<ClusterClient> {
    const tree = openSession(this.coordinator, this.#key);
    const { attach } = this.#connections(clientRegistry);
    const onFailure = (): void => {};
    const place = { client: tree, clock: realClock, log: SILENT_LOG };
    const client = new ClusterClient({ ...place, attach, onFailure });
    this.#closing.push(() => client.close().then(() => tree.close()));
    await client.ready();
    return client;
  }

  /** Resolves with the first map of which it holds, as this process is shown it. */
  async until(what: string, holds: (map: OsdMap) => boolean): Promise<OsdMap> {
    await poll(what, DEADLINE_MS, async () => (holds(this.map) ? undefined : "not yet"));
    return this.map;
  }

  /** All OSDs that run are up, all others down, and every PG has said since then that it is active and clean. */
  async activeAndClean(limitMs = DEADLINE_MS): Promise<void> {
    await poll("all is active and clean", limitMs, async () => {
      const { map } = this;
      for (const { id, isRunning } of this.osds.values()) {
        const isUp = map.osds.get(id)?.up === true;
        if (isUp !== isRunning) return `osd.${id} ${isUp ? "counts as up" : "is not up"}`;
      }
      const unclean = (await this.#pgs()).filter((row) => !this.#isClean(row));
      const some = unclean.slice(0, 5);
      const states = some.map(({ pg, state }) => `${formatPgId(pg)} ${formatPgState(state)}`);
      return unclean.length === 0 ? undefined : `${unclean.length} PGs: ${states.join(", ")}`;
    });
  }

  async close(): Promise<void> {
    for (const close of this.#closing.splice(0)) await close();
    await this.#subscription.stop();
    await this.#messenger.close(0);
    await this.#tree.close();
    await Promise.all([...this.osds.values()].map((osd) => osd.kill()));
    await this.monitors.close();
  }

  /** Gives an empty directory its id; what was under that id before is destroyed. */
  async #adopt({ id, directory }: OsdProcess): Promise<void> {
    if (this.map.osds.has(id)) {
      await this.until(`osd.${id} is down`, ({ osds }) => osds.get(id)?.up === false);
      await this.order({ type: "osdDestroy", osd: id, confirm: true });
    }
    const { uuid } = await claimDirectory(directory, this.id);
    await this.order({ type: "osdNew", uuid, osd: id });
  }

  async #pgs(): Promise<PgRow[]> {
    const filter = { pool: undefined, osd: undefined, states: 0, unknown: false, stuck: undefined };
    const rows: PgRow[] = [];
    let after: PgId | undefined;
    do {
      const answer = await this.ask({ type: "askPgs", filter, after, limit: PG_PAGE_MAX });
      if (answer.type !== "pgs") throw new Error(`no PGs, but ${answer.type}`);
      rows.push(...answer.rows);
      after = answer.next;
    } while (after !== undefined);
    return rows;
  }

  #isClean({ pg, state, reportEpoch }: PgRow): boolean {
    const isSo = isInState(state, "active") && isInState(state, "clean");
    return isSo && reportEpoch >= this.#intervals.since(pg);
  }

  #connections<Message>(registry: Registry<Message>): EarlyMessenger<Message> {
    const name = peerName(`client.${randomBytes(8).toString("hex")}`);
    return earlyMessenger({ name, clusterKey: this.#key, registry, log: SILENT_LOG, fail });
  }
}

function coordinatorOf({ members }: Ensemble): string {
  return members.map(({ address }) => address).join(",");
}

function openSession(coordinator: string, key: Uint8Array): ZooKeeperClient {
  return openTree({
    coordinator,
    key,
    clock: realClock,
    network: tcpNetwork,
    sessionTimeoutMs: SESSION_TIMEOUT_MS,
  });
}

/** Until nothing is missing any more; fails with what was. */
async function poll(
  what: string,
  limitMs: number,
  missing: () => Promise<string | undefined>,
): Promise<void> {
  const endMs = performance.now() + limitMs;
  for (;;) {
    const why = await missing();
    if (why === undefined) return;
    if (performance.now() > endMs) throw new Error(`after ${limitMs} ms not yet: ${what}: ${why}`);
    await delay(POLL_MS);
  }
}
