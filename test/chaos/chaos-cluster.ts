/**
 * The cluster that everything is done to: what `kelp up` starts, with its supervisor, as real processes. Where root may, each host is
 * a network namespace with one monitor, one gateway or an OSD or several of them, and each OSD has a small disk of its own.
 */
import { randomUUID } from "node:crypto";
import { rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { cliMessenger } from "../../cli/connect/cli-messenger.ts";
import { newestMap } from "../../cli/connect/latest-map.ts";
import { type Daemon, daemonsOf, osdDaemon, SESSION_MS } from "../../cli/local-cluster/daemons.ts";
import { writeLayout } from "../../cli/local-cluster/data-directory.ts";
import { coordinatorOf, keyPath, type Layout, withOsd } from "../../cli/local-cluster/layout.ts";
import { LocalCluster } from "../../cli/local-cluster/local-cluster.ts";
import { whyNotReady } from "../../cli/local-cluster/readiness.ts";
import type { Ready } from "../../cli/local-cluster/ready-report.ts";
import { settle } from "../../cli/local-cluster/settle.ts";
import { Supervisor } from "../../cli/local-cluster/supervisor.ts";
import { present } from "../../cluster/base/assert.ts";
import { osdId } from "../../cluster/base/ids.ts";
import { setCentral } from "../../cluster/coordination/central-config.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { openTree } from "../../cluster/coordination/identity.ts";
import { readClusterKey } from "../../cluster/coordination/key-file.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { Command } from "../../cluster/message/command.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import type { ClusterStatus } from "../../cluster/message/query.ts";
import type { Messenger } from "../../cluster/net/messenger.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { controllerConfig } from "../../monitor/controller/daemon/controller-config.ts";
import { canMountTmpfs, SmallDisk } from "../monitor/process/small-disk.ts";
import { type NetHost, NetHosts, whyNoNetHosts } from "../osd/process/net-hosts.ts";
import { groupIdOf } from "./firewall.ts";
import type { Ground } from "./schedule.ts";
import { within } from "./within.ts";

const KELP_SCRIPT = fileURLToPath(new URL("../../cli/main.js", import.meta.url));
const HOSTS = 4;
const GATEWAYS = 2;
/** In memory, but only as far as it is used. Much larger than what databases need to clean up. */
const DISK_BYTES = 4 * 2 ** 30;
const ORDER_MS_MAX = 60_000;
const LOOK_MS = 200;
/** Generous, as is every limit here: it only decides how long a failure takes on a machine with much else to do. */
const START_MS_MAX = 240_000;

export interface ChaosClusterOptions {
  readonly directory: string;
  readonly tell: (text: string) => void;
}

export class ChaosCluster {
  readonly directory: string;
  readonly supervisor: Supervisor;
  /** Undefined where hosts cannot have networks of their own. */
  readonly net: NetHosts | undefined;
  readonly disks = new Map<number, SmallDisk>();
  readonly #key: Uint8Array;
  readonly #hasDisks = canMountTmpfs();
  readonly #tree: ZooKeeperClient;
  readonly #messenger: Messenger<ControllerMessage>;
  readonly #controller: ControllerClient;
  #layout: Layout;
  #ready: Ready | undefined;

  private constructor(
    { directory, tell }: ChaosClusterOptions,
    made: { readonly layout: Layout; readonly key: Uint8Array; readonly net: NetHosts | undefined },
  ) {
    this.directory = directory;
    this.#layout = made.layout;
    this.#key = made.key;
    this.net = made.net;
    this.supervisor = new Supervisor({
      program: made.net === undefined ? [process.execPath, KELP_SCRIPT] : ["ip"],
      logDirectory: join(directory, "log"),
      clock: realClock,
      tell,
    });
    // Behind the supervisor's processes, which end the same way.
    process.once("exit", this.#removeDisks);
    this.#tree = this.openSession();
    this.#messenger = cliMessenger<ControllerMessage>(made.key, {
      registry: controllerRegistry,
      handler: { receive: () => {}, answer: async () => ({ message: { type: "notController" } }) },
    });
    this.#controller = new ControllerClient({
      client: this.#tree,
      transport: this.#messenger,
      path: PATHS.controller,
      clock: realClock,
    });
  }

  /** Resolves when S3 serves and every PG is active and clean. */
  static async start(options: ChaosClusterOptions): Promise<ChaosCluster> {
    const { directory, tell } = options;
    const wanted = { port: 0, osds: HOSTS, hosts: HOSTS, gateways: GATEWAYS };
    const settled = await settle(directory, wanted, tell);
    const net = whyNoNetHosts() === undefined ? new NetHosts(HOSTS) : undefined;
    const layout = net === undefined ? settled : spread(settled, net);
    const key = await readClusterKey(keyPath(directory));
    const cluster = new ChaosCluster(options, { layout, key, net });
    try {
      await within(START_MS_MAX, cluster.#begin(tell));
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  get ready(): Ready {
    return present(this.#ready, "a cluster that has started");
  }

  /** `host:port` of each. */
  get gateways(): readonly string[] {
    const { ports, addresses } = this.#layout;
    return Array.from({ length: GATEWAYS }, (_, index) => {
      const name = `gateway.${index + 1}`;
      return `${addresses?.[name] ?? "127.0.0.1"}:${ports[name]}`;
    });
  }

  get ground(): Ground {
    return {
      osds: this.#layout.osds.map(({ id }) => id),
      monitors: this.#layout.monitors,
      gateways: GATEWAYS,
      hosts: HOSTS,
      hasDisks: this.#hasDisks,
      hasNetworks: this.net !== undefined,
    };
  }

  /** Of all that are to run. */
  get daemons(): readonly Daemon[] {
    return daemonsOf(this.#layout, this.directory).map((daemon) => this.#placed(daemon));
  }

  /** A client of the monitors. */
  openSession(): ZooKeeperClient {
    return openTree({
      coordinator: coordinatorOf(this.#layout),
      key: this.#key,
      clock: realClock,
      network: tcpNetwork,
      sessionTimeoutMs: SESSION_MS,
    });
  }

  async status(timeoutMs = ORDER_MS_MAX): Promise<ClusterStatus> {
    const answer = await this.#controller.request({ type: "askStatus" }, { timeoutMs });
    if (answer.type === "status") return answer.status;
    throw new Error(`no status, but ${answer.type}`);
  }

  async map(): Promise<OsdMap> {
    await this.status(); // Waits for the monitors if an earlier fault took them down.
    return await newestMap(this.#tree);
  }

  netHostOf(daemon: string): NetHost {
    return present(this.net, "network namespaces").host(hostOf(this.#layout, daemon) + 1);
  }

  /** Undefined if nothing is wrong: all daemons run, HEALTH_OK, all PGs active and clean. */
  whyNotWell(status: ClusterStatus): string | undefined {
    const { health } = status;
    const gone = this.daemons.find(({ name }) => !this.supervisor.isRunning(name));
    if (gone !== undefined) return `${gone.name} does not run`;
    const missing = whyNotReady(status, { osds: this.#layout.osds.length, isWhole: true });
    if (missing !== undefined || health.status === "HEALTH_OK") return missing;
    return health.checks.map(({ code, summary }) => `${code}: ${summary}`).join("; ");
  }

  /** With the next id, on the host that has the fewest. Resolves with its id when it serves. */
  async addOsd(): Promise<number> {
    const grown = withOsd(this.#layout, this.#emptiestHost());
    const osd = present(grown.osds.at(-1), "the new OSD");
    await this.#change(this.net === undefined ? grown : spread(grown, this.net));
    await this.#giveDisk(osd.id);
    this.supervisor.run(this.#placed(osdDaemon(osd, this.#layout, this.directory)));
    await this.supervisor.serving(`osd.${osd.id}`);
    return osd.id;
  }

  /** As an operator does it: out, and away when nothing needs it any more. */
  async removeOsd(id: number): Promise<void> {
    const osd = osdId(id);
    await this.order({ type: "osdOut", osds: [osd] });
    await this.#insist({ type: "osdSafeToDestroy", osds: [osd] });
    await this.supervisor.kill(`osd.${id}`);
    await this.#insist({ type: "osdPurge", osd, confirm: true });
    await this.#change({
      ...this.#layout,
      osds: this.#layout.osds.filter((each) => each.id !== id),
    });
  }

  /** As an operator asks before a restart. */
  async untilOkToStop(id: number): Promise<void> {
    await this.#insist({ type: "osdOkToStop", osds: [osdId(id)] });
  }

  async close(): Promise<void> {
    await this.#messenger.close(0);
    // A tree that is gone would take no goodbye.
    await Promise.race([this.#tree.close(), delay(SESSION_MS)]);
    await this.supervisor.close();
    this.#removeDisks();
    this.net?.remove();
  }

  async order(command: Command): Promise<void> {
    const message = { type: "command", requestId: randomUUID(), author: "chaos", command } as const;
    const answer = await this.#controller.request(message, { timeoutMs: ORDER_MS_MAX });
    if (answer.type === "commandDone") return;
    const why = answer.type === "refused" ? answer.message : answer.type;
    throw new Refusal(`${command.type}: ${why}`);
  }

  /** Until the cluster lets it happen. */
  async #insist(command: Command): Promise<void> {
    const endMs = performance.now() + 4 * ORDER_MS_MAX;
    for (;;) {
      try {
        return await this.order(command);
      } catch (error) {
        if (!(error instanceof Refusal) || performance.now() > endMs) throw error;
      }
      await delay(LOOK_MS);
    }
  }

  async #begin(tell: (text: string) => void): Promise<void> {
    await writeLayout(this.directory, this.#layout);
    for (const { id } of this.#layout.osds) await this.#giveDisk(id);
    const starter = new LocalCluster({
      directory: this.directory,
      layout: this.#layout,
      key: this.#key,
      tell,
      agent: { register: () => {} },
      supervisor: {
        run: (daemon) => this.supervisor.run(this.#placed(daemon)),
        serving: (name) => this.supervisor.serving(name),
      },
    });
    try {
      this.#ready = await starter.start();
    } finally {
      await starter.close();
    }
    // These OSDs go down, and come back unharmed, more often than any that should have to wait for it or be waited for.
    for (const [name, text] of [
      ["markdown-count-max", "1000"],
      ["heartbeat-grace-max", "5s"],
      ["readmission-delay-max", "10s"],
    ] as const) {
      await setCentral(
        this.#tree,
        { controller: controllerConfig },
        { who: "controller", name, text },
      );
    }
  }

  /** Also one that has none any more: copies need three. */
  #emptiestHost(): string {
    const { osds } = this.#layout;
    const countOn = (name: string): number => osds.filter(({ host }) => host === name).length;
    const hosts = Array.from({ length: HOSTS }, (_, index) => `h${index}`);
    return present(hosts.toSorted((one, other) => countOn(one) - countOn(other))[0], "a host");
  }

  async #change(layout: Layout): Promise<void> {
    await writeLayout(this.directory, layout);
    this.#layout = layout;
  }

  readonly #removeDisks = (): void => {
    process.off("exit", this.#removeDisks);
    for (const disk of this.disks.values()) disk.unmount();
    this.disks.clear();
  };

  async #giveDisk(id: number): Promise<void> {
    if (!this.#hasDisks) return;
    const disk = SmallDisk.mount(DISK_BYTES);
    this.disks.set(id, disk);
    const place = join(this.directory, `osd.${id}`);
    await rm(place, { force: true });
    await symlink(disk.directory, place);
  }

  /** On its host. `ip` becomes the process that it starts, so signals reach that one. */
  #placed(daemon: Daemon): Daemon {
    if (this.net === undefined) return daemon;
    const { namespace } = this.netHostOf(daemon.name);
    const [kind, id] = daemon.name.split(".");
    const group =
      kind === "osd" ? ["setpriv", "--keep-groups", `--regid=${groupIdOf(Number(id))}`] : [];
    const words = [
      "netns",
      "exec",
      namespace,
      ...group,
      process.execPath,
      KELP_SCRIPT,
      ...daemon.words,
    ];
    return { ...daemon, words };
  }
}

class Refusal extends Error {}

/** From 0 on. Monitors begin at the first host and gateways at the last, so that no host has all. */
function hostOf({ osds }: Layout, daemon: string): number {
  const [kind, id] = daemon.split(".");
  if (kind === "mon") return Number(id) - 1;
  if (kind === "gateway") return HOSTS - Number(id);
  const place = osds.find((osd) => osd.id === Number(id));
  return Number(present(place, daemon).host.slice(1));
}

function spread(layout: Layout, net: NetHosts): Layout {
  const names = [
    ...Array.from({ length: layout.monitors }, (_, index) => `mon.${index + 1}`),
    ...Array.from({ length: layout.gateways }, (_, index) => `gateway.${index + 1}`),
    ...layout.osds.map(({ id }) => `osd.${id}`),
  ];
  const addresses = names.map(
    (name) => [name, net.host(hostOf(layout, name) + 1).address] as const,
  );
  return { ...layout, addresses: Object.fromEntries(addresses) };
}
