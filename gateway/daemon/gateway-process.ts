/** Shell: everything that a gateway's process is made of. It keeps nothing itself, so any number of them can run and stop. */

import { randomBytes, randomInt } from "node:crypto";
import { assert } from "../../cluster/base/assert.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { type PoolId, peerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { ClusterClient } from "../../cluster/client/cluster-client.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { openTree } from "../../cluster/coordination/identity.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import { waitForCluster } from "../../cluster/coordination/wait-for-cluster.ts";
import { controllerRegistry } from "../../cluster/message/controller.ts";
import { clientRegistry } from "../../cluster/message/osd-op.ts";
import type { HealthReport } from "../../cluster/message/query.ts";
import { earlyMessenger } from "../../cluster/net/early-messenger.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import { HttpPort } from "../../cluster/runtime/http-port.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { AdminServerOptions } from "../admin/server.ts";
import { S3Server } from "../http/server.ts";
import { clockCheck } from "../jobs/clock-check.ts";
import { Janitor, type Job } from "../jobs/janitor.ts";
import { runLifecycle } from "../jobs/lifecycle-run.ts";
import { SurveyResponder, type SurveyResponderOptions } from "../jobs/read-survey.ts";
import { Authenticator } from "../s3/auth/authenticator.ts";
import { DocumentBudgets } from "../s3/body/read-document.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import type { PublicUrl } from "../s3/protocol/public-url.ts";
import { XmlParseQueue } from "../s3/xml/xml-parse-queue.ts";
import { Buckets } from "../store/buckets.ts";
import { collect } from "../store/collector.ts";
import { withRequestTimeout } from "../store/operation.ts";
import { openPools } from "../store/pools.ts";
import { Quotas } from "../store/quotas.ts";
import { Readers } from "../store/readers.ts";
import { UploadShares } from "../store/upload-shares.ts";
import { UserDirectory } from "../users/user-directory.ts";
import { UserSeal } from "../users/user-seal.ts";
import { UserStore } from "../users/user-store.ts";
import { addGatewayMetrics } from "./gateway-metrics.ts";

export const GATEWAY_SESSION_TIMEOUT_MS = 10_000;
const HEALTH_MS = 10_000;
const COLLECT_EVERY_MS = 60_000;
const LIFECYCLE_EVERY_MS = 3_600_000;
/** Where a day is short, for tests, rules are looked at several times in it. */
const RUNS_PER_DAY = 10;
const NONCE_MAX = 2 ** 48 - 1;

export interface RunGatewayOptions {
  readonly coordinator: string;
  readonly key: Uint8Array;
  readonly listen: string;
  /** Where the admin API is, if it is to be there. */
  readonly admin: string | undefined;
  /** Where metrics and readiness are, if they are to be there. */
  readonly http: string | undefined;
  /** Whose buckets can be named by the host. */
  readonly domains: readonly string[];
  /** Under which clients reach it through proxies. */
  readonly publicUrls: readonly PublicUrl[];
  readonly region: string;
  readonly dayMs: number;
  readonly host: string;
  readonly sessionTimeoutMs: number;
  readonly version: string;
  readonly log: Log;
  readonly shutdown: Shutdown;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
}

export interface RunningGateway {
  readonly name: string;
  readonly address: string;
  readonly adminAddress: string | undefined;
  readonly httpAddress: string | undefined;
}

/** Resolves when it serves. */
export async function runGateway(options: RunGatewayOptions): Promise<RunningGateway> {
  const { key, log, shutdown, fail, host, version, publicUrls } = options;
  const tree = await joinCluster(options);
  // With it begin the ids of all that it writes, so it is of this process alone.
  const name = toHex(randomBytes(8));
  const place = { name: peerName(`gateway.${name}`), clusterKey: key, log, fail };
  const client = new ClusterClient({
    client: tree,
    clock: realClock,
    log,
    attach: earlyMessenger({ ...place, registry: clientRegistry }).attach,
    onFailure: fail,
  });
  shutdown.register({
    name: "cluster client",
    phase: "finish running",
    close: () => client.close(),
  });
  let count = 0;
  // All are of one length, so that none is the beginning of another: the index finds the parts of an upload by that.
  const newId = (): string => `${name}.${(count++).toString(36).padStart(8, "0")}`;
  const pools = await askController({ place, tree }, (controller) =>
    openPools({ tree, client, controller, newId }),
  );
  const users = await openUsers(options, tree);
  const requestClient = withRequestTimeout(client);
  const indexPool = { client: requestClient, pool: pools.index };
  const buckets = new Buckets({ ...indexPool, clock: realClock, newId });
  const metrics = new Metrics();
  // They watch the whole process, which is not the gateway's where nobody asks for them.
  if (options.http !== undefined || options.admin !== undefined) metrics.addProcessMetrics();
  const gateway: Gateway = {
    buckets,
    quotas: new Quotas(buckets, realClock),
    stripes: { client: requestClient, pool: pools.data },
    uploads: new UploadShares(),
    documents: new DocumentBudgets(),
    xmlQueue: new XmlParseQueue(),
    readers: new Readers({ client, clock: realClock, pool: pools.index, name, log }),
    users,
    authenticator: new Authenticator({ keyOf: (id) => users.byAccessKey(id), publicUrls }),
    clock: realClock,
    log,
    newId,
    region: options.region,
    domains: options.domains,
    publicUrls,
    dayMs: options.dayMs,
    observe: addGatewayMetrics(metrics),
  };
  const health = () => askController({ place, tree }, askHealth);
  const jobs = [...jobsOf(gateway, client, pools.index, health), clockCheck(tree, realClock, host)];
  const janitor = new Janitor({ tree, clock: realClock, log, name, fail, jobs });
  shutdown.register({ name: "janitor", phase: "stop accepting", close: () => janitor.stop() });
  await respondToSurveys(shutdown, { tree, name, readers: gateway.readers, fail });
  const server = new S3Server({ gateway, listen: options.listen });
  const address = await server.listen();
  shutdown.register({ name: "S3 port", phase: "stop accepting", close: () => server.close() });
  const httpAddress = await openHttp(options, metrics, users);
  const adminAddress = await openAdmin(options, {
    gateway,
    metrics,
    store: new UserStore({ client: tree, seal: new UserSeal(key), randomBytes }),
    listing: { client, pool: pools.index },
    health,
  });
  const registration = registerDaemon({
    client: tree,
    kind: "gateway",
    name,
    daemon: { address, nonce: randomInt(1, NONCE_MAX), host, version, uuid: name },
    onFailure: fail,
  });
  shutdown.register({
    name: "registration",
    phase: "stop accepting",
    close: () => registration.stop(),
  });
  return { name, address, adminAddress, httpAddress };
}

async function joinCluster(options: RunGatewayOptions): Promise<ZooKeeperClient> {
  const { coordinator, key, sessionTimeoutMs, log, shutdown } = options;
  const tree = openTree({
    coordinator,
    key,
    clock: realClock,
    network: tcpNetwork,
    sessionTimeoutMs,
    log,
    onStatus: ({ status, reason }) => log.info(`session: ${status}`, { reason }),
  });
  shutdown.register({ name: "session", phase: "close stores", close: () => tree.close() });
  await waitForCluster(tree, { log, shutdown, clock: realClock });
  return tree;
}

async function openUsers(
  { key, log, shutdown, fail }: RunGatewayOptions,
  tree: ZooKeeperClient,
): Promise<UserDirectory> {
  const seal = new UserSeal(key);
  const users = new UserDirectory({ client: tree, seal, log, onFailure: fail });
  shutdown.register({ name: "users", phase: "finish running", close: () => users.stop() });
  await users.loaded();
  return users;
}

function respondToSurveys(shutdown: Shutdown, options: SurveyResponderOptions): Promise<void> {
  const responder = new SurveyResponder(options);
  shutdown.register({ name: "surveys", phase: "finish running", close: () => responder.stop() });
  return responder.enrolled();
}

function jobsOf(
  gateway: Gateway,
  client: ClusterClient,
  pool: PoolId,
  health: () => Promise<HealthReport>,
): readonly Job[] {
  const hasClockSkew = async () =>
    (await health()).checks.some(({ code }) => code === "CLOCK_SKEW");
  const { clock, dayMs, stripes } = gateway;
  return [
    {
      name: "the collector",
      everyMs: COLLECT_EVERY_MS,
      failureCode: "GC_FAILED",
      run: (signal, alerts) => collect({ client, clock, pool, stripes, alerts }, signal),
    },
    {
      name: "the lifecycle run",
      everyMs: Math.min(dayMs / RUNS_PER_DAY, LIFECYCLE_EVERY_MS),
      failureCode: "LIFECYCLE_FAILED",
      run: (signal, alerts) =>
        runLifecycle({ gateway, client, pool, alerts, hasClockSkew }, signal),
    },
  ];
}

async function openHttp(
  { http, shutdown }: RunGatewayOptions,
  metrics: Metrics,
  users: UserDirectory,
): Promise<string | undefined> {
  if (http === undefined) return undefined;
  const whyNotReady = () => (users.isTrusted ? undefined : "it has heard of no users for too long");
  const port = new HttpPort({ metrics, whyNotReady });
  const address = await port.listen(http);
  shutdown.register({ name: "http port", phase: "stop accepting", close: () => port.close() });
  return address;
}

async function openAdmin(
  { admin, shutdown }: RunGatewayOptions,
  options: AdminServerOptions,
): Promise<string | undefined> {
  if (admin === undefined) return undefined;
  // Half of all code that a gateway reads, which those without the API need not wait for.
  const { AdminServer } = await import("../admin/server.ts");
  const server = await AdminServer.create(options);
  const address = await server.listen(admin);
  shutdown.register({ name: "admin port", phase: "stop accepting", close: () => server.close() });
  return address;
}

async function askHealth(controller: ControllerClient): Promise<HealthReport> {
  const answer = await controller.request({ type: "askHealth" }, { timeoutMs: HEALTH_MS });
  assert(answer.type === "health", "the controller answers what it was asked");
  return answer.health;
}

interface ControllerPlace {
  readonly place: Omit<Parameters<typeof earlyMessenger>[0], "registry">;
  readonly tree: ZooKeeperClient;
}

/** Seldom, so no connection is kept for it. */
async function askController<T>(
  { place, tree: client }: ControllerPlace,
  ask: (controller: ControllerClient) => Promise<T>,
): Promise<T> {
  const { messenger: transport } = earlyMessenger({ ...place, registry: controllerRegistry });
  const path = PATHS.controller;
  try {
    return await ask(new ControllerClient({ client, transport, path, clock: realClock }));
  } finally {
    await transport.close(0);
  }
}
