/**
 * Connects staged volumes to the block servers that were down, or did not exist, when they were
 * attached. That is common, because draining a Node restarts its server and moves its pods at once.
 */
import { isIP } from "node:net";
import { discoverPortals } from "../../block/initiator/discovery.ts";
import type { Initiator } from "../../block/initiator/initiator.ts";
import { parseTargetName } from "../../block/volume/initiators.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import type { DriverServer } from "../protocol/server.ts";

/** Less than the time between two restarts in a rolling update of the chart's block servers. */
export const PATH_CHECK_INTERVAL_MS = 20_000;

export async function addMissingPaths(
  nodeId: string,
  initiator: Pick<Initiator, "listMultipathTargets" | "addPath">,
  server: Pick<DriverServer, "runExclusively">,
  log: Log,
): Promise<void> {
  /** A server lists the same portals for all its targets, so it is asked only once. */
  const responses = new Map<string, string[]>();
  const discover = async (portal: string, target: string): Promise<string[]> => {
    try {
      const listed = responses.get(portal) ?? (await discoverPortals(portal, nodeId, target));
      // Sessions have resolved addresses, so a host name would always appear to be missing.
      const portals = listed.filter((each) => isIP(parseAddress(each).host));
      // An empty list only means that the access to this target was revoked.
      if (listed.length > 0) responses.set(portal, portals);
      return portals;
    } catch (error) {
      log.warn(`cannot discover the portals of ${portal}: ${messageOf(error)}`);
      responses.set(portal, []);
      return [];
    }
  };
  for (const [target, sessions] of await initiator.listMultipathTargets(nodeId)) {
    const volumeId = parseTargetName(target)?.name;
    const live = sessions.find(({ isLoggedIn }) => isLoggedIn);
    if (volumeId === undefined || live === undefined) continue;
    for (const portal of await discover(live.portal, target)) {
      if (sessions.some((each) => each.portal === portal)) continue;
      // A login to an unreachable server would block the volume's other calls until it times out.
      if ((await discover(portal, target)).length === 0) continue;
      await server
        .runExclusively(volumeId, () => initiator.addPath(target, portal))
        .then(
          () => log.info(`connected ${volumeId} to ${portal}`),
          (error: unknown) =>
            log.warn(`cannot connect ${volumeId} to ${portal}: ${messageOf(error)}`),
        );
    }
  }
}
