/**
 * The severity, incident, explanation and command of every health check. Codes are stable, because
 * mutes and scripts depend on them, and match Ceph's where Ceph has the same check.
 */
import {
  type HealthCheck,
  type HealthStatus,
  MAX_HEALTH_DETAILS,
} from "../../cluster/message/query.ts";

/** The checks of a topic form one incident, with this next step or else the first one's explanation. */
export const TOPICS = {
  osds: "Start the OSDs that are down, or their hosts.",
  recovery: "Keep all disks, and find out what the data is waiting for.",
  capacity: undefined,
  monitors: "Find the monitor that does not respond, and start it or repair its network.",
  servers: "Start the server's host, or read the server's log there.",
  address: "Find out what keeps the hosts from holding the address.",
  clocks: "Turn on time synchronization (NTP) on every host.",
  quota: "Raise the quota, or delete data.",
  backup: "Check that the target is reachable, has space and accepts the keys. Kelp keeps trying.",
  jobs: "Fix the cause of the error. Kelp keeps trying.",
  redundancy: undefined,
  corruption: undefined,
  loss: undefined,
} as const;
type Topic = keyof typeof TOPICS;

interface HealthCodeInfo {
  /** The title of the check's incident, for a reader who does not know Ceph. */
  readonly headline: string;
  readonly topic: Topic | undefined;
  readonly severity: Exclude<HealthStatus, "HEALTH_OK">;
  /** If `command` only locates the fault, this quotes the command that repairs it, if any. */
  readonly explanation: string;
  readonly command: string;
}

const warning = (headline: string, topic?: Topic) =>
  ({ severity: "HEALTH_WARN", headline, topic }) as const;
const error = (headline: string, topic?: Topic) =>
  ({ severity: "HEALTH_ERR", headline, topic }) as const;

/** Checks of equal severity are shown in this order. */
export const HEALTH_CODES = {
  PG_AVAILABILITY: {
    ...error("Some data is unavailable", "recovery"),
    explanation:
      "Some PGs are inactive or in an unknown state. Requests for their objects block, and S3 responds with 503.",
    command: "kelp pg ls --stuck inactive",
  },
  PG_READ_ONLY: {
    ...error("Some data cannot be written", "recovery"),
    explanation:
      "Some erasure-coded PGs have only enough OSDs to read. Writes to them fail until an OSD returns or its fragments are rebuilt.",
    command: "kelp pg ls --state read_only",
  },
  DATA_DAMAGED: {
    ...error("Some data is damaged", "loss"),
    explanation:
      'Part of a bucket, volume or file system is missing or corrupt, and requests for that part fail. A check lists it, and clears this error once it is overwritten or deleted. To salvage what survived, run "kelp check --repair".',
    command: "kelp check",
  },
  RECOVERY_BLOCKED: {
    ...warning("Missing copies cannot be rebuilt", "recovery"),
    explanation:
      "The cluster cannot restore missing copies by itself. The details say what would help.",
    command: "kelp osd tree",
  },
  OSD_DRAIN_BLOCKED: {
    ...warning("Some data cannot leave a drained disk"),
    explanation:
      "These OSDs are out, but the others are too few for all replicas or fragments. Keep their disks. Repeat the drain to fit the pools to the remaining hardware, or mark the OSDs in.",
    command: "kelp osd in ID",
  },
  PG_LOST: {
    ...warning("Some data was declared lost", "loss"),
    explanation:
      "Data in these PGs was given up, and garbage collection and file systems that depend on them may be paused. A check lists the affected keys, volumes and files, and clears this warning once nothing is left to repair.",
    command: "kelp check",
  },
  DATA_LOST: {
    ...warning("Some data was lost", "loss"),
    explanation:
      'Restore the data, or give it up with "kelp check --accept-loss". Until then its last earlier backup, if any, is kept. Requests may succeed although data is missing or outdated.',
    command: "kelp check --refill",
  },
  MON_DOWN: {
    ...warning("A server that manages the cluster is down", "monitors"),
    explanation:
      "One or more monitors are out of quorum. Without a majority, the OSD map cannot change.",
    command: "kelp monitor ls",
  },
  /** A suspected failure of the coordinator (the monitors or ZooKeeper) rather than of OSDs. */
  COORDINATOR_TROUBLE: {
    ...warning("Many OSDs have lost contact with the cluster", "monitors"),
    explanation:
      "Many OSDs lost their sessions at once, which points to a coordinator problem. A lost session alone will not mark an OSD down.",
    command: "kelp monitor ls",
  },
  HOST_IN_MAINTENANCE: {
    ...warning("A host is in maintenance"),
    explanation:
      "The OSDs of these hosts are not marked out while they are down, so their data is not re-replicated.",
    command: "kelp host maintenance exit HOST",
  },
  DISK_FAILED: {
    ...warning("A disk has failed"),
    explanation:
      "A disk has failed. Check its cables and the kernel log. The command checks that no data depends on it, and guides you through the replacement.",
    command: "kelp disk replace OSD",
  },
  DISK_UNMOUNTED: {
    ...warning("A disk is not mounted"),
    explanation:
      "An OSD's disk is not at its mount point. Mount it, and the OSD starts by itself. If you have mounted a new disk there instead, run the command.",
    command: "kelp disk replace OSD",
  },
  DISK_FAILING: {
    ...warning("A disk is about to fail"),
    explanation:
      "SMART reports that a disk is about to fail. Mount a new disk beside it, and the command copies the data. If there is no free slot, omit --disk.",
    command: "kelp disk replace OSD --disk DIR",
  },
  OSD_UNREACHABLE: {
    ...warning("The network is blocking an OSD"),
    explanation:
      "One or more OSDs are running, but connections to or from their peers fail. They stay down until this is fixed: check firewalls and routes.",
    command: "kelp osd info OSD",
  },
  OSD_DOWN: {
    ...warning("One or more OSDs are down", "osds"),
    explanation:
      'One or more OSDs are marked down: the daemon has stopped or cannot be reached. If you stopped or killed one, run "kelp osd start OSD".',
    command: "kelp osd tree down",
  },
  OSD_HOST_DOWN: {
    ...warning("A host is down", "osds"),
    explanation: "All OSDs on a host are down. Check the machine and its network.",
    command: "kelp osd tree down",
  },
  OSD_RACK_DOWN: {
    ...warning("A rack is down", "osds"),
    explanation: "All OSDs in a rack are down. Check its power and its switch.",
    command: "kelp osd tree down",
  },
  OSD_SUBTREE_DOWN: {
    ...warning("A group of hosts is down", "osds"),
    explanation: "All OSDs under a CRUSH bucket are down. Look for a common cause.",
    command: "kelp osd tree down",
  },
  OSD_BACKFILLFULL: {
    ...warning("The cluster is nearly full, and writes will stop soon", "capacity"),
    explanation:
      "One or more OSDs have exceeded the backfillfull ratio. They accept no backfill, so recovery may not finish.",
    command: "kelp df --osds",
  },
  OSD_NEARFULL: {
    ...warning("The cluster is nearly full", "capacity"),
    explanation:
      "One or more OSDs have exceeded the nearfull ratio. Add OSDs, delete data, or reweight them.",
    command: "kelp df --osds",
  },
  OSD_FULL: {
    ...error("The cluster is full, and writes are rejected", "capacity"),
    explanation:
      "One or more OSDs have exceeded the full ratio. Writes to the pools that use them are rejected.",
    command: "kelp df --osds",
  },
  CAPACITY_FORECAST: {
    ...warning("The cluster is filling up", "capacity"),
    explanation: "At the recent rate of growth, the cluster will be full within weeks.",
    command: "kelp df",
  },
  HISTORY_OVER_BUDGET: {
    ...warning("History is over its budget, so snapshots are less frequent"),
    explanation:
      "If you did not expect so many changes, check the data while its history lasts. Otherwise, raise the budget if the cluster has room, or wait for history to expire. No snapshot is dropped early, and writes continue.",
    command: "kelp history",
  },
  OSD_FLAPPING: {
    ...warning("An OSD keeps going down", "osds"),
    explanation:
      "One or more OSDs were marked down repeatedly, so their next boot is delayed. Check their network and disks.",
    command: "kelp log -n 100",
  },
  /** Automatic mark-out is blocked, for example by `min-in-ratio` or `down-out-subtree-limit`. */
  OSD_OUT_BRAKE: {
    ...warning("The data of a stopped OSD is not being rebuilt", "osds"),
    explanation:
      "One or more OSDs have been down past the down-out interval but were not marked out, so their data is not being re-replicated. The details give the reason.",
    command: "kelp osd tree down",
  },
  OSD_NO_STATS: {
    ...warning("An OSD has stopped reporting"),
    explanation:
      "One or more OSDs are up but not reporting statistics, so their usage and PG states are outdated. Restart them if this persists.",
    command: "kelp osd info OSD",
  },
  OSD_SCRUB_ERRORS: {
    ...error("Some copies of the data differ", "corruption"),
    explanation: 'Scrubbing found inconsistent replicas. For each PG, run "kelp pg repair PG".',
    command: "kelp pg ls --state inconsistent",
  },
  OSD_SLOW_DISK: {
    ...warning("A disk is slow"),
    explanation:
      'A disk is much slower than the others of its class. Other OSDs serve its reads until it recovers, but it still delays writes. If it stays slow, run "kelp disk replace OSD".',
    command: "kelp osd info OSD",
  },
  OSD_TOO_MANY_REPAIRS: {
    ...warning("A disk keeps corrupting data"),
    explanation:
      "A disk has repeatedly corrupted data and may be failing. The warning ends when the OSD is replaced, or after 30 days without a repair.",
    command: "kelp disk replace OSD",
  },
  OSDMAP_FLAGS: {
    ...warning("An operator has paused some of the cluster's work"),
    explanation:
      "Cluster flags are blocking client I/O or automatic operations. Unset them when they are no longer needed.",
    command: "kelp cluster flag unset FLAG",
  },
  SLOW_OPS: {
    ...warning("Requests are slow"),
    explanation:
      "Operations are taking too long. Likely causes are a slow disk, an unreachable peer or overload.",
    command: "kelp osd info OSD",
  },
  CLOCK_SKEW: {
    ...warning("The hosts' clocks differ", "clocks"),
    explanation:
      "Wall clocks differ by more than a minute. Lifecycle rules are paused until they agree. Check NTP on the hosts of these OSDs.",
    command: "kelp osd info OSD",
  },
  TOO_FEW_OSDS: {
    ...warning("The cluster has too few disks", "redundancy"),
    explanation:
      'There are fewer OSDs than the default pool size, so PGs will be undersized. Add one with "kelp disk add".',
    command: "kelp osd tree",
  },
  TOO_MANY_PGS: {
    ...warning("Data is split into too many parts for these disks"),
    explanation:
      'There are too many PGs per OSD, which costs memory and slows recovery. Delete pools, or add OSDs with "kelp disk add".',
    command: "kelp pool ls --detail",
  },
  POOL_TOO_FEW_PGS: {
    ...warning("Data is split into too few parts to spread evenly"),
    explanation:
      "A pool has too few PGs to spread its data evenly. Raise its pg_num or turn on the autoscaler.",
    command: "kelp pool set POOL pg_num COUNT",
  },
  POOL_TOO_MANY_PGS: {
    ...warning("Data is split into more parts than it needs"),
    explanation:
      "A pool has far more PGs than its data needs, and its OSDs are above the target PG count.",
    command: "kelp pool ls --detail",
  },
  POOL_FULL: {
    ...warning("A quota is reached, and writes are rejected", "quota"),
    explanation:
      "Writes to these pools are rejected because a quota is reached or one of their OSDs is full.",
    command: "kelp df --osds",
  },
  POOL_NEARFULL: {
    ...warning("A quota is nearly reached", "quota"),
    explanation:
      "A pool is close to its quota. Raise the quota or delete data before writes are rejected.",
    command: "kelp df --pools",
  },
  POOL_NO_REDUNDANCY: {
    ...warning("Some data has only one copy", "redundancy"),
    explanation:
      "These pools have size 1, so any disk failure loses data. Unless their size is fixed, they gain replicas as disks are added.",
    command: "kelp disk add HOST:DIR",
  },
  POOL_SINGLE_COPY_WRITES: {
    ...warning("During a failure, new data would have only one copy", "redundancy"),
    explanation:
      "During a failure, these pools acknowledge writes that are on one disk only. This ends once they have spread over three disks of a single host, two disks in each of two hosts, or three hosts.",
    command: "kelp disk add HOST:DIR",
  },
  POOL_UNEVEN_HOSTS: {
    ...warning("Some data would be unavailable without the largest host", "redundancy"),
    explanation:
      "These pools have a single replica outside their largest host, so they keep their data without that host, but stop I/O. Add a disk to the other host, or add a host.",
    command: "kelp disk add HOST:DIR",
  },
  POOL_GROWTH_BLOCKED: {
    ...warning("There is no space for more copies of the data", "redundancy"),
    explanation:
      "These pools could survive more failures on the present hosts, but the copies would not fit. Add a disk or delete data.",
    command: "kelp disk add HOST:DIR",
  },
  POOL_TOO_FEW_HOSTS: {
    ...warning("Erasure-coded data needs more hosts or disks", "redundancy"),
    explanation:
      "These erasure-coded pools lack OSDs, or would lose data with a single host. They spread out automatically once there are enough hosts with free space.",
    command: "kelp osd tree",
  },
  POOL_SPREAD_PENDING: {
    ...warning("Erasure-coded data will soon spread over the new hosts"),
    explanation:
      "These pools would still lose data with a single host. Kelp spreads them once the disks have been unchanged for five minutes, so that the data moves only once.",
    command: "kelp osd tree",
  },
  POOL_APP_NOT_ENABLED: {
    ...warning("Some data is not tagged with its application"),
    explanation: "These pools contain data but are not tagged with the application that uses them.",
    command: "kelp pool set POOL application NAME",
  },
  PG_DEGRADED: {
    ...warning("Some data has too few copies", "recovery"),
    explanation:
      "Some objects have fewer replicas than they should. Recovery restores them as soon as enough OSDs are available.",
    command: "kelp pg ls --state degraded",
  },
  PG_UNDERSIZED: {
    ...warning("Some data is on too few disks", "recovery"),
    explanation:
      "Some PGs have fewer OSDs than their pool's size, because OSDs are down or the CRUSH rule cannot find enough.",
    command: "kelp pg ls --state undersized",
  },
  PG_DAMAGED: {
    ...error("Some copies of the data are corrupt or missing", "corruption"),
    explanation:
      'Some objects have corrupt or missing replicas. For each inconsistent PG, run "kelp pg repair PG".',
    command: "kelp pg ls --state inconsistent",
  },
  PG_UNVERIFIED: {
    ...warning("Data is being checked after a disk error"),
    explanation:
      "An OSD found damage on its disk. The affected PGs are being deep-scrubbed and repaired automatically.",
    command: "kelp pg ls --state unverified",
  },
  PG_NOT_DEEP_SCRUBBED: {
    ...warning("The regular check for disk errors is overdue"),
    explanation:
      'Some data has not been checked for disk errors for over twice the deep-scrub-interval. Resolve any other warnings first, then raise that interval or run "kelp config set osd scrub-bandwidth-max SIZE". If clients keep the disks busy, raise background-share.',
    command: "kelp config get osd",
  },
  PG_RECOVERY_FULL: {
    ...error("There is no space to rebuild missing copies", "capacity"),
    explanation:
      "Recovery is blocked because the target OSDs are full, so some objects remain degraded. Reads and deletes of those objects can time out if another OSD is down, or if the pool is erasure-coded.",
    command: "kelp df --osds",
  },
  PG_BACKFILL_FULL: {
    ...warning("There is no space to move data", "capacity"),
    explanation: "Backfill is blocked because the target OSDs are too full.",
    command: "kelp df --osds",
  },
  OBJECT_UNFOUND: {
    ...warning("Some recent changes are on no running disk", "recovery"),
    explanation:
      "The latest version of some objects is not on any running OSD. Start the down OSDs before you mark the objects lost; kelp pg info shows the next step for a PG.",
    command: "kelp pg ls --state degraded",
  },
  OBJECT_MISPLACED: {
    ...warning("Data is moving between disks", "recovery"),
    explanation:
      "Some objects are fully replicated but not yet on their target OSDs. Backfill moves them, unless it is paused or lacks space.",
    command: "kelp pg ls --state remapped",
  },
  FS_FAILED: {
    ...error("A file system has failed"),
    explanation:
      "An active NFS server cannot serve some of its file systems, so their clients wait or get I/O errors. The server's log has the cause.",
    command: "kelp fs ls",
  },
  EPOCH_HISTORY_LONG: {
    ...warning("The cluster's history keeps growing"),
    explanation:
      "Old OSD map epochs cannot be trimmed because some PGs may still need them. Get all PGs to active+clean.",
    command: "kelp pg ls --stuck unclean",
  },
  DAEMON_OLD_VERSION: {
    ...warning("An upgrade is unfinished"),
    explanation:
      'Daemons have been running different builds for a long time. Install the same build on every host, and run "kelp restart --rolling".',
    command: "kelp versions",
  },
  CATALOG_UPDATE_FAILED: {
    ...warning("The bucket catalog cannot be updated", "jobs"),
    explanation:
      "Some buckets could not be recorded in the bucket catalog. They still work, but a repair might not be able to restore them after a loss.",
    command: "kelp health --detail",
  },
  USAGE_UPDATE_FAILED: {
    ...warning("The usage of buckets cannot be updated", "jobs"),
    explanation:
      "The usage of some buckets could not be updated. Quotas and statistics of large buckets may be out of date.",
    command: "kelp health --detail",
  },
  JOB_FAILED: {
    ...warning("Background jobs keep failing", "jobs"),
    explanation:
      "A background job has been failing for five minutes. The details name the job, its daemon and the last error. The job is retried until it succeeds.",
    command: "kelp health --detail",
  },
  GC_FAILED: {
    ...warning("The space of deleted data cannot be reclaimed", "jobs"),
    explanation:
      "Garbage collection failed on some bucket index shards, so their deleted data stays on disk. Other shards are still collected.",
    command: "kelp health --detail",
  },
  GATEWAY_CLOCK_SKEW: {
    ...warning("An S3 server's clock is wrong", "clocks"),
    explanation:
      "A gateway's clock is off by more than a minute. That gateway cannot apply lifecycle rules.",
    command: "kelp health --detail",
  },
  LIFECYCLE_FAILED: {
    ...warning("Lifecycle rules cannot be applied", "jobs"),
    explanation:
      "Lifecycle rules could not be applied to some buckets, so their objects expire late.",
    command: "kelp health --detail",
  },
  TRANSITION_FAILED: {
    ...warning("Objects cannot be moved to another layout or class", "jobs"),
    explanation:
      "Some objects could not be moved to another layout or storage class. They stay where they are, and the gateways retry.",
    command: "kelp health --detail",
  },
  NOTIFICATIONS_DELAYED: {
    ...warning("Bucket notifications are delayed"),
    explanation:
      'Bucket notifications are not reaching a webhook in time. They are kept and retried, but writes are refused once a webhook has 100,000 undelivered events. Repair the receiver, or discard its events with "kelp bucket webhook rm NAME".',
    command: "kelp bucket webhook ls",
  },
  REPLICATION_DELAYED: {
    ...warning("The off-site copy of a bucket is behind", "backup"),
    explanation:
      "Some versions have not reached their replication target, so the off-site copy is incomplete. They stay queued and are retried. Fix the cause that the details name.",
    command: "kelp health --detail",
  },
  SERVER_DOWN: {
    ...warning("S3, block or NFS servers are down", "servers"),
    explanation:
      "A gateway, block or NFS server that should be running is not. Clients that use its address wait or get errors.",
    command: "kelp host ls",
  },
  ADDRESS_UNAVAILABLE: {
    ...error("No host holds the floating address", "address"),
    explanation:
      "No host holds the floating address, so its clients cannot connect. The hosts' own addresses are not affected.",
    command: "kelp endpoint info",
  },
  ADDRESS_DEGRADED: {
    ...warning("The floating address may not fail over", "address"),
    explanation:
      "A host cannot take the floating address over, or several hosts hold it because VRRP is blocked between them.",
    command: "kelp endpoint info",
  },
  FS_OFFLINE: {
    ...warning("A file system has no NFS server", "servers"),
    explanation:
      "No NFS server of a file system's group is active, so its clients wait. Its data is not affected.",
    command: "kelp fs ls",
  },
  TOO_FEW_HOSTS: {
    ...warning("The loss of one host could stop the cluster", "redundancy"),
    explanation:
      "With fewer than three monitors, the loss of one host can stop the cluster. Join another host. With --witness, it needs no disks.",
    command: "kelp host add",
  },
  KEY_ROTATION_UNFINISHED: {
    ...warning("A rotation of the cluster key is unfinished"),
    explanation:
      "The old cluster key still works. Until it is retired, hosts cannot join and certificates are not renewed. Finish the rotation with the key file that it created.",
    command: "kelp auth rotate-cluster-key FILE --retire",
  },
  MOVE_UNCONFIRMED: {
    ...warning("Backups and replication are paused after a change of addresses"),
    explanation:
      "A copy of a cluster would overwrite the backups and replicas of the original. Confirm the move only if this cluster is not a copy, or the original will never run again.",
    command: "kelp host confirm-move",
  },
  ENDPOINT_PORT: {
    ...warning("A gateway cannot use port 443"),
    explanation:
      "A gateway cannot listen on port 443, but still serves its own port. Stop the program that uses port 443, or give the endpoint the gateways' port.",
    command: "kelp health --detail",
  },
  ENDPOINT_CERTIFICATE: {
    ...warning("The endpoint's certificate is not being renewed"),
    explanation:
      "The endpoint's certificate expires soon or is damaged, or its renewed files are unusable. Clients refuse an expired certificate.",
    command: "kelp endpoint set --cert CERT --key KEY",
  },
  CERTIFICATE_EXPIRING: {
    ...warning("A credential is about to expire"),
    explanation:
      'A credential has less than a quarter of its lifetime left. After it expires, its holder cannot connect. Using it renews it. If it is no longer needed, run "kelp auth revoke NAME".',
    command: "kelp auth ls",
  },
  CATALOG_BACKUP_STALE: {
    ...warning("A catalog or the key store cannot be backed up", "jobs"),
    explanation:
      "A catalog or the key store cannot be copied to the znode tree. If its PG is lost now, so are its recent changes. Volumes and file systems that the copy lacks get no scheduled snapshots.",
    command: "kelp health --detail",
  },
  BACKUP_STALE: {
    ...warning("The off-site backup has failed or is overdue", "backup"),
    explanation:
      "The last off-site backup failed, or the newest is more than two intervals old. If the cluster is lost now, so are the changes since then. Fix the cause in the details, then retry.",
    command: "kelp backup run",
  },
  BACKUP_KEY_UNSAVED: {
    ...warning("The key of the off-site backups has not been saved"),
    explanation:
      'The backups cannot be restored without their key, which would be lost with the cluster. Print it, store it away from these servers, and confirm your copy with "kelp backup key --check FILE".',
    command: "kelp backup key",
  },
  ALERT_FAILED: {
    ...warning("Alerts cannot be delivered"),
    explanation:
      "Kelp keeps retrying, but you may miss incidents. Repair the receiver, or replace or remove its destination.",
    command: "kelp alert ls",
  },
  SNAPSHOT_STALE: {
    ...warning("The snapshot for disaster recovery is overdue", "jobs"),
    explanation:
      'Snapshots of the znode tree cannot be stored. If all monitors are lost now, so are recent changes to users and settings. If their pool is gone, run "kelp config set controller snapshot-pool POOL".',
    command: "kelp config get controller snapshot-pool",
  },
} as const satisfies Readonly<Record<string, HealthCodeInfo>>;

export type HealthCode = keyof typeof HEALTH_CODES;

/** The part of a health check that depends on the state of the cluster. */
export interface Finding {
  readonly summary: string;
  /** The size of the problem. A mute expires if it grows. */
  readonly count: number;
  readonly details: readonly string[];
  /** The total number of details, if `details` holds only the first ones. */
  readonly detailCount?: number;
  /** Replaces the code's generic command with one that has the actual names. */
  readonly command?: string | undefined;
}

/**
 * Operators paste commands into a shell, and less trusted daemons choose some of the names in them.
 * A command with any other character falls back to the generic one.
 */
export const SHELL_SAFE_COMMAND = /^[\w ./:,=+@-]+$/;

export function healthCheck(code: HealthCode, finding: Finding): HealthCheck {
  const { summary, count, details, detailCount = details.length } = finding;
  const listedDetails = details.slice(0, MAX_HEALTH_DETAILS);
  const omittedCount = detailCount - listedDetails.length;
  const all = omittedCount > 0 ? [...listedDetails, `and ${omittedCount} more`] : listedDetails;
  const { headline: _, topic: __, ...info } = HEALTH_CODES[code];
  const command = finding.command?.match(SHELL_SAFE_COMMAND)?.[0] ?? info.command;
  return { code, ...info, command, summary, count, details: all, isMuted: false };
}

/** The prefix of log lines about a single check. `kelp status` hides them as redundant. */
export const HEALTH_CHECK_PREFIX = "health check ";
