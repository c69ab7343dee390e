/** Starts a block server on any machine: its connection and its jobs. It keeps no local state. */
import { CATALOG_OBJECT } from "../../client/record-catalog.ts";
import { processIo } from "../../client/service-connection.ts";
import { deriveChapKeys } from "../../cluster/auth/secrets.ts";
import { TextSeal } from "../../cluster/auth/text-seal.ts";
import { LoadMeter } from "../../cluster/coordination/load-meter.ts";
import { NBD_METRICS_PATH } from "../../cluster/coordination/paths.ts";
import {
  announceService,
  joinCluster,
  reportServiceLoad,
  type ServiceAddresses,
  type ServiceOptions,
} from "../../cluster/coordination/service-daemon.ts";
import { createConversionJob } from "../../cluster/jobs/conversion-job.ts";
import { limitConnections } from "../../cluster/net/limited-network.ts";
import { randomHex } from "../../cluster/runtime/machine.ts";
import { BlockConnection } from "../connect/connect.ts";
import { resealChapSecrets } from "../volume/initiators.ts";
import { PendingWorkSweep } from "./sweep.ts";

export const BLOCK_SESSION_TIMEOUT_MS = 10_000;

export type OpenedBlockServer = Awaited<ReturnType<typeof openBlockServer>>;

/** Resolves when the server can attach volumes. */
export async function openBlockServer(options: ServiceOptions) {
  const { keyring, log, shutdown, fail, host } = options;
  const zookeeper = await joinCluster("nbd", options);
  const machine = { ...options.machine, network: limitConnections(options.machine.network) };
  const io = processIo({ machine, keyring, log, fail });
  const connection = new BlockConnection({ zookeeper, io, log, fail, label: `nbd on ${host}` });
  shutdown.register({ name: "cluster client", phase: "drain", close: () => connection.close() });
  // Without a map, every volume would appear to be missing.
  await connection.client.ready();
  const { volumes } = connection;
  const jobs = connection.createJobRunner(NBD_METRICS_PATH, CATALOG_OBJECT);
  // A server that cannot open its ports never reaches `announceBlockServer`.
  shutdown.register({ name: "early jobs", phase: "drain", close: () => jobs.stop() });
  const sweep = new PendingWorkSweep({ volumes, jobs, log });
  shutdown.register({ name: "pending work", phase: "stop accepting", close: () => sweep.stop() });
  const seal = new TextSeal(deriveChapKeys(keyring), machine);
  const reseal = (signal: AbortSignal) => resealChapSecrets(volumes.catalog, seal, signal);
  jobs.start(createConversionJob("CHAP secret encryption", reseal));
  const meter = new LoadMeter("nbd", "iscsi");
  reportServiceLoad(options, zookeeper, { name: "a block server", meter });
  return { zookeeper, volumes, jobs, seal, meter };
}

/** Registers a server whose ports are open, and makes a shutdown stop its jobs before those ports. */
export function announceBlockServer(
  options: ServiceOptions,
  { zookeeper, jobs }: OpenedBlockServer,
  addresses: Omit<ServiceAddresses, "name">,
) {
  const name = randomHex(options.machine, 8);
  const registration = announceService("nbd", options, zookeeper, { ...addresses, name });
  options.shutdown.register({ name: "jobs", phase: "stop accepting", close: () => jobs.stop() });
  return { name, registration };
}
