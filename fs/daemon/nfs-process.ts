/** The shell around an NFS server in a process: its NFS and HTTP ports, and the floating address. */

import { readFile, readlink } from "node:fs/promises";
import { createServer } from "node:net";
import { hostname, networkInterfaces } from "node:os";
import { FloatingIpWatch } from "../../cluster/coordination/floating-address.ts";
import { formatServiceUrl } from "../../cluster/coordination/service-daemon.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { FLOATING_IP_POLL_MS, type FloatingIp, holdsIp } from "../../cluster/net/floating-ip.ts";
import { listenOn } from "../../cluster/net/tcp.ts";
import { addAdmissionMetrics } from "../../cluster/runtime/admission-metrics.ts";
import { serveMetrics } from "../../cluster/runtime/http-port.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import type { GroupMember, OpenPort } from "../server/group-member.ts";
import { addNfsMetrics, type ServerState } from "./nfs-metrics.ts";
import { NfsServer, registerWithRpcbind } from "./nfs-server.ts";
import {
  type NfsPort,
  type OpenNfsOptions,
  openNfsServer,
  startNfsServer,
} from "./start-nfs-server.ts";

export interface RunNfsOptions extends OpenNfsOptions, Pick<NfsPort, "advertise"> {
  readonly listen: string;
  /** Also listens on the endpoint's floating address, and takes over when this host gets it. */
  readonly floatingAddress?: boolean | undefined;
  /** The host in the registered URL. Defaults to the listen address, or else to `host`. */
  readonly publicHost?: string | undefined;
  /** Registers with the host's rpcbind while the server is active. */
  readonly rpcbind?: boolean | undefined;
}

export interface RunningNfsServer {
  readonly name: string;
  /** The address on which the server listens while it is active. */
  readonly address: string;
  /** `nfs://host:port`. */
  readonly url: string;
  readonly metrics: Metrics;
  readonly httpAddress: string | undefined;
  isActive(): boolean;
}

/** Resolves when the server is accepting connections, or has become a standby. */
export async function runNfsServer(options: RunNfsOptions): Promise<RunningNfsServer> {
  const { machine, log, shutdown } = options;
  const opened = await openNfsServer(options);
  const { zookeeper, group, serverOwner, name, meter } = opened;
  const state: ServerState = { group, isActive: false, serving: undefined };
  const metrics = new Metrics();
  const observeAdmission = addAdmissionMetrics(metrics);
  const { observe, onTenureFailure } = addNfsMetrics(metrics, state, meter);
  const serverOptions = { ...machine, serverOwner, log, observe, observeAdmission };
  let member: GroupMember | undefined;
  const httpAddress = await serveMetrics(options, {
    metrics,
    whyNotReady: () => whyNotReady(group, member),
  });
  const address = await choosePort(options.listen);
  const url = formatServiceUrl("nfs", options, address);
  const floatingIp = options.floatingAddress
    ? new FloatingIpWatch().follow(zookeeper, options)
    : undefined;
  const started = await startNfsServer(options, opened, {
    addresses: { address, publicUrl: url, httpAddress },
    endpoint: `${await identifyNetwork()} ${address}`,
    advertise: options.advertise,
    onTenureFailure,
    onActiveChange: (isActive) => {
      state.isActive = isActive;
    },
    listen: async (exports) => {
      const server = new NfsServer({ ...serverOptions, exports });
      const port = await openPort(server, address, floatingIp, options.rpcbind === true);
      state.serving = { server, exports };
      return {
        close: () => {
          state.serving = undefined;
          return port.close();
        },
      };
    },
  });
  member = started.member;
  if (floatingIp !== undefined) {
    const check = () => started.member.setHoldsAddress(holdsIp(floatingIp.current));
    const timer = setInterval(check, FLOATING_IP_POLL_MS);
    shutdown.register({ name: "address check", phase: "drain", close: () => clearInterval(timer) });
  }
  await started.announced;
  return { name, address, url, metrics, httpAddress, isActive: () => state.isActive };
}

/** Only the active server is ready, so that a load balancer can follow it. */
function whyNotReady(group: string, member: GroupMember | undefined): string | undefined {
  if (!member?.isActive) return `standby for group ${group}`;
  return member.isReady ? undefined : "cannot reach the monitors or read the catalog";
}

async function openPort(
  server: NfsServer,
  address: string,
  floatingIp: FloatingIp | undefined,
  usesRpcbind: boolean,
): Promise<OpenPort> {
  const boundAddress = await server.listen(address, floatingIp);
  if (!usesRpcbind) return server;
  try {
    const unregister = await registerWithRpcbind(boundAddress);
    return { close: () => unregister().then(() => server.close()) };
  } catch (error) {
    await server.close();
    throw error;
  }
}

/** Replaces port 0 with a free port. The address must stay the same while the process runs. */
async function choosePort(address: string): Promise<string> {
  if (parseAddress(address).port !== 0) return address;
  const listener = await listenOn(createServer(), address);
  await listener.close();
  return listener.address;
}

/** Identifies the network stack. Containers can share a host name without sharing their ports. */
async function identifyNetwork(): Promise<string> {
  try {
    const bootId = await readFile("/proc/sys/kernel/random/boot_id", "utf8");
    return `${bootId.trim()} ${await readlink("/proc/self/ns/net")}`;
  } catch {
    const external = Object.values(networkInterfaces())
      .flat()
      .find((each) => each?.internal === false);
    return `${hostname()} ${external?.address}`;
  }
}
