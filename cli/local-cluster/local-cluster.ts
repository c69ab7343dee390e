/**
 * A whole cluster on this machine, from its data directory to a gateway that serves. All daemons start at once and wait for each
 * other by themselves: reading their code takes longer than anything that they do then.
 */
import { setTimeout as delay } from "node:timers/promises";
import { openTree } from "../../cluster/coordination/identity.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { withControllerClient } from "../connect/controller-client.ts";
import type { Agent } from "./agent.ts";
import { daemonsOf, SESSION_MS } from "./daemons.ts";
import { addressOf, coordinatorOf, hostCount, type Layout } from "./layout.ts";
import { prepareCluster } from "./prepare-cluster.ts";
import { whyNotReady } from "./readiness.ts";
import type { Ready } from "./ready-report.ts";
import type { Supervisor } from "./supervisor.ts";

/** Between two questions whether all PGs are clean: nobody announces it. */
const LOOK_MS = 100;
/** Longer than that only what went wrong before takes, and S3 serves meanwhile. */
const CLEAN_MS_MAX = 30_000;

export interface LocalClusterOptions {
  readonly directory: string;
  readonly layout: Layout;
  readonly key: Uint8Array;
  readonly supervisor: Pick<Supervisor, "run" | "serving">;
  readonly tell: (text: string) => void;
  readonly agent: Pick<Agent, "register">;
}

export class LocalCluster {
  readonly #options: LocalClusterOptions;
  readonly #tree: ZooKeeperClient;

  constructor(options: LocalClusterOptions) {
    const { layout, key } = options;
    this.#options = options;
    this.#tree = openTree({
      coordinator: coordinatorOf(layout),
      key,
      clock: realClock,
      network: tcpNetwork,
      sessionTimeoutMs: SESSION_MS,
    });
  }

  /** Resolves when S3 serves and every PG is active and clean. */
  async start(): Promise<Ready> {
    const { directory, layout, key, supervisor, agent } = this.#options;
    const daemons = daemonsOf(layout, directory);
    for (const daemon of daemons) supervisor.run(daemon);
    await this.#tree.connected();
    const about = { id: layout.id, key, hostCount: hostCount(layout) };
    const { accessKey, secretKey } = await prepareCluster(this.#tree, about);
    agent.register(this.#tree);
    await Promise.all(daemons.map(({ name }) => supervisor.serving(name)));
    await this.#untilClean();
    const endpoint = `http://${addressOf(layout, "gateway.1")}`;
    return {
      s3: { endpoint, accessKey, secretKey: secretKey.reveal() },
      zookeeper: coordinatorOf(layout),
      admin: `http://${addressOf(layout, "gateway.1 admin")}`,
      dir: directory,
    };
  }

  async close(): Promise<void> {
    await this.#tree.close();
  }

  async #untilClean(): Promise<void> {
    const { layout, key, tell } = this.#options;
    const running = layout.osds.filter(({ isKilled }) => !isKilled);
    const wanted = { osds: running.length, isWhole: running.length === layout.osds.length };
    const endMs = performance.now() + CLEAN_MS_MAX;
    await withControllerClient({ client: this.#tree, key }, async (controller) => {
      for (;;) {
        const answer = await controller.request({ type: "askStatus" });
        const why = answer.type === "status" ? whyNotReady(answer.status, wanted) : answer.type;
        if (why === undefined) return;
        if (performance.now() > endMs) {
          tell(`not all is well yet: ${why}; kelp status shows how it goes on`);
          return;
        }
        await delay(LOOK_MS);
      }
    });
  }
}
