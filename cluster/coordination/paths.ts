/**
 * Layout of Kelp's znodes. All paths under /kelp are defined here.
 *
 *   /kelp/cluster             cluster identity; created last, it marks initialization as complete
 *   /kelp/map/epoch           newest epoch; the only map znode that is watched (invariant C1)
 *   /kelp/map/full/<e>/<n>    chunks of the checkpoint of epoch e
 *   /kelp/map/inc/<e>         incremental of epoch e
 *   /kelp/map/undo/<e>        undo record of epoch e
 *   /kelp/map/chunk/<name>    chunks of large incrementals and undo records
 *   /kelp/osd/<id>, /kelp/gateway/<name>, /kelp/monitor/<name>, /kelp/agent/<host>    live daemons
 *   /kelp/nbd/<name>          live block servers
 *   /kelp/nfs/<name>          live NFS servers
 *   /kelp/nfs-group/<group>/...    election of the group's active NFS server
 *   /kelp/nfs-request/<server>.<id>    an admin request to an NFS server, and then its response
 *   /kelp/dashboard/<name>    the monitors and controllers that serve the dashboard
 *   /kelp/metrics-<role>/<name>    metrics addresses, and the alerts of block and NFS servers
 *   /kelp/sign-in/<name>      dashboard sessions and unused sign-in links
 *   /kelp/controller/...      controller election
 *   /kelp/build/<id>          the build of each controller
 *   /kelp/janitor/...         the gateways that share the background jobs
 *   /kelp/idle                exists if objects and the map have not changed recently
 *   /kelp/job/<name>          a health alert of a gateway
 *   /kelp/alert/<name>        a health alert of a controller or an agent
 *   /kelp/alert-destinations    the encrypted destinations of `kelp alert`
 *   /kelp/alert-delivery/<id>    the incidents that a destination has been told about
 *   /kelp/alert-journal       the latest lines for the systemd journal
 *   /kelp/announcements       recent events for the alert destinations
 *   /kelp/gateway-pools       ids of the pools that hold S3 data
 *   /kelp/gc/...              reports of reads in flight, for `kelp gateway gc --now`
 *   /kelp/config/<who>/<key>  central configuration
 *   /kelp/user/<name>         gateway users
 *   /kelp/declared-key/<hash>    the access keys and secrets that `kelp apply` has seen
 *   /kelp/oidc                OpenID Connect providers
 *   /kelp/endpoint            the name, floating address and certificates that clients use
 *   /kelp/address/<host>      whether a host holds the floating address, or why it cannot
 *   /kelp/connections         the S3 clients that are connected to the first floating address
 *   /kelp/connections/<ip>    the same for each further address
 *   /kelp/event/<first>.<n>   cluster log
 *   /kelp/security/<source>.<day>    security log
 *   /kelp/auth/<name>         issued credentials; /kelp/auth holds the revocation list
 *   /kelp/saved-key           the ID of the last cluster key whose copy was checked
 *   /kelp/disk-encryption     exists if new devices are encrypted
 *   /kelp/key-rotation        exists while a rotation of the cluster key is unfinished
 *   /kelp/host/<name>         hosts added by `kelp bootstrap` and `kelp join`
 *   /kelp/moves               the latest change of each host's address
 *   /kelp/unconfirmed-move    exists while the cluster may be a copy at other addresses
 *   /kelp/token/<id>          hashes of join tokens
 *   /kelp/volume-wakeup       the name of the last volume whose servers should reread the catalog
 *   /kelp/damage/<role>       damaged buckets, volumes and file systems
 *   /kelp/backup/<pool>.<object>/<n>    backups of the catalogs and the key store
 *   /kelp/off-site            the schedule and encrypted key of off-site backups
 *   /kelp/off-site-results/<id>    the newest off-site backup of each subject and of the state
 *   /kelp/off-site-lock/...   lock of a backup run
 *   /kelp/restore-lock/...    locks of the file systems in which restores stage their files
 *   /kelp/running-restore/<id>    the restores that the admin API is running
 *   /kelp/unfinished-restores    the restores from history that were refused or have not finished
 *   /kelp/history-idle/<kind>/<id>    how long a volume or file system equalled each snapshot
 *   /kelp/history-size/<kind>/<id>    the size and budget of its history
 *   /kelp/losses              the losses that are neither restored nor accepted
 *   /kelp/check               progress of an unfinished `kelp check`
 *   /kelp/repair              lock of `kelp check --repair`
 *   /kelp/replace/...         lock of disk replacements and moves, and of the admin API's map changes
 *   /kelp/mutes               muted health checks
 *   /kelp/incidents           the causes of the current health checks
 *   /kelp/usage-history       daily samples for the capacity forecast
 *   /kelp/rack-tolerance      whether a rack may fail
 *   /kelp/rebuild-limit       how much can be stored so that a failed disk can be rebuilt
 *   /kelp/plan-progress       how far `kelp plan --apply` has come
 *   /kelp/layout-notice       whether another layout suits the hardware better
 *   /kelp/restart             "<daemon> <host>", while a rolling restart waits for that daemon
 *   /kelp/startup-file        the digest of the file that was applied at startup, or its problem
 *   /kelp/startup-lock/...    lock of the server that is applying that file
 *   /kelp/recoveries          the runs of `kelp cluster recover`, if there were any
 */
import { type Epoch, epoch } from "../base/ids.ts";
import type { Role } from "../base/principal.ts";

const KELP = "/kelp";
const MAP = `${KELP}/map`;

export const PATHS = {
  root: KELP,
  cluster: `${KELP}/cluster`,
  map: MAP,
  mapEpoch: `${MAP}/epoch`,
  mapFull: `${MAP}/full`,
  mapInc: `${MAP}/inc`,
  mapUndo: `${MAP}/undo`,
  mapChunk: `${MAP}/chunk`,
  osd: `${KELP}/osd`,
  gateway: `${KELP}/gateway`,
  monitor: `${KELP}/monitor`,
  agent: `${KELP}/agent`,
  controller: `${KELP}/controller`,
  config: `${KELP}/config`,
  user: `${KELP}/user`,
  event: `${KELP}/event`,
  mutes: `${KELP}/mutes`,
} as const;

/** The gateways that share the background jobs. Created on first use. */
export const JANITOR_PATH = `${KELP}/janitor`;
/** The job reports of gateways. Created on first use. */
export const JOB_REPORTS_PATH = `${KELP}/job`;
export const IDLE_PATH = `${KELP}/idle`;
export const ALERTS_PATH = `${KELP}/alert`;
export const ALERT_DESTINATIONS_PATH = `${KELP}/alert-destinations`;
export const ALERT_DELIVERY_PATH = `${KELP}/alert-delivery`;
export const ALERT_JOURNAL_PATH = `${KELP}/alert-journal`;
export const ANNOUNCEMENTS_PATH = `${KELP}/announcements`;
/** Created on first use. */
export const DASHBOARDS_PATH = `${KELP}/dashboard`;
export const NBD_PATH = `${KELP}/nbd`;
export const NFS_PATH = `${KELP}/nfs`;
export const NFS_GROUPS_PATH = `${KELP}/nfs-group`;
export const NFS_REQUESTS_PATH = `${KELP}/nfs-request`;
export const BUILDS_PATH = `${KELP}/build`;
export const SIGN_INS_PATH = `${KELP}/sign-in`;
export const DECLARED_KEYS_PATH = `${KELP}/declared-key`;
export const OIDC_PATH = `${KELP}/oidc`;
export const ENDPOINT_PATH = `${KELP}/endpoint`;
export const ADDRESS_PATH = `${KELP}/address`;
export const CONNECTIONS_PATH = `${KELP}/connections`;
export const RECOVERIES_PATH = `${KELP}/recoveries`;
export const CREDENTIALS_PATH = `${KELP}/auth`;
export const DISK_ENCRYPTION_PATH = `${KELP}/disk-encryption`;
export const SAVED_KEY_PATH = `${KELP}/saved-key`;
export const KEY_ROTATION_PATH = `${KELP}/key-rotation`;
/** Each running rotation command holds an ephemeral sequential znode with this prefix. */
export const KEY_ROTATION_LOCK_PATH = `${KELP}/key-rotation-lock`;
export const HOSTS_PATH = `${KELP}/host`;
export const MOVES_PATH = `${KELP}/moves`;
export const UNCONFIRMED_MOVE_PATH = `${KELP}/unconfirmed-move`;
export const TOKENS_PATH = `${KELP}/token`;
export const VOLUME_WAKEUP_PATH = `${KELP}/volume-wakeup`;
export const BACKUPS_PATH = `${KELP}/backup`;
export const BACKUP_PLAN_PATH = `${KELP}/off-site`;
export const BACKUP_RESULTS_PATH = `${KELP}/off-site-results`;
export const BACKUP_LOCK_PATH = `${KELP}/off-site-lock`;
export const RESTORE_LOCKS_PATH = `${KELP}/restore-lock`;
export const RUNNING_RESTORES_PATH = `${KELP}/running-restore`;
export const UNFINISHED_RESTORES_PATH = `${KELP}/unfinished-restores`;
export const CHECK_PATH = `${KELP}/check`;
export const LOSSES_PATH = `${KELP}/losses`;
export const REPAIR_LOCK_PATH = `${KELP}/repair`;
export const REPLACE_LOCK_PATH = `${KELP}/replace`;
export const INCIDENTS_PATH = `${KELP}/incidents`;
export const USAGE_HISTORY_PATH = `${KELP}/usage-history`;
export const RACK_TOLERANCE_PATH = `${KELP}/rack-tolerance`;
export const STARTUP_FILE_PATH = `${KELP}/startup-file`;
export const STARTUP_LOCK_PATH = `${KELP}/startup-lock`;
export const LAYOUT_NOTICE_PATH = `${KELP}/layout-notice`;
export const REBUILD_LIMIT_PATH = `${KELP}/rebuild-limit`;
export const PLAN_PROGRESS_PATH = `${KELP}/plan-progress`;
export const HISTORY_CLOCK_PATH = `${KELP}/history-clock`;
export const HISTORY_IDLE_PATH = `${KELP}/history-idle`;
export const historySizePath = (kind: string) => `${KELP}/history-size/${kind}`;
export const RESTART_PATH = `${KELP}/restart`;
export const GC_PATH = `${KELP}/gc`;
export const GC_REQUESTS_PATH = `${GC_PATH}/request`;
export const GC_ROSTER_PATH = `${GC_PATH}/gateway`;

/** Metrics addresses, in one directory per role. Controllers create the directories. */
export const MONITOR_METRICS_PATH = `${KELP}/metrics-monitor`;
export const OSD_METRICS_PATH = `${KELP}/metrics-osd`;
export const GATEWAY_METRICS_PATH = `${KELP}/metrics-gateway`;
export const NBD_METRICS_PATH = `${KELP}/metrics-nbd`;
export const NFS_METRICS_PATH = `${KELP}/metrics-nfs`;

/** The IDs of the pools that hold S3 data. Created by `kelp up` or the first gateway. */
export const GATEWAY_POOLS_PATH = `${KELP}/gateway-pools`;

/**
 * Znodes that a gateway creates on first use. A gateway credential cannot create children of /kelp,
 * so they are also created when the first credential is issued.
 */
export const ROLE_DIRECTORIES = [JANITOR_PATH, JOB_REPORTS_PATH, GC_PATH, GATEWAY_POOLS_PATH];
/** Znodes that a server uses. They are created at the latest when its credential is issued. */
export const SERVER_PATHS: Partial<Record<Role, readonly string[]>> = {
  nbd: [NBD_PATH, NBD_METRICS_PATH, VOLUME_WAKEUP_PATH],
  nfs: [NFS_PATH, NFS_METRICS_PATH, NFS_GROUPS_PATH],
};

export const SERVICE_ROLES = ["gateway", "nbd", "nfs"] as const;
export type ServiceRole = (typeof SERVICE_ROLES)[number];

/** The active controller creates this znode and its children. */
export const DAMAGE_PATH = `${KELP}/damage`;

export function damagePath(role: ServiceRole): string {
  return `${DAMAGE_PATH}/${role}`;
}

export const SECURITY_LOG_PATH = `${KELP}/security`;

/** The znodes that `initCluster` creates, parents first. */
export const DIRECTORIES: readonly string[] = [
  PATHS.root,
  PATHS.map,
  PATHS.mapFull,
  PATHS.mapInc,
  PATHS.mapUndo,
  PATHS.mapChunk,
  PATHS.osd,
  PATHS.gateway,
  PATHS.monitor,
  PATHS.agent,
  PATHS.controller,
  PATHS.config,
  PATHS.user,
  PATHS.event,
  PATHS.mutes,
];

export function incPath(mapEpoch: Epoch): string {
  return `${PATHS.mapInc}/${mapEpoch}`;
}

export function undoPath(mapEpoch: Epoch): string {
  return `${PATHS.mapUndo}/${mapEpoch}`;
}

export function checkpointPath(mapEpoch: Epoch): string {
  return `${PATHS.mapFull}/${mapEpoch}`;
}

export function checkpointChunkPath(mapEpoch: Epoch, index: number): string {
  return `${checkpointPath(mapEpoch)}/${index}`;
}

export function chunkPath(name: string): string {
  return `${PATHS.mapChunk}/${name}`;
}

export function configPath(who: string): string {
  return `${PATHS.config}/${who}`;
}

export function eventPath(name: string): string {
  return `${PATHS.event}/${name}`;
}

/** Parses a znode name as an epoch. Returns undefined for an unrecognized name. */
export function parseEpochName(name: string): Epoch | undefined {
  if (!/^(?:0|[1-9]\d{0,15})$/.test(name)) return undefined;
  const value = Number(name);
  return Number.isSafeInteger(value) ? epoch(value) : undefined;
}
