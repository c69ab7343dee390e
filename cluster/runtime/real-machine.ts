/** The production environment. Only the shells around daemons and commands import it. */
import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { performance } from "node:perf_hooks";
import { withInProcessStreams } from "../net/in-process-network.ts";
import { LOCAL_SOCKET_PROTOCOLS } from "../net/local-socket.ts";
import { tcpNetwork } from "../net/tcp.ts";
import type { Machine, System } from "./machine.ts";
import { createMachineGauge } from "./machine-load.ts";
import { readMaxOpenFiles } from "./open-files.ts";
import { realClock } from "./real-clock.ts";

export const REAL_MACHINE: Machine = {
  clock: realClock,
  network: tcpNetwork,
  randomBytes,
  system: {
    variables: process.env,
    readHostName: hostname,
    localSocketProtocols: LOCAL_SOCKET_PROTOCOLS,
    readMaxOpenFiles,
    createLoadGauge,
  },
};

/** Returns a machine for several daemons in this process, which then connect to each other in memory. */
export function createSharedMachine(): Machine {
  return { ...REAL_MACHINE, network: withInProcessStreams(tcpNetwork, realClock) };
}

function createLoadGauge(): ReturnType<System["createLoadGauge"]> {
  const measureMachine = createMachineGauge();
  let previous = performance.eventLoopUtilization();
  return async () => {
    const { utilization } = performance.eventLoopUtilization(previous);
    previous = performance.eventLoopUtilization();
    return { utilization, machine: await measureMachine() };
  };
}
