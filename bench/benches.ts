import { agingBench } from "./aging/aging.ts";
import { backupBench } from "./backup/backup.ts";
import { erasureBench } from "./cluster/erasure.ts";
import { filesBench } from "./cluster/files.ts";
import { footprintBench } from "./cluster/footprint.ts";
import { growthBench } from "./cluster/growth.ts";
import { historyBench } from "./cluster/history.ts";
import { movementBench } from "./cluster/movement.ts";
import { paxosBench } from "./cluster/paxos.ts";
import { peersBench } from "./cluster/peers.ts";
import { planBench } from "./cluster/plan.ts";
import { replicationBench } from "./cluster/replication.ts";
import { s3Bench } from "./cluster/s3.ts";
import { swiftBench } from "./cluster/swift.ts";
import { volumesBench } from "./cluster/volumes.ts";
import { fileErasureBench } from "./file-erasure/file-erasure.ts";
import { scrubBench } from "./growth/scrub.ts";
import { healingBench } from "./healing/healing.ts";
import { crushBench } from "./micro/crush.ts";
import { placementBench } from "./micro/placement.ts";
import { storeBench } from "./micro/store.ts";
import { scaleBench } from "./scale/scale.ts";
import { snapshotsBench } from "./snapshots/snapshots.ts";
import type { Bench } from "./support/bench.ts";

/** All benchmarks, in the order in which `npm run bench` runs them. */
export const BENCHES: readonly Bench[] = [
  storeBench,
  crushBench,
  placementBench,
  movementBench,
  paxosBench,
  scaleBench,
  s3Bench,
  swiftBench,
  volumesBench,
  filesBench,
  snapshotsBench,
  historyBench,
  replicationBench,
  backupBench,
  erasureBench,
  fileErasureBench,
  planBench,
  growthBench,
  agingBench,
  footprintBench,
  healingBench,
  scrubBench,
  peersBench,
];
