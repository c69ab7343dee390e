/** Points a Kubernetes Service at the active NFS server. */
import { isIP } from "node:net";
import { InvalidArgumentError } from "@commander-js/extra-typings";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { Poller } from "../../../cluster/base/poller.ts";
import { isLoopbackHost, parseAddress } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import type { Foreground } from "../../connect/foreground.ts";
import { type ObjectName, requireApiServer, setEndpoint } from "../../connect/kubernetes.ts";

/** Repeating the update repairs a failed request, and a deposed server's late one. */
const UPDATE_INTERVAL_MS = 2_000;

export function parseObjectName(text: string): ObjectName {
  const [, namespace, name] = /^([a-z0-9-]{1,63})\/([a-z0-9][a-z0-9.-]{0,252})$/.exec(text) ?? [];
  if (namespace !== undefined && name !== undefined) return { namespace, name };
  throw new InvalidArgumentError("Expected NAMESPACE/NAME.");
}

/**
 * Starts the updates, which are sent only while `isServing` returns true. Returns a function that
 * triggers one immediately.
 */
export function maintainEndpoint(
  slice: ObjectName,
  listen: string,
  isServing: () => boolean,
  { log, shutdown, fail }: Foreground,
): () => void {
  const { host } = parseAddress(listen);
  if (isIP(host) === 0 || isLoopbackHost(host) || host === "0.0.0.0" || host === "::")
    throw usageError(`--endpoint-slice needs the pod's IP address in --listen, got ${listen}`);
  requireApiServer();
  const poller = new Poller(realClock, {
    intervalMs: UPDATE_INTERVAL_MS,
    poll: async () => {
      if (!isServing()) return;
      await setEndpoint(slice, host).catch((error: unknown) =>
        log.warn(`cannot update EndpointSlice ${slice.name}`, { error }),
      );
    },
    onFailure: fail,
  });
  shutdown.register({
    name: "endpoint",
    phase: "stop accepting",
    close: async () => poller.stop(),
  });
  return poller.wake;
}
