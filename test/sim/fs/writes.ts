/**
 * The `fs-writes` and `fs-writes-cluster` scenarios. NFSv3 and NFSv4.1 hosts write to shared files with
 * every stability, while servers fail over, PGs become unavailable and pools fill. They verify that:
 *
 * - reads, attributes and snapshots have every write that is stable or is later committed (write-oracle.ts);
 * - a full pool and a quota fail a write or its COMMIT, after a few resends at most;
 * - on a healthy cluster, a planned stop loses no answered write, nor does a crash after a few seconds;
 * - the check never finds a problem, and no data object outlives its file (audit.ts).
 */
import { randomChance, randomInt } from "../../../cluster/base/prng.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { readUsage } from "../../../fs/store/journal.ts";
import { OBJECT_SIZE } from "../../../fs/store/schema.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { Scenario } from "../engine/simulation.ts";
import { FAULTS_EXCEPT_CORRUPTION } from "../engine/swarm.ts";
import { expectConsistent, expectEmpty } from "./audit.ts";
import { FullFileCluster, MemoryFileCluster } from "./backend.ts";
import { injectServerFault, runChecks, startServers, startWorkload } from "./file-systems.ts";
import { Mount } from "./mount.ts";
import { expireSnapshots } from "./snapshots.ts";
import { type Server, World } from "./world.ts";
import { type DataClient, Version3Client, Version4Client } from "./write-client.ts";
import { Descriptor, type SharedFile } from "./write-descriptor.ts";
import { isWrite } from "./write-oracle.ts";
import { Directory, runApplication, runOperator, writeBurst } from "./write-workload.ts";

const NAME = "shared";
const SETTINGS = { clients: ["10.0.0.0/8"], squashesRoot: false };
const PLANNED_STOP_MS_MEAN = 20_000;
const FAULT_AFTER_WRITE_CHANCE = 0.02;
const FAULT_DELAY_MS_MEAN = 10;
const OUTAGE_INTERVAL_MS_MEAN = 15_000;
const OUTAGE_MS_MEAN = 2_000;
const PG_COUNT = 3;
/** Long enough for the last takeover after a fault, or for servers to learn of free space. */
const SETTLE_MS = 10_000;
/** A server must have stored a write this long after its reply, even without a COMMIT. */
const MAX_PENDING_MS = 10_000;
const MAX_RESENDS = 3;
/** A host that appends to a full file system must get an error within this many rounds. */
const MAX_APPENDS = 30;
const APPEND_SIZE = 4 << 10;
const APPEND_INTERVAL_MS_MEAN = 500;
const OLD_TIME_NS = 10n ** 18n;
const SCALE = {
  faultPhaseMs: { min: 20_000, max: 40_000 },
  intervalMs: { min: 20_000, max: 80_000 },
  driftPpm: [100, 1_000, 10_000],
  convergeMs: 300_000,
} as const;

interface Site {
  readonly world: World;
  readonly mount: Mount;
  readonly directory: Directory;
  readonly clients: readonly DataClient[];
  /** The files to audit at the end. */
  readonly files: SharedFile[];
}

export function fileWrites(): Scenario {
  return {
    name: "fs-writes",
    description:
      "NFS clients that write, commit and resend across failovers, on an in-memory cluster",
    tolerates: ["crash", "pause", "full-disk", "wall-jump", "clock-drift"],
    ...SCALE,
    build: (simulation) =>
      startWorkload(new World(simulation, () => new MemoryFileCluster(simulation)), run),
  };
}

export function fileWritesOnCluster(): Scenario {
  return {
    name: "fs-writes-cluster",
    description: "the same with the real election, on a full cluster",
    tolerates: FAULTS_EXCEPT_CORRUPTION,
    ...SCALE,
    build: (simulation) =>
      startWorkload(
        new World(simulation, (streams) => new FullFileCluster(simulation, streams)),
        run,
      ),
  };
}

async function run(world: World): Promise<void> {
  const site = await setUp(world);
  await runWithFaults(site);
  await setQuota(site, 0);
  await world.sleep(SETTLE_MS);
  // A server that has dropped a write may answer later ones only when they are stable.
  await stopServers(world);
  await expectStoredBy(site, "a planned stop", async () => {
    await world.sleep(randomInt(world.simulation.prng, 20));
    await stopServers(world);
  });
  await expectStoredBy(site, "an idle period", async (written) => {
    await written;
    await world.sleep(MAX_PENDING_MS);
    for (const { node } of world.servers) node.crash("silence");
    for (const { node } of world.servers) node.start();
  });
  await expectKeptTime(site);
  await expectErrorWhenFull(site);
  await audit(site);
}

async function setUp(world: World): Promise<Site> {
  const { simulation } = world;
  startServers(world);
  const maxBytes = simulation.choose("quota", 0, 2) === 0 ? 2 * OBJECT_SIZE : 0;
  const record = await world.createFileSystem(NAME, { maxBytes, ...SETTINGS });
  const root = await new Version4Client(world, "10.0.1.1").resolve(NAME);
  const directory = new Directory(world, root);
  const length = simulation.choose("files", 1, 3);
  const files = await Promise.all(Array.from({ length }, () => directory.create()));
  const clients = Array.from({ length: simulation.choose("hosts", 2, 4) }, (_, index) => {
    const host = `10.0.0.${index + 1}`;
    return index % 2 ? new Version4Client(world, host) : new Version3Client(world, host, root);
  });
  return { world, mount: new Mount(world, record), directory, clients, files };
}

async function runWithFaults(site: Site): Promise<void> {
  const { world, mount, clients, files } = site;
  const { simulation, backend } = world;
  const onWritten = (): void => {
    if (!randomChance(simulation.prng, FAULT_AFTER_WRITE_CHANCE)) return;
    simulation.scheduleFault(FAULT_DELAY_MS_MEAN, () => {
      const active = listActive(world);
      if (active.length > 0) injectServerFault(world, active);
    });
  };
  simulation.repeatFault(PLANNED_STOP_MS_MEAN, () => void stopServers(world));
  if (backend instanceof MemoryFileCluster) startOutages(world, backend);
  await Promise.all([
    runChecks(mount),
    simulation.choose("snapshots", 0, 1) === 1 && runOperator(mount, files),
    ...clients.map((client) => runApplication({ onWritten, ...site }, client)),
  ]);
}

/** Makes a share of the data objects unavailable from time to time. */
function startOutages({ simulation }: World, backend: MemoryFileCluster): void {
  const { prng, scheduler, isHealed } = simulation;
  const { route } = backend;
  let outage = { pg: 0, endMs: 0 };
  backend.route = (request) => {
    const number = /\.data\.(\d+)/.exec(request.object)?.[1];
    const remainingMs = isHealed() ? 0 : outage.endMs - scheduler.nowMs;
    const isAffected = Number(number) % PG_COUNT === outage.pg;
    if (isAffected && remainingMs > 0) request.refuseFor(remainingMs);
    else route(request);
  };
  simulation.repeatFault(OUTAGE_INTERVAL_MS_MEAN, () => {
    const endMs = scheduler.nowMs + randomExponential(prng, OUTAGE_MS_MEAN);
    outage = { pg: randomInt(prng, PG_COUNT), endMs };
    simulation.trace.record(scheduler.nowMs, "nemesis", "outage", JSON.stringify(outage));
  });
}

/** Every host appends and commits, while the pool fills or the quota is lowered. */
async function expectErrorWhenFull(site: Site): Promise<void> {
  const { world, mount } = site;
  const { simulation, backend } = world;
  const expected = simulation.choose("ends with a quota", 0, 1) === 1 ? "DQUOT" : "NOSPC";
  const appending = (await openNewFiles(site)).map(async (descriptor) => {
    const outcome = await appendUntilError(world, descriptor);
    if (outcome === expected) return;
    simulation.reportViolation(`${descriptor.client.host} got ${outcome} instead of ${expected}`);
  });
  await world.sleep(randomExponential(simulation.prng, APPEND_INTERVAL_MS_MEAN));
  if (expected === "NOSPC") backend.fill();
  else {
    const { usedBytes } = await world.runCommand(({ client }) => readUsage(client, mount.record));
    await setQuota(site, usedBytes + 1 + randomInt(simulation.prng, 16 * APPEND_SIZE));
  }
  await Promise.all(appending);
  backend.heal();
  await setQuota(site, 0);
  await world.sleep(SETTLE_MS);
}

async function appendUntilError(world: World, descriptor: Descriptor): Promise<string> {
  const append = () => descriptor.write(descriptor.position, APPEND_SIZE, "UNSTABLE");
  const pause = () =>
    world.sleep(randomExponential(world.simulation.prng, APPEND_INTERVAL_MS_MEAN));
  for (let round = 0; round < MAX_APPENDS; round++) {
    const refusals = await Promise.all([append(), append()]);
    await pause();
    const error = refusals.find(Boolean) ?? (await descriptor.sync(MAX_RESENDS));
    if (error !== undefined) return error === "endless" ? "endless resends" : error;
  }
  return "no error";
}

/** Every host writes without a COMMIT. `action` ends the server, and the audit must find the data. */
async function expectStoredBy(
  site: Site,
  description: string,
  action: (written: Promise<unknown>) => Promise<void>,
): Promise<void> {
  const { world } = site;
  const { trace, scheduler, reportViolation } = world.simulation;
  const descriptors = await openNewFiles(site);
  trace.record(scheduler.nowMs, "sim", "expect", `${description} loses nothing`);
  const written = Promise.all(descriptors.map((each) => writeBurst(world, each)));
  await Promise.all([written, action(written)]);
  for (const change of descriptors.flatMap(({ file }) => file.oracle.changes)) {
    if (!change.isCertain && change.verifier === undefined)
      reportViolation(`write ${change.pattern} failed during ${description}`);
    if (!change.isCertain) world.count(`writes kept through ${description}`);
    change.isCertain = true;
  }
  // A write that has reached the next server is pending there.
  for (const descriptor of descriptors) await descriptor.commit();
}

/** `tar` and `rsync` set a file's time after its last write, so storing the write must not change it. */
async function expectKeptTime(site: Site): Promise<void> {
  for (const descriptor of await openNewFiles(site)) {
    const { client, file } = descriptor;
    await descriptor.write(0, APPEND_SIZE, "UNSTABLE");
    await client.setModifiedTime(file.handle, OLD_TIME_NS);
    await descriptor.sync();
    const { mtimeNs } = await client.getAttributes(file.handle);
    if (mtimeNs !== OLD_TIME_NS)
      site.world.simulation.reportViolation(`a COMMIT changed the time of inode ${file.ino}`);
  }
}

async function audit({ world, mount, directory, clients, files }: Site): Promise<void> {
  const { reportViolation } = world.simulation;
  // The audit must read from the OSDs, not from a cache.
  await stopServers(world);
  await world.runCommand((environment) => expectConsistent(mount, environment));
  await expireSnapshots(mount);
  for (const [index, file] of files.entries()) {
    const descriptor = new Descriptor(world, clients[index % clients.length] as DataClient, file);
    const replies: unknown[] = [await descriptor.getAttributes()];
    for (const { from, until } of mergeRanges(file.oracle.changes.filter(isWrite)))
      for (let offset = from; offset < until; offset += OBJECT_SIZE)
        replies.push(await descriptor.read(offset, Math.min(until - offset, OBJECT_SIZE)));
    if (replies.some((reply) => typeof reply === "string"))
      reportViolation(`inode ${file.ino} is unreadable`);
    const violation = file.oracle.findViolation();
    if (violation !== undefined) reportViolation(violation);
    await directory.remove(file);
  }
  await expectEmpty(mount);
}

function mergeRanges(ranges: readonly { from: number; until: number }[]) {
  const merged: { from: number; until: number }[] = [];
  for (const { from, until } of ranges.toSorted((left, right) => left.from - right.from)) {
    const last = merged.at(-1);
    if (last !== undefined && from <= last.until) last.until = Math.max(last.until, until);
    else merged.push({ from, until });
  }
  return merged;
}

/** Returns a descriptor of a new file for each host. */
function openNewFiles({ world, directory, clients, files }: Site): Promise<Descriptor[]> {
  const open = async (client: DataClient) => {
    const descriptor = new Descriptor(world, client, await directory.create());
    files.push(descriptor.file);
    // An NFSv4 host needs a new session after a failover.
    await descriptor.getAttributes();
    return descriptor;
  };
  return Promise.all(clients.map(open));
}

async function setQuota({ world }: Site, maxBytes: number): Promise<void> {
  await world.runCommand((environment) => new FileSystems(environment).set(NAME, { maxBytes }));
}

function listActive({ servers }: World): Server[] {
  return servers.filter(({ state }) => state !== undefined);
}

async function stopServers(world: World): Promise<void> {
  await Promise.all(listActive(world).map((server) => server.restart()));
}
