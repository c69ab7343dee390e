/** The controller's settings. All of them take effect at runtime. */
import { defineConfig } from "../../cluster/config/config.ts";
import {
  boolean,
  choice,
  duration,
  identifier,
  integer,
  ratio,
  setting,
  size,
} from "../../cluster/config/config-value.ts";
import { formatProfile, PROFILE_SYNTAX, parseProfile } from "../../cluster/erasure/profile.ts";

export const controllerConfig = defineConfig({
  heartbeatGrace: duration({
    about: "How long an OSD may miss heartbeats before a peer's failure report counts.",
    default: "5s",
    min: "1s",
    max: "10m",
    runtime: true,
  }),
  heartbeatGraceMax: duration({
    about:
      "Upper limit of the heartbeat grace period for a laggy OSD that was wrongly marked down.",
    default: "20s",
    min: "1s",
    max: "10m",
    runtime: true,
  }),
  absenceInterval: duration({
    about:
      "Mark an OSD down after it has had no ZooKeeper session for this long, even if no peer reports it as failed.",
    default: "60s",
    min: "5s",
    max: "1h",
    runtime: true,
  }),
  downOutInterval: duration({
    about: "How long an OSD may be down before it is marked out; 0s disables this.",
    default: "10m",
    min: "0s",
    max: "7d",
    runtime: true,
  }),
  minInRatio: ratio({
    about: "Do not mark OSDs out automatically if the fraction of in OSDs would fall below this.",
    default: 0.75,
    runtime: true,
  }),
  downOutSubtreeLimit: choice({
    of: ["none", "host", "rack", "row", "room", "datacenter"],
    about: "Do not mark OSDs out automatically if an entire CRUSH bucket of this type is down.",
    default: "rack",
    runtime: true,
  }),
  markdownCountMax: integer({
    about:
      "Delay the boot of an OSD that went down more than this many times in the markdown period.",
    default: 5,
    min: 1,
    max: 1_000,
    runtime: true,
  }),
  markdownPeriod: duration({
    about: "The period over which an OSD's mark-downs are counted.",
    default: "10m",
    min: "1s",
    max: "1d",
    runtime: true,
  }),
  readmissionDelayMax: duration({
    about:
      "Upper limit of the exponential backoff before an OSD that was marked down as unreachable may be marked up again.",
    default: "5m",
    min: "0s",
    max: "1h",
    runtime: true,
  }),
  crushUpdateOnStart: boolean({
    about: "Move a booting OSD under its host in the CRUSH map.",
    default: true,
    runtime: true,
  }),
  balancer: choice({
    of: ["on", "off"],
    about: "Whether to even out the PGs per OSD with upmaps, and to plan deliberate changes.",
    default: "on",
    runtime: true,
  }),
  balancerInterval: duration({
    about: "How often the balancer runs.",
    default: "60s",
    min: "1s",
    max: "1d",
    runtime: true,
  }),
  maxMisplacedRatio: ratio({
    about:
      "Pause the balancer and the movement of split PGs while this fraction of all replicas is misplaced.",
    default: 0.05,
    runtime: true,
  }),
  autoscaler: choice({
    of: ["on", "off"],
    about: "Whether to raise the pg_num of pools that have outgrown it.",
    default: "on",
    runtime: true,
  }),
  autoscalerPgSizeMin: size({
    about: "The autoscaler does not split a data pool into PGs that would hold less than this.",
    default: "8MiB",
    min: "1KiB",
    max: "1TiB",
    runtime: true,
  }),
  poolDefaultSize: integer({
    about:
      "A fixed number of replicas for new pools. If unset, their redundancy follows the hardware.",
    min: 1,
    max: 64,
    runtime: true,
  }),
  poolDefaultRule: identifier({
    about:
      "The CRUSH rule that gives new pools their root and failure domain. If unset, the first matching rule.",
    runtime: true,
  }),
  expectedOsds: integer({
    about: "New pools get replicas for this many OSDs, even if fewer have started.",
    min: 1,
    max: 16_384,
    runtime: true,
  }),
  gatewayDataErasure: setting(
    { expects: PROFILE_SYNTAX, parse: parseProfile, format: formatProfile },
    {
      about:
        "The erasure coding profile with which the pool gateway.data is created. If unset, it is replicated. An existing pool does not change.",
      runtime: true,
    },
  ),
  fsDataErasure: setting(
    { expects: PROFILE_SYNTAX, parse: parseProfile, format: formatProfile },
    {
      about:
        "New file systems keep their bulk data in the pool filesystems.data, which is created with this erasure coding profile. If unset, they are replicated.",
      runtime: true,
    },
  ),
  poolDeleteAllowed: boolean({
    about: "Whether pools can be deleted.",
    default: false,
    runtime: true,
  }),
  pgsPerOsdMax: integer({
    about:
      "Maximum average number of PGs per OSD. Pool changes that would exceed it are rejected, and a cluster above it reports TOO_MANY_PGS.",
    default: 250,
    min: 1,
    max: 100_000,
    runtime: true,
  }),
  autoEnableFeatures: boolean({
    about:
      "Enable a cluster feature once every daemon supports it. Turn this off before an upgrade to be able to roll it back.",
    default: true,
    runtime: true,
  }),
  mixedVersionsDelay: duration({
    about: "How long daemons may run different builds before DAEMON_OLD_VERSION is reported.",
    default: "1d",
    min: "0s",
    max: "365d",
    runtime: true,
  }),
  epochsKept: integer({
    about: "Minimum number of OSD map epochs to keep.",
    default: 500,
    min: 1,
    max: 1_000_000,
    runtime: true,
  }),
  snapshotPool: identifier({
    about:
      "The pool that stores snapshots of the znode tree for disaster recovery. If unset, none are taken.",
    runtime: true,
  }),
  snapshotInterval: duration({
    about:
      "How often to take a snapshot of the znode tree. Changes to users or settings cause one sooner.",
    default: "1h",
    min: "1s",
    max: "7d",
    runtime: true,
  }),
  snapshotsKept: integer({
    about: "The number of snapshots of the znode tree to keep.",
    default: 8,
    min: 1,
    max: 15,
    runtime: true,
  }),
});
