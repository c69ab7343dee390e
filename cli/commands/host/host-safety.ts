/** Checks that the monitors keep a quorum without a host. Hosts in maintenance count as stopped. */
import { plural } from "../../../cluster/base/plural.ts";
import { coordinatorNetwork } from "../../../cluster/coordination/identity.ts";
import { readMonitors } from "../../../cluster/coordination/monitor-list.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { DEFAULT_MACHINE } from "../../../cluster/runtime/machine.ts";
import { withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import type { ClusterSession } from "../../connect/coordinator.ts";
import { joinNames, probeMember } from "../../connect/monitor-probe.ts";
import { type Host, readHosts } from "./host-list.ts";

const PROBE_TIMEOUT_MS = 2_000;
const VOTING_MODES = ["leader", "follower", "standalone"];

/** Returns the reason that stopping the host's monitors would end the quorum, or undefined. */
export async function whyMonitorsCannotStop(
  session: ClusterSession,
  map: OsdMap,
  host: Host,
): Promise<string | undefined> {
  const own = host.monitors.filter(({ isObserver }) => !isObserver);
  if (own.length === 0) return undefined;
  const stopped = (await readHosts(session, map))
    .filter(({ name }) => name === host.name || map.maintenance.has(name))
    .flatMap(({ monitors }) => monitors.map(({ address }) => address));
  const { monitors, unlistedCount } = await withRetries(session.client, () =>
    readMonitors(session),
  );
  const voters = monitors.filter(({ isObserver }) => !isObserver);
  const network = coordinatorNetwork(DEFAULT_MACHINE.network, session.keyring);
  const others = await Promise.all(
    voters
      .filter(({ address }) => !stopped.includes(address))
      .map((monitor) => probeMember(monitor, PROBE_TIMEOUT_MS, network)),
  );
  const remainingCount = others.filter(({ report }) =>
    VOTING_MODES.includes(report?.mode ?? ""),
  ).length;
  const voterCount = voters.length + unlistedCount;
  if (2 * remainingCount > voterCount) return undefined;
  const remaining = `${remainingCount} of ${plural(voterCount, "monitor")}`;
  return `without ${joinNames(own)}, ${remaining} would remain, which is not a quorum`;
}
