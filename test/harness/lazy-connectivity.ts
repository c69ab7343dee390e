import { assertDefined } from "../../cluster/base/assert.ts";
import type { Connectivity } from "../../cluster/net/transport.ts";

/**
 * For OSD stubs with a single port, whose messenger does not exist until OsdMembership attaches.
 */
export function lazyConnectivity(messenger: () => Connectivity | undefined): Connectivity {
  const attached = (): Connectivity => assertDefined(messenger(), "an attached messenger");
  return {
    keepConnected: (peer) => attached().keepConnected(peer),
    canConnect: (...parameters) => attached().canConnect(...parameters),
  };
}
