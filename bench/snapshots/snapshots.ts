/**
 * Measures what snapshots cost volumes over NBD and large files over NFSv3, with three replicas and
 * 16 requests in flight. Kelp and its baseline take turns, as do images with and without snapshots.
 */
import type { ByteRange } from "../../client/striping.ts";
import { randomShuffle } from "../../cluster/base/prng.ts";
import { BLOCK_SIZE, Image, type ImageKind, MIB, QUEUE_DEPTH } from "../../test/harness/image.ts";
import { type Titled, withSides } from "../load/ceph-comparison.ts";
import { totalCpuSeconds } from "../load/processes.ts";
import { compareSides, orderTurns, ratesOf, ratioOf, settle, type Turn } from "../load/turns.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  selectCases,
} from "../support/bench.ts";
import {
  MAX_KEPT_PER_BYTE,
  MAX_RESTORE_SHARE,
  type MeteredCluster,
  measureKeptBytes,
  measureRestoredBytes,
  meterCluster,
} from "./space.ts";

const MIN_RATIOS = { scattered: 0.35, rewrite: 0.9, plain: 0.95, read: 0.85 };

const {
  BENCH_PARTS,
  BENCH_KINDS,
  BENCH_MIB = 256,
  BENCH_ROUNDS = 5,
  BENCH_WARM_UP = 1,
} = process.env;
const SIZES = {
  full: {
    mib: Number(BENCH_MIB),
    rounds: Number(BENCH_ROUNDS),
    warmUpMs: 1_000 * Number(BENCH_WARM_UP),
    spacePasses: 8,
    snapshots: 50,
    maxWaitMs: 30_000,
  },
  tiny: { mib: 4, rounds: 1, warmUpMs: 0, spacePasses: 1, snapshots: 1, maxWaitMs: 0 },
};

type Side = Titled<MeteredCluster>;

interface Run extends Readonly<typeof SIZES.full> {
  readonly kind: ImageKind;
  readonly sides: readonly Side[];
  readonly progress: Progress;
}

interface Subject extends Pick<Side, "title" | "pids"> {
  readonly image: Image;
  /** Whether each turn follows a new snapshot. */
  readonly takesSnapshots?: boolean;
}

interface Workload {
  readonly title: string;
  readonly mode: "read" | "write";
  /** The warm-up of each subject, in units of `warmUpMs`. It lasts at least one turn. */
  readonly warmUp: number;
  /** Returns the requests of a turn. The round is 0 during the warm-up. */
  listRanges(image: Image, round: number): ByteRange[];
}

const shuffleBlocks = (image: Image) => randomShuffle(image.prng, image.split(BLOCK_SIZE));

const SCATTERED_WRITE: Workload = {
  title: "scattered 4 KiB write",
  mode: "write",
  warmUp: 6,
  listRanges: (image) => image.scatter(),
};
const READS: readonly Workload[] = [
  {
    title: "4 KiB random read",
    mode: "read",
    warmUp: 2,
    listRanges: (image) => shuffleBlocks(image).slice(0, 2_000),
  },
  { title: "1 MiB read", mode: "read", warmUp: 1, listRanges: (image) => image.split(MIB) },
];

/** Space comes first, because cleaning the garbage of other parts would distort it. */
const PARTS = {
  space: measureSpace,
  restore: measureRestore,
  plain: measurePlain,
  scattered: measureScattered,
  "rewrite-1m": (run: Run) => measureRewrite(run, "1 MiB", 1 / 8, (image) => image.split(MIB)),
  "rewrite-128k": (run: Run) =>
    measureRewrite(run, "128 KiB", 1 / 8, (image) => image.split(MIB / 8)),
  "rewrite-4k": (run: Run) => measureRewrite(run, "dense 4 KiB", 1 / 64, shuffleBlocks),
  reads: measureReads,
};

export const snapshotsBench: Bench = {
  name: "snapshots",
  about: "speed and space of volumes and files with snapshots",
  async run(scale, report) {
    const parts = selectCases(PARTS, BENCH_PARTS);
    const measurements: Measurement[] = [];
    for (const kind of selectCases<ImageKind>(
      { volume: "volume", fs: "fs" },
      BENCH_KINDS,
      "BENCH_KINDS",
    )) {
      const progress: Progress = (step) => report(`${kind}: ${step}`);
      progress("starting the clusters");
      await withSides(meterCluster, undefined, async (sides) => {
        for (const part of parts)
          for (const each of await part({ ...SIZES[scale], kind, sides, progress }))
            measurements.push({ ...each, what: `${kind}: ${each.what}` });
      });
    }
    return measurements;
  },
};

function measureSpace(run: Run): Promise<Measurement[]> {
  run.progress("space");
  const measure = async (side: Side) => {
    const { image, title } = await createSubject(run, side, "space", 1 / 4);
    const value = await measureKeptBytes(image, run.spacePasses, side.measureDisk);
    await image.verify();
    const what = `disk bytes kept per byte and replica, ${title}`;
    return { what, value, unit: "x", ...(isKelp(side) && { atMost: MAX_KEPT_PER_BYTE }) };
  };
  return Promise.all(run.sides.map(measure));
}

async function measureRestore(run: Run): Promise<Measurement[]> {
  if (run.kind !== "fs") return [];
  run.progress("restore");
  const measure = async (side: Side) => {
    const { image, title } = await createSubject(run, side, "restore", 1 / 4);
    const value = await measureRestoredBytes(image, side.measureDisk);
    await image.verify();
    const what = `new space to undo rm / file size, ${title}`;
    return { what, value, unit: "x", ...(isKelp(side) && { atMost: MAX_RESTORE_SHARE }) };
  };
  return await Promise.all(run.sides.map(measure));
}

async function measurePlain(run: Run): Promise<Measurement[]> {
  const sliceMib = Math.ceil(run.mib / 8);
  const create = async (side: Side) => {
    const image = new Image(side, run.kind, "plain", sliceMib * (run.rounds + 1));
    return { ...side, image: await image.create({ isFilled: false }) };
  };
  const subjects = await Promise.all(run.sides.map(create));
  const listRanges = (image: Image, round: number) =>
    image.split(MIB).slice(round * sliceMib, (round + 1) * sliceMib);
  const workloads: Workload[] = [
    { title: "1 MiB first write", mode: "write", warmUp: 2, listRanges },
    { title: "1 MiB overwrite", mode: "write", warmUp: 0, listRanges },
    {
      title: "4 KiB random write",
      mode: "write",
      warmUp: 4,
      listRanges: (image) => shuffleBlocks(image).slice(0, 2 * run.mib),
    },
    ...READS,
  ];
  const measurements: Measurement[] = [];
  for (const workload of workloads) {
    const comparison = { title: workload.title, targets: { Baseline: MIN_RATIOS.plain } };
    measurements.push(...compareSides(comparison, await alternate(run, workload, subjects)));
  }
  await verifyAll(subjects);
  return measurements;
}

async function measureScattered(run: Run): Promise<Measurement[]> {
  const pairs = await Promise.all(
    run.sides.map(
      async (side): Promise<[Subject, Subject]> => [
        { ...(await createSubject(run, side, "scattered", 1)), takesSnapshots: true },
        await createSubject(run, side, "scattered-control", 1),
      ],
    ),
  );
  const turns = await alternate(run, SCATTERED_WRITE, pairs.flat());
  await verifyAll(pairs.flat());
  return pairs.flatMap((pair) =>
    comparePair(`${SCATTERED_WRITE.title}, new snapshot`, pair, turns, MIN_RATIOS.scattered),
  );
}

async function measureRewrite(
  run: Run,
  pattern: string,
  share: number,
  listRanges: Workload["listRanges"],
): Promise<Measurement[]> {
  const title = `${pattern} rewrite, new snapshot`;
  const name = pattern.replaceAll(" ", "-").toLowerCase();
  const subjects = await Promise.all(
    run.sides.map(async (side) => ({
      ...(await createSubject(run, side, name, share)),
      takesSnapshots: true,
    })),
  );
  const turns = await alternate(run, { title, mode: "write", warmUp: 1, listRanges }, subjects);
  await verifyAll(subjects);
  return compareSides({ title, targets: { Baseline: MIN_RATIOS.rewrite } }, turns);
}

/** Runs on the first side only, since the baseline would copy the image for each snapshot. */
async function measureReads(run: Run): Promise<Measurement[]> {
  run.progress(`taking ${run.snapshots} snapshots`);
  const create = async (name: string, hasSnapshots: boolean) => {
    const subject = await createSubject(run, run.sides[0] as Side, name, 1 / 4);
    for (let pass = 0; pass < run.snapshots; pass++) {
      if (hasSnapshots) await subject.image.takeSnapshot();
      await subject.image.write(subject.image.scatter());
    }
    return subject;
  };
  const pair = await Promise.all([create("reads", true), create("reads-control", false)]);
  const measurements: Measurement[] = [];
  for (const workload of READS) {
    const title = `${workload.title}, ${run.snapshots} snapshots`;
    measurements.push(
      ...comparePair(title, pair, await alternate(run, workload, pair), MIN_RATIOS.read),
    );
  }
  await verifyAll(pair);
  return measurements;
}

const isKelp = ({ title }: Side | Subject) => title === "Kelp";

/** `share` is the image's size relative to the largest one. */
async function createSubject(
  { kind, mib }: Run,
  side: Side,
  name: string,
  share: number,
): Promise<Subject> {
  return { ...side, image: await new Image(side, kind, name, Math.ceil(mib * share)).create() };
}

/** Checks the current data and the oldest snapshot. */
async function verifyAll(subjects: readonly Subject[]): Promise<void> {
  for (const { image } of subjects) await image.verify(image.snapshots.slice(0, 1));
}

async function alternate(run: Run, workload: Workload, subjects: readonly Subject[]) {
  run.progress(`${workload.title}, warm-up`);
  for (const subject of subjects) {
    const untilMs = performance.now() + workload.warmUp * run.warmUpMs;
    do await runTurn(subject, workload, 0, 0);
    while (performance.now() < untilMs);
    await settle(subject.pids, run.maxWaitMs);
  }
  const results = new Map(subjects.map((subject): [Subject, Turn[]] => [subject, []]));
  for (let round = 1; round <= run.rounds; round++) {
    run.progress(`${workload.title}, round ${round} of ${run.rounds}`);
    for (const [subject, turns] of orderTurns([...results], round))
      turns.push(await runTurn(subject, workload, round, run.maxWaitMs));
  }
  return results;
}

async function runTurn(
  { image, pids, takesSnapshots }: Subject,
  { mode, listRanges }: Workload,
  round: number,
  maxWaitMs: number,
): Promise<Turn> {
  if (takesSnapshots) await image.takeSnapshot();
  // The block server takes the volume's lock and connects to the OSDs before the clock starts.
  const firstObjects = image.split(MIB).slice(0, QUEUE_DEPTH);
  await image.read(firstObjects.map(({ offset }) => ({ offset, length: BLOCK_SIZE })));
  const ranges = listRanges(image, round);
  const cpuBefore = totalCpuSeconds(pids);
  const durationMs = await elapsedMs(() => image[mode](ranges));
  if (mode === "write") await settle(pids, maxWaitMs);
  const cpuMs = (1_000 * (totalCpuSeconds(pids) - cpuBefore)) / ranges.length;
  return { perSecond: (1_000 * ranges.length) / durationMs, cpuMs };
}

/** Compares an image that has snapshots with its control, which has the same writes and none. */
function comparePair(
  workload: string,
  [subject, control]: readonly [Subject, Subject],
  turns: ReadonlyMap<Subject, readonly Turn[]>,
  atLeast: number,
): Measurement[] {
  const [own = [], other = []] = [turns.get(subject), turns.get(control)];
  const title = `${workload}, ${subject.title}`;
  const sides = new Map([
    [{ title: "with" }, own],
    [{ title: "without" }, other],
  ]);
  const ratio = ratioOf(`${title}, with vs without`, ratesOf(own), ratesOf(other));
  return [
    ...compareSides({ title, targets: {} }, sides),
    { ...ratio, ...(isKelp(subject) && { atLeast }) },
  ];
}
