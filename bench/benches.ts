import { agingBench } from "./aging/aging.ts";
import { agingShardsBench } from "./aging/shards.ts";
import { agingStoreBench } from "./aging/store.ts";
import { backupBench } from "./backup/backup.ts";
import { bucketsBench } from "./cluster/buckets.ts";
import { budgetBench } from "./cluster/budget.ts";
import { busyHostsBench } from "./cluster/busy-hosts.ts";
import { clusterBench } from "./cluster/cluster.ts";
import { controllerBench } from "./cluster/controller.ts";
import { encryptionBench } from "./cluster/encryption.ts";
import { erasureBench } from "./cluster/erasure.ts";
import { expansionBench } from "./cluster/expansion.ts";
import { filesBench } from "./cluster/files.ts";
import { footprintBench } from "./cluster/footprint.ts";
import { growthBench } from "./cluster/growth.ts";
import { historyBench } from "./cluster/history.ts";
import { iscsiBench } from "./cluster/iscsi.ts";
import { isolationBench } from "./cluster/isolation.ts";
import { manyFileSystemsBench } from "./cluster/many-file-systems.ts";
import { movementBench } from "./cluster/movement.ts";
import { paxosBench } from "./cluster/paxos.ts";
import { peersBench } from "./cluster/peers.ts";
import { reclaimBench } from "./cluster/reclaim.ts";
import { recoveryBench } from "./cluster/recovery.ts";
import { replicationBench } from "./cluster/replication.ts";
import { s3Bench } from "./cluster/s3.ts";
import { slowDiskBench } from "./cluster/slow-disk.ts";
import { swiftBench } from "./cluster/swift.ts";
import { tlsBench } from "./cluster/tls.ts";
import { volumesBench } from "./cluster/volumes.ts";
import { fairnessBench } from "./fairness/fairness.ts";
import { catalogBench } from "./growth/catalog.ts";
import { lifecycleBench } from "./growth/lifecycle.ts";
import { scrubBench } from "./growth/scrub.ts";
import { healingBench } from "./healing/healing.ts";
import { crushBench } from "./micro/crush.ts";
import { healthBench } from "./micro/health.ts";
import { kvBench } from "./micro/kv.ts";
import { osdMapBench } from "./micro/osd-map.ts";
import { placementBench } from "./micro/placement.ts";
import { simBench } from "./micro/sim.ts";
import { storeBench } from "./micro/store.ts";
import { treeBench } from "./micro/tree.ts";
import { upmapBench } from "./micro/upmap.ts";
import { wireBench } from "./micro/wire.ts";
import { scaleBench } from "./scale/scale.ts";
import { pgbenchBench } from "./snapshots/pgbench.ts";
import { snapshotsBench } from "./snapshots/snapshots.ts";
import type { Bench } from "./support/bench.ts";

/** All benchmarks, in the order in which `npm run bench` runs them. */
export const BENCHES: readonly Bench[] = [
  wireBench,
  kvBench,
  storeBench,
  agingStoreBench,
  treeBench,
  simBench,
  crushBench,
  placementBench,
  upmapBench,
  movementBench,
  osdMapBench,
  paxosBench,
  healthBench,
  controllerBench,
  scaleBench,
  clusterBench,
  recoveryBench,
  s3Bench,
  swiftBench,
  volumesBench,
  iscsiBench,
  filesBench,
  snapshotsBench,
  pgbenchBench,
  manyFileSystemsBench,
  isolationBench,
  fairnessBench,
  tlsBench,
  encryptionBench,
  historyBench,
  replicationBench,
  backupBench,
  erasureBench,
  budgetBench,
  growthBench,
  agingBench,
  agingShardsBench,
  bucketsBench,
  footprintBench,
  healingBench,
  slowDiskBench,
  scrubBench,
  busyHostsBench,
  expansionBench,
  reclaimBench,
  lifecycleBench,
  catalogBench,
  peersBench,
];
