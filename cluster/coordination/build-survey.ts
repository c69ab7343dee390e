/**
 * Finds out which builds the daemons run. OSDs are not surveyed, because the map has their builds.
 *
 * Gateways, block and NFS servers, agents and dashboards advertise in their registrations, and
 * monitors in the response to `srvr`. A controller's election znode has no version field, so each
 * candidate also holds a znode under /kelp/build.
 */

import { decodeUtf8Lossy, utf8 } from "../base/bytes.ts";
import { formatQuantity } from "../base/format.ts";
import { advertiseBuild, type DaemonBuild, MAX_VERSION_LENGTH } from "../map/build.ts";
import { controllerAddress } from "../message/controller.ts";
import type { Machine } from "../runtime/machine.ts";
import { tryDecode } from "../wire/codec.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import { ignoreError } from "../zookeeper/recipe/retry.ts";
import { Registration } from "../zookeeper/recipe/service-registry.ts";
import { sendFourLetterWord } from "./four-letter-word.ts";
import { coordinatorNetwork } from "./identity.ts";
import { type CoordinatorSession, readMonitors } from "./monitor-list.ts";
import { BUILDS_PATH, PATHS } from "./paths.ts";
import { DAEMON_PATHS, registeredDaemon } from "./registration.ts";

const SRVR_TIMEOUT_MS = 1_500;
const REGISTERED_KINDS = ["gateway", "nbd", "nfs", "agent", "dashboard"] as const;

/** Advertises the build of the election candidate `id`, which must use the same session. */
export function registerControllerBuild(
  client: ZooKeeperClient,
  id: string,
  onFailure: (error: unknown) => void,
): Registration {
  const data = utf8(advertiseBuild());
  return new Registration({ client, path: BUILDS_PATH, name: id, data, onFailure });
}

/** Request errors propagate, so a result is never partial. */
export async function surveyBuilds(
  session: CoordinatorSession,
  machine: Machine,
): Promise<DaemonBuild[]> {
  const { client } = session;
  await client.sync(PATHS.root);
  const groups = await Promise.all([
    surveyMonitors(session, machine),
    surveyControllers(client),
    ...REGISTERED_KINDS.map((kind) => surveyRegistered(client, kind)),
  ]);
  return groups.flat().map(({ kind, name, version }) => ({
    kind,
    name: toPrintable(name),
    version: version === undefined ? undefined : toPrintable(version),
  }));
}

/** A member that does not respond has an unknown build: it may be down for a rollback. */
async function surveyMonitors(
  session: CoordinatorSession,
  machine: Machine,
): Promise<DaemonBuild[]> {
  const { monitors, unlistedCount } = await readMonitors(session);
  const network = coordinatorNetwork(machine.network, session.keyring);
  const options = { network, clock: machine.clock, timeoutMs: SRVR_TIMEOUT_MS };
  const banners = await Promise.all(
    monitors.map(async ({ address }) => {
      const response = await sendFourLetterWord(address, "srvr", options);
      return "text" in response ? /^Zookeeper version: (.*)/.exec(response.text)?.[1] : undefined;
    }),
  );
  const isApacheZooKeeper = banners.some((banner) => banner?.includes("-kelp-") === false);
  if (isApacheZooKeeper) return [];
  const listed = monitors.map(({ name }, index): DaemonBuild => {
    const banner = banners[index];
    return { kind: "monitor", name, version: banner && parseBanner(banner) };
  });
  if (unlistedCount === 0) return listed;
  const name = `${formatQuantity(unlistedCount, "monitor")} missing from the connect string`;
  return [...listed, { kind: "monitor", name, version: undefined }];
}

/** Parses "3.8.0-kelp-RELEASE, built on ... as VERSION". Older builds omit the last part. */
function parseBanner(banner: string): string {
  const [product = "", details = ""] = banner.split(", ");
  return details.split(" as ")[1] ?? product.split("-kelp-")[1] ?? "";
}

async function surveyControllers(client: ZooKeeperClient): Promise<DaemonBuild[]> {
  const candidates = await readChildren(client, PATHS.controller);
  const builds = await readChildren(client, BUILDS_PATH);
  const controllers = candidates.map(
    ({ name, data, session }): DaemonBuild => ({
      kind: "controller",
      name: tryDecode(controllerAddress, data)?.name ?? name,
      // Match by session: after a rollback, the newer process's znode remains until it expires.
      version: decodeUtf8Lossy(builds.find((build) => build.session === session)?.data ?? NO_DATA),
    }),
  );
  return controllers.toSorted((left, right) => (left.name < right.name ? -1 : 1));
}

async function surveyRegistered(
  client: ZooKeeperClient,
  kind: (typeof REGISTERED_KINDS)[number],
): Promise<DaemonBuild[]> {
  return (await readChildren(client, DAEMON_PATHS[kind])).map(({ name, data }) => ({
    kind,
    name: `${kind}.${name}`,
    version: tryDecode(registeredDaemon, data)?.version,
  }));
}

interface ChildNode {
  readonly name: string;
  readonly data: Uint8Array;
  readonly session?: bigint;
}

const NO_DATA = new Uint8Array();

/** A child that its creator has made unreadable is returned without data. */
async function readChildren(client: ZooKeeperClient, path: string): Promise<ChildNode[]> {
  const { children = [] } = (await ignoreError("NONODE", client.getChildren(path))) ?? {};
  const read = async (name: string): Promise<ChildNode[]> => {
    try {
      const { data, stat } = await client.getData(childPath(path, name));
      return [{ name, data, session: stat.ephemeralOwner }];
    } catch (error) {
      if (isZooKeeperError(error, "NOAUTH")) return [{ name, data: NO_DATA }];
      if (isZooKeeperError(error, "NONODE")) return [];
      throw error;
    }
  };
  return (await Promise.all(children.toSorted().map(read))).flat();
}

function toPrintable(text: string): string {
  return text.slice(0, MAX_VERSION_LENGTH).replaceAll(/[^ -~]/g, "?");
}
