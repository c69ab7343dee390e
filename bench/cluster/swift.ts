/** Throughput of Kelp's Swift API, relative to its S3 API and to OpenStack Swift. */

import { type S3Server, startS3Cluster } from "../load/s3-cluster.ts";
import { SWIFT_PACKAGES, SwiftCluster } from "../load/swift-cluster.ts";
import { ratesOf, ratioOf } from "../load/turns.ts";
import { measureSides, SIZES, type WorkloadRounds } from "../s3/rounds.ts";
import type { Side } from "../s3/sides.ts";
import { WORKLOADS } from "../s3/workloads.ts";
import type { LoadEndpoint } from "../s3-load/connection.ts";
import { workloadName } from "../s3-load/load-generator.ts";
import { type Bench, type Measurement, summarize } from "../support/bench.ts";
import { debianVersion } from "../support/debian.ts";

const MIN_RATIO_TO_S3 = 0.9;
/** Applies to 4 KiB objects only. */
const MIN_RATIO_TO_OPENSTACK = 3;

const OPENSTACK: Side = {
  title: "OpenStack Swift",
  kind: "peer",
  setUp: "A proxy, memcached, and 3 each of account, container and object servers.",
  async start() {
    const cluster = await SwiftCluster.start({ tempauth: { user_bench_bench: "secret .admin" } });
    try {
      const endpoint = await signIn(cluster.origin, "bench:bench", "secret");
      return { endpoint, pids: cluster.pids, close: () => cluster.close() };
    } catch (error) {
      await cluster.close();
      throw error;
    }
  },
};

export const swiftBench: Bench = {
  name: "swift",
  about: "Swift throughput, relative to Kelp's S3 and to OpenStack Swift",
  unavailable: () =>
    SWIFT_PACKAGES.every(debianVersion) ? undefined : `apt-get install ${SWIFT_PACKAGES.join(" ")}`,
  async run(scale, progress) {
    progress("starting Kelp");
    const kelp = await startS3Cluster(3, SIZES[scale].pgNum);
    try {
      const { host, port, accessKey, secretKey } = kelp.endpoint;
      const swiftEndpoint = await signIn(`http://${host}:${port}`, accessKey, secretKey);
      const s3 = createKelpSide("Kelp S3", kelp, kelp.endpoint);
      const swift = createKelpSide("Kelp Swift", kelp, swiftEndpoint);
      const names = ["put-4k", "get-4k", "put-4m", "get-4m"] as const;
      const selected = names.map((name) => WORKLOADS[name]);
      const results = await measureSides([s3, swift, OPENSTACK], selected, scale, progress);
      if (results.failures.length > 0) throw new Error(results.failures.join("\n"));
      return results.workloads.flatMap((measured) => toMeasurements(measured, s3, swift));
    } finally {
      await kelp.close();
    }
  },
};

/** Both protocols use one cluster, so they share its warm-up and the state of its stores. */
function createKelpSide(title: string, { pids }: S3Server, endpoint: LoadEndpoint): Side {
  return {
    title,
    kind: "kelp",
    setUp: "A gateway, a monitor and 3 OSDs.",
    start: async () => ({ endpoint, pids, close: async () => {} }),
  };
}

/** Gets a TempAuth token, and returns an endpoint whose requests go to the user's account. */
async function signIn(origin: string, user: string, key: string): Promise<LoadEndpoint> {
  const headers = { "x-auth-user": user, "x-auth-key": key };
  const response = await fetch(`${origin}/auth/v1.0`, { headers });
  if (!response.ok) throw new Error(`TempAuth at ${origin} returned status ${response.status}`);
  const { host, hostname, port, pathname } = new URL(`${response.headers.get("x-storage-url")}`);
  const common = `host: ${host}\r\nx-auth-token: ${response.headers.get("x-auth-token")}\r\n`;
  const buildHead = (method: string, target: string, length: number): string => {
    const contentLength = method === "GET" ? "" : `content-length: ${length}\r\n`;
    return `${method} ${pathname}${target} HTTP/1.1\r\n${common}${contentLength}\r\n`;
  };
  const protocol = { buildHead, createdStatus: 201 };
  return { host: hostname, port: Number(port), accessKey: user, secretKey: key, protocol };
}

function toMeasurements(
  { workload, rounds }: WorkloadRounds,
  s3: Side,
  swift: Side,
): Measurement[] {
  const name = workloadName(workload);
  const ratioTo = (other: Side) =>
    ratioOf(
      `${name}, ${swift.title} vs ${other.title}`,
      ratesOf(rounds.get(swift)),
      ratesOf(rounds.get(other)),
    );
  const isSmall = workload.size === WORKLOADS["put-4k"].size;
  return [
    ...[...rounds.keys()].map((side) => ({
      what: `${name}, ${side.title}`,
      ...summarize(ratesOf(rounds.get(side))),
      unit: "/s",
    })),
    { ...ratioTo(s3), atLeast: MIN_RATIO_TO_S3 },
    { ...ratioTo(OPENSTACK), ...(isSmall && { atLeast: MIN_RATIO_TO_OPENSTACK }) },
  ];
}
