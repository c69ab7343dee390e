/**
 * Starts a gateway (the counterpart of radosgw) on any machine: its connections to the cluster, the
 * services that handle requests, and its jobs. Gateways are stateless, so any number of them can
 * start and stop at any time.
 */
import { ClusterClient } from "../../client/cluster-client.ts";
import { createDamageReporter } from "../../client/damage-reports.ts";
import type { OsdFilter } from "../../client/local-reader.ts";
import { readTrustedAuthorities } from "../../cluster/auth/https-certificate.ts";
import { peerName } from "../../cluster/base/ids.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { LoadMeter } from "../../cluster/coordination/load-meter.ts";
import { reportDaemonLoad } from "../../cluster/coordination/load-reporter.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { httpUrlOf, RegistrationWatch } from "../../cluster/coordination/registration.ts";
import {
  announceService,
  joinCluster,
  type ServiceAddresses,
  type ServiceOptions,
} from "../../cluster/coordination/service-daemon.ts";
import { controllerRegistry } from "../../cluster/message/controller.ts";
import { clientRegistry } from "../../cluster/message/osd-op.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { randomHex } from "../../cluster/runtime/machine.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { unwrapRelayed } from "../http/dashboard-access.ts";
import { ServedEndpoint } from "../http/served-endpoint.ts";
import { clockCheck } from "../jobs/clock-check.ts";
import { type GatewayJob, startGatewayJobs } from "../jobs/gateway-jobs.ts";
import { SurveyResponder, type SurveyResponderOptions } from "../jobs/read-survey.ts";
import { openIssuers } from "../oidc/issuers.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import { STANDARD } from "../service/storage-classes.ts";
import { createRootMarker, openPools } from "../store/pools.ts";
import { UserDirectory } from "../users/user-directory.ts";
import { UserSeal } from "../users/user-seal.ts";
import { type AssemblyOptions, assembleGateway, createReplicationJob } from "./assemble-gateway.ts";
import { createHistoryJob, createJobs, createPlanJob } from "./job-list.ts";
import { watchConfig } from "./watch-config.ts";

export const GATEWAY_SESSION_TIMEOUT_MS = 10_000;

export interface OpenGatewayOptions extends AssemblyOptions, ServiceOptions {
  /** Recognizes the OSDs that reads should prefer. */
  readonly isLocalOsd: OsdFilter;
}

/** What passes requests to a gateway. In production it is an HTTP server. */
export interface GatewayPort<Bound> {
  /** Jobs that run in addition to the gateway's own. */
  readonly jobs: readonly GatewayJob[];
  /** Starts accepting requests. */
  listen(): Promise<Bound & { readonly registered: Omit<ServiceAddresses, "name"> }>;
}

export type OpenedGateway = Awaited<ReturnType<typeof openGateway>>;

/** Resolves when the gateway can handle requests. A worker process needs no more than this. */
export async function openGateway(options: OpenGatewayOptions) {
  const { machine, shutdown, fail, host } = options;
  const zookeeper = await joinCluster("gateway", options);
  const parts = await openParts(options, zookeeper);
  const { name, client, controller, pools, roots, config, served } = parts;
  const { gateway, stripes, readers, storage, ownJobs } = assembleGateway(options, parts, served);
  const index = { client, pool: pools.index, stripes, ...roots };
  const jobs = [
    ...createJobs({ gateway, storage, controller, config }, index),
    createHistoryJob({ ...index, buckets: gateway.buckets }, zookeeper, parts),
    createPlanJob(storage, { ...index, buckets: gateway.buckets }, parts),
    ...ownJobs,
    createReplicationJob(gateway, parts, zookeeper),
    clockCheck(zookeeper, machine.clock, host),
  ];
  await respondToSurveys(shutdown, { zookeeper, name, readers, fail });
  return { ...parts, zookeeper, gateway, jobs, collector: { ...index, clock: machine.clock } };
}

/** Starts the jobs and the port, and registers the gateway. Resolves like `port.listen`. */
export async function startGateway<Bound>(
  options: OpenGatewayOptions,
  { zookeeper, name, client, pools, jobs }: OpenedGateway,
  port: GatewayPort<Bound>,
) {
  const { log, shutdown, fail, host } = options;
  const mayHaveReverted = () => client.mayHaveReverted(pools.index);
  const metadata = { mayHaveReverted, nextMap: () => client.nextMap() };
  const runnerOptions = {
    client: zookeeper,
    log,
    label: `gateway on ${host}`,
    name,
    metadata,
    fail,
  };
  const jobRunner = startGatewayJobs(runnerOptions, [...jobs, ...port.jobs]);
  shutdown.register({ name: "jobs", phase: "stop accepting", close: () => jobRunner.stop() });
  const bound = await port.listen();
  announceService("gateway", options, zookeeper, { ...bound.registered, name });
  return bound;
}

async function openParts(options: OpenGatewayOptions, zookeeper: ZooKeeperClient) {
  const { machine, keyring, log, shutdown, fail } = options;
  // The name prefixes every ID that this process generates, so it must be unique.
  const name = randomHex(machine, 8);
  const endpoint = { machine, name: peerName(`gateway.${name}`), keyring, log, fail };
  const client = new ClusterClient({
    client: zookeeper,
    clock: machine.clock,
    log,
    attach: createDeferredMessenger({ ...endpoint, registry: clientRegistry }).attach,
    isLocalOsd: options.isLocalOsd,
    onFailure: fail,
  });
  shutdown.register({ name: "cluster client", phase: "drain", close: () => client.close() });
  let count = 0;
  // IDs have a fixed length, because the index finds the parts of an upload by ID prefix.
  const newId = (): string => `${name}.${(count++).toString(36).padStart(8, "0")}`;
  const config = await watchConfig(options, { client: zookeeper, daemon: endpoint.name });
  const { plan } = await client.ready();
  const isDataPoolOptional =
    plan !== undefined || config.values.storageClasses?.has(STANDARD) === true;
  const controller = openController(options, endpoint, zookeeper);
  const pools = await openPools({ zookeeper, client, controller, newId, isDataPoolOptional });
  const users = await openUsers(options, zookeeper);
  const metrics = new Metrics();
  const meter = new LoadMeter("s3", "swift");
  const load = { name: "a gateway", meter, controller };
  reportDaemonLoad({ ...options, ...load });
  const served = await watchEndpoint(options, zookeeper);
  const dashboard = watchDashboards(options, zookeeper, served);
  const roots = {
    marker: createRootMarker(zookeeper, pools.index),
    reportDamage: createDamageReporter({ client: zookeeper, role: "gateway", log }),
  };
  const cluster = { client, controller, pools, roots, issuers: openIssuers(zookeeper, log) };
  return { ...cluster, name, users, config, metrics, meter, served, dashboard, newId };
}

async function watchEndpoint(
  { keyring, log, shutdown, fail }: OpenGatewayOptions,
  client: ZooKeeperClient,
): Promise<ServedEndpoint> {
  const endpoint = new ServedEndpoint(keyring, { client, log, onFailure: fail });
  shutdown.register({ name: "endpoint", phase: "drain", close: () => endpoint.stop() });
  await endpoint.loaded;
  return endpoint;
}

function watchDashboards(
  { keyring, log, shutdown, fail }: OpenGatewayOptions,
  client: ZooKeeperClient,
  endpoint: ServedEndpoint,
): NonNullable<Gateway["dashboard"]> {
  const options = { client, log, onChange: () => {}, onFailure: fail };
  const watch = new RegistrationWatch({ ...options, kind: "dashboard" });
  shutdown.register({ name: "dashboards", phase: "drain", close: () => watch.stop() });
  return {
    unwrap: (request) => unwrapRelayed(keyring, request),
    readAuthorities: () => readTrustedAuthorities(keyring),
    listUrls: () =>
      endpoint.current?.dashboardUrl
        ? [endpoint.current.dashboardUrl]
        : [...watch.daemons.values()].map((daemon) => httpUrlOf(daemon)).toSorted(),
  };
}

async function openUsers(
  { keyring, log, shutdown, fail }: OpenGatewayOptions,
  zookeeper: ZooKeeperClient,
): Promise<UserDirectory> {
  const seal = new UserSeal(keyring);
  const users = new UserDirectory({ client: zookeeper, seal, log, onFailure: fail });
  shutdown.register({ name: "users", phase: "drain", close: () => users.stop() });
  await users.loaded();
  return users;
}

function respondToSurveys(shutdown: Shutdown, options: SurveyResponderOptions): Promise<void> {
  const responder = new SurveyResponder(options);
  shutdown.register({ name: "surveys", phase: "drain", close: () => responder.stop() });
  return responder.enrolled();
}

function openController(
  { machine, shutdown }: OpenGatewayOptions,
  endpoint: Omit<Parameters<typeof createDeferredMessenger>[0], "registry">,
  client: ZooKeeperClient,
): ControllerClient {
  const transport = createDeferredMessenger({
    ...endpoint,
    registry: controllerRegistry,
  }).messenger;
  shutdown.register({ name: "controller client", phase: "drain", close: () => transport.close(0) });
  return new ControllerClient({ client, transport, path: PATHS.controller, clock: machine.clock });
}
