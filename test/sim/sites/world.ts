/** Two in-memory clusters, their gateways, and the unreliable link between them. */
import type { S3Client } from "../../../client/s3/s3-client.ts";
import type { HttpResponse, SignedRequest } from "../../../client/s3/transport.ts";
import { toHex } from "../../../cluster/base/bytes.ts";
import { randomBytes, randomChance, randomFloat, randomPick } from "../../../cluster/base/prng.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { connectRemote, type Remote } from "../../../gateway/remotes/remote.ts";
import { REPLICA_HEADER } from "../../../gateway/service/replica-protocol.ts";
import { callIndex } from "../../../gateway/store/operation.ts";
import {
  type AssembledGateway,
  assembleGateway,
  createUserIndex,
} from "../../gateway/http/assembled-gateway.ts";
import { transportTo } from "../../gateway/replication/transport.ts";
import {
  DATA_POOL,
  FakeClient,
  FakeCluster,
  INDEX_POOL,
} from "../../gateway/store/fake-cluster.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { WALL_START_MS } from "../engine/incarnation.ts";
import { type SimEnv, type SimNode, sleepRandom } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import { failOnUnexpectedErrors } from "../gateway/gateway-node.ts";
import { History, otherThan, type SiteName } from "./history.ts";

const OSD_LATENCY_MS_MEAN = 2;
const LINK_LATENCY_MS_MEAN = 40;
const OSD_STALL_MS_MEAN = 1_500;
const OSD_STALL_CHANCE = 0.01;
/** A delayed request often arrives after its retry, or after a failover. */
const LINK_STALL_MS_MEAN = 8_000;
const LINK_TIMEOUT_MS = 3_000;

export const SCRUB_INTERVAL_MS = 20_000;
export const BUCKET = { tenant: "", name: "bucket" };
export const OWNER = "alice";
/** Each cluster's remote is the other one. Its user has only a `replicate` grant there. */
export const REMOTE: Remote = {
  id: "peer",
  name: "peer",
  url: "http://s3.test",
  region: "us-east-1",
  accessKey: "peer",
  secretKey: new Secret("peer"),
  grants: [],
};

export type Env = SimEnv<never>;
export type Gateway = AssembledGateway<FakeClient>;

interface Site {
  cluster: FakeCluster;
  /** Clients stay away from a new bucket, because only an empty one can become a replica. */
  hasClients: boolean;
  readonly nodes: SimNode[];
  /** The latest incarnation of each node. One that has crashed never responds. */
  readonly gateways: Map<string, Gateway>;
}

export class World {
  readonly simulation: Simulation;
  readonly history: History;
  readonly keys: readonly string[];
  readonly sites: Readonly<Record<SiteName, Site>>;
  /** Site b does not identify itself as Kelp, and has no clients. */
  readonly isPlain: boolean;
  /** Whether the target loses versions and executes late requests. If not, no scrub hides mistakes. */
  readonly isLossy: boolean;
  isLinkCut = false;
  readonly #linkFaultChance: number;
  /** Serializes each operation with the history's reads of its effect. */
  #lastOperation: Promise<unknown> = Promise.resolve();

  constructor(simulation: Simulation, isPlain: boolean) {
    this.isPlain = isPlain;
    this.isLossy = !isPlain || simulation.choose("lossy", 0, 1) === 1;
    this.simulation = simulation;
    this.history = new History(simulation.reportViolation, isPlain);
    this.keys = [..."abcdefgh"].slice(0, simulation.choose("keys", 3, 8));
    this.#linkFaultChance = simulation.choose("link faults %", 0, 8) / 100;
    const createSite = () => ({
      cluster: this.#createCluster(),
      hasClients: false,
      nodes: [],
      gateways: new Map(),
    });
    this.sites = { a: createSite(), b: createSite() };
  }

  #createCluster(): FakeCluster {
    return new FakeCluster({ wallMs: () => WALL_START_MS + this.simulation.scheduler.nowMs });
  }

  /** Destroys a site's cluster, and starts an empty one at the same address. */
  replaceCluster(name: SiteName): void {
    const site = this.sites[name];
    for (const node of site.nodes) node.crash("silence");
    site.cluster = this.#createCluster();
    site.hasClients = false;
    this.history.forgetCluster(name);
    for (const node of site.nodes) node.start();
  }

  /** Returns a function that stops the site's cluster, and starts it from its present state. */
  saveImage(name: SiteName): () => void {
    const { cluster, nodes } = this.sites[name];
    const steps = [cluster.saveImage(), this.history.saveImage(name)];
    return () => {
      for (const node of nodes) node.crash("silence");
      for (const restore of steps) restore();
      for (const node of nodes) node.start();
    };
  }

  /** Assembles a gateway with empty caches. */
  openGateway(env: Env, site: SiteName): Gateway {
    const { cluster } = this.sites[site];
    const [client, direct] = [new FakeClient(cluster), new FakeClient(cluster)];
    const stallChance = this.isLossy || site === "a" ? OSD_STALL_CHANCE : 0;
    const delay = () =>
      sleepRandom(env, this.#isFaulty(stallChance) ? OSD_STALL_MS_MEAN : OSD_LATENCY_MS_MEAN);
    const delayResponse = <T>(response: T) => delay().then(() => response);
    client.operate = async (address, steps, options) => {
      await delay();
      const operation = this.#lastOperation.then(async () => {
        const result = await direct.operate(address, steps, options);
        if (result.type === "failed") return result;
        await this.history
          .observe(site, steps[0], (...call) => callIndex(direct, address, ...call))
          .catch((error: unknown) => this.simulation.reportCrash(error));
        return result;
      });
      this.#lastOperation = operation;
      return await operation.then(delayResponse);
    };
    client.list = (...args) => direct.list(...args).then(delayResponse);
    return assembleGateway({
      client,
      clock: env.clock,
      log: failOnUnexpectedErrors(env.log, this.simulation.reportViolation),
      pools: { index: INDEX_POOL, data: DATA_POOL },
      name: toHex(randomBytes(env.prng, 4)),
      users: createUserIndex({ [OWNER]: "", [REMOTE.accessKey]: "" }),
      marker: cluster.marker,
      isUnbatched: true,
    });
  }

  /** Returns a client of the other site. */
  connect(env: Env, from: SiteName): S3Client {
    const transport = {
      send: (request: SignedRequest) => this.#send(env, otherThan(from), request),
      close() {},
    };
    const asOwner = { ...REMOTE, accessKey: OWNER, secretKey: new Secret(OWNER) };
    return connectRemote(this.isPlain ? asOwner : REMOTE, {
      transport,
      clock: env.clock,
      random: () => randomFloat(env.prng),
    });
  }

  async #send({ clock }: Env, to: SiteName, request: SignedRequest): Promise<HttpResponse> {
    const { prng, isHealed } = this.simulation;
    const body: Uint8Array[] = [];
    for await (const chunk of request.body) body.push(chunk);
    request.signal.throwIfAborted();
    const isLost = () => (this.isLinkCut && !isHealed()) || this.#isFaulty(this.#linkFaultChance);
    const gateways = [...this.sites[to].gateways.values()];
    return await new Promise((resolve, reject) => {
      const timer = clock.after(LINK_TIMEOUT_MS, () => reject(new Error("no response")));
      if (gateways.length === 0 || isLost()) return;
      const gateway = randomPick(prng, gateways);
      const isStalled = this.isLossy && this.#isFaulty(this.#linkFaultChance);
      const deliver = async () => {
        if (isStalled && isHealed()) return;
        // The sender cannot cancel an in-flight request.
        const { signal } = new AbortController();
        const response = await transportTo(gateway).send({ ...request, body, signal });
        if (isLost()) return this.history.count("lost responses");
        if (this.isPlain) response.headers = { ...response.headers, [REPLICA_HEADER]: undefined };
        timer.cancel();
        clock.after(randomExponential(prng, LINK_LATENCY_MS_MEAN), () => resolve(response));
      };
      const delayMs = randomExponential(
        prng,
        isStalled ? LINK_STALL_MS_MEAN : LINK_LATENCY_MS_MEAN,
      );
      gateway.clock.after(delayMs, () => void deliver());
    });
  }

  #isFaulty(chance: number): boolean {
    return !this.simulation.isHealed() && randomChance(this.simulation.prng, chance);
  }
}
