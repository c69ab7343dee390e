/**
 * The `sites` scenario: a bucket replicates between two clusters, fails over and fails back, while
 * the link fails, gateways crash and whole clusters are replaced. history.ts checks each commit. At
 * the end, both queues must be empty, and S3 clients must see the same versions at both sites.
 */
import { isDeepStrictEqual } from "node:util";
import { peerName } from "../../../cluster/base/ids.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { roleOf } from "../../../gateway/service/sites.ts";
import { readReplication } from "../../../gateway/store/bucket-replication.ts";
import { callerTo } from "../../gateway/http/assembled-gateway.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { sleep } from "../engine/process.ts";
import type { Scenario, Simulation, Workload } from "../engine/simulation.ts";
import { computeEtag } from "../gateway/workload.ts";
import { runGateway } from "./gateway-node.ts";
import { otherThan, type SiteName, type WrittenVersion } from "./history.ts";
import { isDrained, Operator, POLL_MS } from "./operator.ts";
import { auditPlainTarget } from "./plain-audit.ts";
import { BUCKET, type Env, type Gateway, OWNER, SCRUB_INTERVAL_MS, World } from "./world.ts";

const SITES = ["a", "b"] as const;
const LINK_CHANGE_MS_MEAN = 6_000;
const CRASH_MS_MEAN = 12_000;
const DOWNTIME_MS_MEAN = 1_000;
/** These response headers describe the bucket rather than the version. */
const LOCAL_HEADERS = ["x-amz-replication-status", "x-amz-expiration"];

export function sites(): Scenario {
  return {
    name: "sites",
    description: "Bucket replication, failover and failback between two in-memory clusters",
    tolerates: ["crash", "pause", "clock-drift"],
    faultPhaseMs: { min: 50_000, max: 110_000 },
    intervalMs: { min: 15_000, max: 60_000 },
    driftPpm: [100, 1_000, 10_000],
    // The operator finishes the remaining failovers and failbacks first.
    convergeMs: 400_000,
    build: (simulation) => build(simulation, false),
  };
}

export function plainSites(): Scenario {
  return {
    ...sites(),
    name: "sites-plain",
    description:
      "Bucket replication with changing filters to a plain S3 target that loses versions",
    tolerates: ["crash", "clock-drift"],
    build: (simulation) => build(simulation, true),
  };
}

function build(simulation: Simulation, isPlain: boolean): Workload {
  const { prng, scheduler } = simulation;
  const world = new World(simulation, isPlain);
  const operator = new Operator(world);
  const busy = new Set<string>();
  let isDone = false;
  for (const site of SITES) {
    for (const number of [1, 2]) {
      const name = peerName(`client.${site}${number}`);
      const boot = async (env: Env) => {
        busy.add(name);
        await runGateway(env, world, site, number === 1);
        busy.delete(name);
      };
      world.sites[site].nodes.push(simulation.process({ name, boot }));
    }
  }
  const operatorNode = simulation.process({
    name: peerName("client.operator"),
    async boot(env: Env) {
      await operator.run(env);
      while (busy.size > 0) await sleep(env, POLL_MS);
      await (isPlain ? auditPlainTarget(env, world) : audit(env, world, operator.finalSource));
      isDone = true;
    },
  });
  simulation.repeatFault(LINK_CHANGE_MS_MEAN, () => {
    world.isLinkCut = randomChance(prng, 0.2);
  });
  simulation.repeatFault(CRASH_MS_MEAN, () => {
    const node = randomPick(prng, [operatorNode, ...world.sites.a.nodes, ...world.sites.b.nodes]);
    node.crash("silence");
    scheduler.after(randomExponential(prng, DOWNTIME_MS_MEAN), () => node.start());
  });
  return {
    isConverged: () => isDone,
    check: () =>
      simulation.recordSummary(
        Array.from(world.history.counts, ([what, count]) => `${count} ${what}`),
      ),
  };
}

async function audit(env: Env, world: World, sourceName: SiteName): Promise<void> {
  const gateways = { a: world.openGateway(env, "a"), b: world.openGateway(env, "b") };
  const [source, replica] = [gateways[sourceName], gateways[otherThan(sourceName)]];
  // A scrub restores the current versions that the replica's owner has deleted.
  await sleep(env, 3 * SCRUB_INTERVAL_MS);
  // The replica's late writes enter the source's queue, so that is checked last.
  for (let isSettled = false; !isSettled;) {
    await sleep(env, POLL_MS);
    const [ours, theirs] = [await source.buckets.get(BUCKET), await replica.buckets.get(BUCKET)];
    if (roleOf(ours) !== "source" || roleOf(theirs) !== "replica")
      world.simulation.reportViolation(`the roles are ${roleOf(ours)} and ${roleOf(theirs)}`);
    const isConnected = readReplication(ours)?.targetId === theirs.id;
    isSettled = isConnected && (await isDrained(replica)) && (await isDrained(source));
  }
  for await (const _ of (await source.buckets.get(BUCKET)).index.shards())
    world.history.count("shards");
  for (const key of world.keys) {
    const [ours, theirs] = [await readCurrent(source, key), await readCurrent(replica, key)];
    const newest = (await callerTo(replica, OWNER).get(`/bucket?versions&prefix=${key}`)).all(
      "VersionId",
    )[0];
    const hiding = world.history.versionsOf(key).find(({ id }) => id === newest);
    if (ours === theirs) world.history.count("agreeing keys");
    else if (!hiding?.hasUnreplicatedRemoval)
      world.simulation.reportViolation(`GET ${key} returns ${ours}, but ${theirs} at the replica`);
    for (const version of world.history.versionsOf(key)) {
      const problem = await compareCopies(gateways, key, version);
      if (problem) world.simulation.reportViolation(`version ${version.id} of ${key} ${problem}`);
    }
  }
}

async function readCurrent(gateway: Gateway, key: string): Promise<string> {
  const { status, versionId, etag } = await callerTo(gateway, OWNER).get(`/bucket/${key}`);
  return status === 200 ? `${versionId} ${etag}` : `${status}`;
}

/** Deleting a version is not replicated, so it excuses any difference other than wrong data. */
async function compareCopies(
  gateways: Record<SiteName, Gateway>,
  key: string,
  { id, original, copies, deletedAt, lastChange, isQueuedMarker }: WrittenVersion,
): Promise<string | undefined> {
  const missing = SITES.find((site) => !copies.has(site) && !deletedAt.has(site));
  if (missing && copies.size > 0 && !isQueuedMarker) return `is missing at ${missing}`;
  const views = [];
  for (const site of copies.keys()) {
    const caller = callerTo(gateways[site], OWNER);
    const path = `/bucket/${key}?versionId=${id}`;
    const { status, bytes, etag, headers } = await caller.get(path);
    if (status !== (original.isDeleteMarker ? 405 : 200)) return `gives ${status} at ${site}`;
    if (original.isDeleteMarker) continue;
    if (computeEtag(bytes, etag) !== `"${original.summary.etag}"`) return `is corrupt at ${site}`;
    if (deletedAt.size > 0) continue;
    const tag = (await caller.get(`${path}&tagging`)).one("Value");
    if (tag !== (lastChange?.tag ?? tag)) return `has an outdated tag at ${site}`;
    const shared = Object.entries(headers).filter(([name]) => !LOCAL_HEADERS.includes(name));
    views.push({ tag, ...Object.fromEntries(shared) });
  }
  return isDeepStrictEqual(views[0], views[1]) ? undefined : `differs: ${JSON.stringify(views)}`;
}
