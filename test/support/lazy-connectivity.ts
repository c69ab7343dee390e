import { present } from "../../cluster/base/assert.ts";
import type { Connectivity } from "../../cluster/net/transport.ts";

/** For OSD stubs with a single port, whose messenger does not exist until the member attaches. */
export function lazyConnectivity(messenger: () => Connectivity | undefined): Connectivity {
  const attached = (): Connectivity => present(messenger(), "an attached messenger");
  return {
    keepConnected: (peer) => attached().keepConnected(peer),
    canConnect: (...parameters) => attached().canConnect(...parameters),
  };
}
