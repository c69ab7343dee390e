/**
 * Daemon registration: each running daemon holds an ephemeral znode that describes it.
 *
 * A restarted daemon may find its predecessor's znode, whose session has not expired yet. It
 * deletes that znode if the store UUID is its own, since it now holds the store's lock (invariant
 * C5). Otherwise it waits for the znode to disappear.
 */

import { assert } from "../base/assert.ts";
import { equalBytes } from "../base/bytes.ts";
import type { Log } from "../base/log.ts";
import { advertiseBuild, RELEASE } from "../map/build.ts";
import { MAX_FILE_SYSTEMS } from "../map/pool-info.ts";
import {
  bool,
  encode,
  list,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u53,
} from "../wire/codec.ts";
import { extended, versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { MemberList, type Members, Registration } from "../zookeeper/recipe/service-registry.ts";
import { DASHBOARDS_PATH, NBD_PATH, NFS_PATH, PATHS } from "./paths.ts";

export const DAEMON_PATHS = {
  osd: PATHS.osd,
  gateway: PATHS.gateway,
  monitor: PATHS.monitor,
  agent: PATHS.agent,
  dashboard: DASHBOARDS_PATH,
  nbd: NBD_PATH,
  nfs: NFS_PATH,
} as const;
export type DaemonKind = keyof typeof DAEMON_PATHS;

const nfsGroup = record({
  name: str,
  isActive: bool,
  /** The file systems that the server has not reopened after an error. */
  failedIds: list(str, { max: MAX_FILE_SYSTEMS }),
});

const daemonFields = {
  /** Comma-separated `host:port` addresses. */
  address: str,
  /** Random value that identifies this process. */
  nonce: u53,
  host: str,
  /** `registerDaemon` expands the caller's release, or "", to the version string of this build. */
  version: str,
  /** UUID of the daemon's store, or any unique value if the daemon has no store. */
  uuid: str,
  /** The daemon's URL for its clients. Undefined means plain HTTP at `address`. */
  publicUrl: optional(str),
};
const withGroup = {
  ...daemonFields,
  /** Set only by NFS servers. */
  group: optional(nfsGroup),
};
const withPortal = {
  ...withGroup,
  /** The `host:port` at which initiators reach the iSCSI target of a block server. */
  portal: optional(str),
};
const registrationV3 = extended(
  versioned(2, record(daemonFields)),
  record(withGroup),
  ({ group }) => group !== undefined,
);
export const registeredDaemon = extended(
  extended(registrationV3, record(withPortal), ({ portal }) => portal !== undefined),
  // `busyPortal` is an iSCSI listen address that is in use.
  record({ ...withPortal, busyPortal: optional(str) }),
  ({ busyPortal }) => busyPortal !== undefined,
);
export type RegisteredDaemon = TypeOf<typeof registeredDaemon>;

/**
 * Returns the base URL of a gateway, dashboard, block or NFS server. For a daemon that listens on
 * all addresses, `hostName` replaces the wildcard.
 */
export function httpUrlOf(daemon: RegisteredDaemon, hostName = daemon.host): string {
  const url = daemon.publicUrl ?? `http://${daemon.address}`;
  return url.replace(/^([a-z]+:\/\/)(?:0\.0\.0\.0|\[::\])(?=:)/, (_, scheme) => scheme + hostName);
}

/** Returns the IP addresses or host names in the URLs of gateways, block or NFS servers. */
export function listServerHosts(servers: ReadonlyMap<string, RegisteredDaemon>): Set<string> {
  const urls = Array.from(servers.values(), (each) => httpUrlOf(each)).filter((url) =>
    URL.canParse(url),
  );
  return new Set(urls.map((url) => new URL(url).hostname.replace(/^\[|\]$/g, "")));
}

/** Returns the iSCSI portals of block servers. A restarted server can be registered twice. */
export function listPortals(servers: ReadonlyMap<string, RegisteredDaemon>): string[] {
  return [...new Set([...servers.values()].flatMap(({ portal }) => portal ?? []))];
}

export interface DaemonRegistrationOptions {
  readonly client: ZooKeeperClient;
  readonly kind: DaemonKind;
  /** The daemon's ID: "3" for osd.3. */
  readonly name: string;
  readonly daemon: RegisteredDaemon;
  readonly onRegistered?: () => void;
  /** Called when another daemon holds the name and registration has to wait. */
  readonly onBlocked?: (holder: RegisteredDaemon | undefined) => void;
  readonly onFailure: (error: unknown) => void;
}

export function encodeRegistration(daemon: RegisteredDaemon): Uint8Array {
  return encode(registeredDaemon, {
    ...daemon,
    version: advertiseBuild(daemon.version || RELEASE),
  });
}

/** Keeps the daemon registered until stopped, across session renewals and deletions. */
export function registerDaemon(options: DaemonRegistrationOptions): Registration {
  const { kind, daemon, onBlocked, ...rest } = options;
  assert(daemon.uuid !== "", "daemon uuid must not be empty");
  let reportedData: Uint8Array | undefined;
  return new Registration({
    ...rest,
    path: DAEMON_PATHS[kind],
    data: encodeRegistration(daemon),
    mayTakeOver: (data) => {
      const holder = tryDecode(registeredDaemon, data);
      if (holder?.uuid === daemon.uuid) return true;
      // This runs on every reconcile pass, so report each conflicting daemon only once.
      const wasReported = reportedData !== undefined && equalBytes(reportedData, data);
      reportedData = Uint8Array.from(data);
      if (!wasReported) onBlocked?.(holder);
      return false;
    },
  });
}

export type RegistrationChange =
  | { readonly type: "added"; readonly name: string; readonly daemon: RegisteredDaemon }
  /** The daemon restarted or updated its registration. */
  | {
      readonly type: "changed";
      readonly name: string;
      readonly daemon: RegisteredDaemon;
      readonly before: RegisteredDaemon;
    }
  | { readonly type: "removed"; readonly name: string; readonly before: RegisteredDaemon };

export interface RegistrationWatchOptions {
  readonly client: ZooKeeperClient;
  readonly kind: DaemonKind;
  readonly log: Log;
  /** Called first with all registered daemons (possibly none), then with each set of changes. */
  readonly onChange: (changes: readonly RegistrationChange[]) => void;
  readonly onFailure: (error: unknown) => void;
}

export class RegistrationWatch {
  readonly #options: RegistrationWatchOptions;
  readonly #list: MemberList;
  #members: Members = new Map();
  #daemons: ReadonlyMap<string, RegisteredDaemon> = new Map();

  constructor(options: RegistrationWatchOptions) {
    const { client, kind, onFailure } = options;
    this.#options = options;
    this.#list = new MemberList({
      client,
      path: DAEMON_PATHS[kind],
      onChange: (members) => this.#onMembersChanged(members),
      onFailure,
    });
  }

  /** The last known daemons. May be stale while disconnected. */
  get daemons(): ReadonlyMap<string, RegisteredDaemon> {
    return this.#daemons;
  }

  async stop(): Promise<void> {
    await this.#list.stop();
  }

  #onMembersChanged(members: Members): void {
    const { kind, log, onChange } = this.#options;
    const daemons = new Map<string, RegisteredDaemon>();
    for (const [name, data] of members) {
      // The list reports all members whenever one changes, so decode only those that were reread.
      const known = this.#members.get(name) === data ? this.#daemons.get(name) : undefined;
      const daemon = known ?? tryDecode(registeredDaemon, data);
      if (daemon !== undefined) daemons.set(name, daemon);
      else
        log.warn(`cannot decode the registration of ${kind}.${name}; it may run a newer version`);
    }
    const changes = diffRegistrations(this.#daemons, daemons);
    this.#members = members;
    this.#daemons = daemons;
    onChange(changes);
  }
}

/** Returns the daemons of one kind that are registered now, by name. */
export async function readRegistrations(
  client: ZooKeeperClient,
  kind: DaemonKind,
): Promise<ReadonlyMap<string, RegisteredDaemon>> {
  let memberList: MemberList | undefined;
  const members = await new Promise<Members>((onChange, onFailure) => {
    const path = DAEMON_PATHS[kind];
    memberList = new MemberList({ client, path, isOneShot: true, onChange, onFailure });
  });
  await memberList?.stop();
  const daemons = new Map<string, RegisteredDaemon>();
  for (const [name, data] of members) {
    const daemon = tryDecode(registeredDaemon, data);
    if (daemon !== undefined) daemons.set(name, daemon);
  }
  return daemons;
}

export function diffRegistrations(
  before: ReadonlyMap<string, RegisteredDaemon>,
  after: ReadonlyMap<string, RegisteredDaemon>,
): RegistrationChange[] {
  const changes: RegistrationChange[] = [];
  for (const [name, daemon] of before) {
    if (!after.has(name)) changes.push({ type: "removed", name, before: daemon });
  }
  for (const [name, daemon] of after) {
    const previous = before.get(name);
    if (previous === undefined) changes.push({ type: "added", name, daemon });
    else if (!isSame(previous, daemon))
      changes.push({ type: "changed", name, daemon, before: previous });
  }
  return changes;
}

function isSame(left: RegisteredDaemon, right: RegisteredDaemon): boolean {
  return (
    left.nonce === right.nonce &&
    left.address === right.address &&
    left.host === right.host &&
    left.version === right.version &&
    left.uuid === right.uuid &&
    left.group?.isActive === right.group?.isActive &&
    left.group?.failedIds.join() === right.group?.failedIds.join()
  );
}
