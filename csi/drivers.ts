/**
 * Starts the CSI drivers. Block and shared volumes have a driver each, because a driver announces
 * one set of features and one node ID. One process serves both.
 */
import { Initiator } from "../block/initiator/initiator.ts";
import { runProgram } from "../block/initiator/programs.ts";
import type { Log } from "../cluster/base/log.ts";
import { Poller } from "../cluster/base/poller.ts";
import { realClock } from "../cluster/runtime/real-clock.ts";
import type { Shutdown } from "../cluster/runtime/shutdown.ts";
import { AdminClient, type Credentials } from "./controller/admin-client.ts";
import { createBlockController } from "./controller/block.ts";
import { createSharedController } from "./controller/shared.ts";
import { createBlockNode } from "./node/block.ts";
import { enterHost, Host } from "./node/host.ts";
import { addMissingPaths, PATH_CHECK_INTERVAL_MS } from "./node/paths.ts";
import { createSharedNode } from "./node/shared.ts";
import type { DriverKind } from "./protocol/capabilities.ts";
import { formatBlockNodeId } from "./protocol/names.ts";
import { DriverServer } from "./protocol/server.ts";
import { CONTROLLER, NODE } from "./protocol/services.ts";

export interface DriverOptions {
  readonly directory: string;
  readonly domain: string;
  readonly version: string;
  readonly log: Log;
  readonly shutdown: Shutdown;
}

/** Returns the paths of the sockets. */
export function startControllers(
  options: DriverOptions,
  urls: readonly URL[],
  readCredentials: () => Promise<Credentials>,
): Promise<string[]> {
  const create = { block: createBlockController, shared: createSharedController };
  return listen(options, (server, kind) => {
    // Each client has its own queue, so that stuck requests delay neither the other driver nor
    // the move of a volume from a failed node.
    const createHandlers = () => create[kind](new AdminClient(urls, readCredentials));
    const { ControllerPublishVolume, ControllerUnpublishVolume } = createHandlers();
    server.add(CONTROLLER, {
      ...createHandlers(),
      ControllerPublishVolume,
      ControllerUnpublishVolume,
    });
  });
}

/** Returns the paths of the sockets. */
export function startNodes(
  options: DriverOptions,
  nodeName: string,
  entersHost: boolean,
): Promise<string[]> {
  const run = entersHost ? enterHost(runProgram) : runProgram;
  const host = new Host(run, entersHost ? "/proc/1/mounts" : undefined);
  const initiator = new Initiator({ run, root: entersHost ? "/proc/1/root" : "" });
  const handlers = {
    block: createBlockNode(nodeName, host, initiator),
    shared: createSharedNode(nodeName, host),
  };
  return listen(options, (server, kind) => {
    server.add(NODE, handlers[kind]).addRegistration();
    if (kind !== "block") return;
    const { log, shutdown } = options;
    const onFailure = (error: unknown) => log.warn("cannot check the iSCSI paths", { error });
    const poll = () =>
      addMissingPaths(formatBlockNodeId(nodeName), initiator, server, log).catch(onFailure);
    const poller = new Poller(realClock, { intervalMs: PATH_CHECK_INTERVAL_MS, poll, onFailure });
    shutdown.register({ name: "path check", phase: "stop accepting", close: () => poller.stop() });
  });
}

async function listen(
  { directory, domain, version, log, shutdown }: DriverOptions,
  addServices: (server: DriverServer, kind: DriverKind) => void,
): Promise<string[]> {
  const paths: string[] = [];
  for (const kind of ["block", "shared"] as const) {
    const server = new DriverServer(`${kind}.${domain}`, version, log);
    addServices(server, kind);
    paths.push(await server.listen(directory));
    shutdown.register({ name: `${kind} driver`, phase: "drain", close: () => server.close() });
  }
  return paths;
}
