import type { Bench } from "./bench.ts";
import { bucketsBench } from "./buckets.ts";
import { clusterBench } from "./cluster.ts";
import { controllerBench } from "./controller.ts";
import { crushBench } from "./crush.ts";
import { healingBench } from "./healing.ts";
import { healthBench } from "./health.ts";
import { kvBench } from "./kv.ts";
import { osdMapBench } from "./osd-map.ts";
import { paxosBench } from "./paxos.ts";
import { peersBench } from "./peers.ts";
import { placementBench } from "./placement.ts";
import { reclaimBench } from "./reclaim.ts";
import { recoveryBench } from "./recovery.ts";
import { s3Bench } from "./s3.ts";
import { simBench } from "./sim.ts";
import { storeBench } from "./store.ts";
import { treeBench } from "./tree.ts";
import { upmapBench } from "./upmap.ts";
import { wireBench } from "./wire.ts";

/** Every bench there is, in the order in which `npm run bench` runs them. */
export const BENCHES: readonly Bench[] = [
  wireBench,
  kvBench,
  storeBench,
  treeBench,
  simBench,
  crushBench,
  placementBench,
  upmapBench,
  osdMapBench,
  paxosBench,
  healthBench,
  controllerBench,
  clusterBench,
  recoveryBench,
  s3Bench,
  bucketsBench,
  healingBench,
  reclaimBench,
  peersBench,
];
