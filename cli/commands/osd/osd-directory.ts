/** `kelp osd mkfs` and `fsck`: an OSD's directory, while the OSD does not run. */
import type { Command } from "commander";
import { type OsdId, osdId } from "../../../cluster/base/ids.ts";
import type { LevelStore } from "../../../cluster/kv/level-store.ts";
import {
  claimDirectory,
  type DataIdentity,
  readIdentity,
  recordOsd,
  removeIdentity,
  storeDirectory,
} from "../../../osd/daemon/data-directory.ts";
import { type FsckProgress, fsck } from "../../../osd/store/fsck.ts";
import {
  closeLevelStores,
  openLevelObjectStore,
  openLevelStores,
} from "../../../osd/store/level-object-store.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { osdOperand } from "../../args/operand.ts";
import {
  type Asking,
  type ControllerFlags,
  takesController,
  withController,
} from "../../connect/controller.ts";
import { formatBytes, formatCount } from "../../output/amount.ts";
import { type OutputFlags, print, printJson } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { harmless } from "../../output/table.ts";
import { writeOut } from "../../output/write-out.ts";

/** Between two looks at how far a check is: objects can be small and many. */
const SHOW_MS = 100;

interface MakeFlags extends ControllerFlags {
  readonly dir: string;
  readonly osd?: OsdId;
}

interface CheckFlags extends OutputFlags {
  readonly dir: string;
  readonly repair?: boolean;
}

export function registerOsdDirectory(osd: Command): void {
  const directory = "an empty directory, or one that is not there yet";
  takesController(osd.command("mkfs").requiredOption("--dir <path>", directory))
    .summary("make an OSD's directory, under a certain id if need be")
    .description(
      "Makes the directory of an OSD. An OSD that runs with an empty one does that by itself; this is for who wants to know " +
        "the id before, or has destroyed an OSD and gives its id to another disk.",
    )
    .option("--osd <osd>", "the id of an OSD that was destroyed, or a free one", osdOperand)
    .action(make);
  osd
    .command("fsck")
    .summary("check what an OSD has on its disk")
    .description(
      "Reads everything that an OSD has on its disk, and says what is damaged. The OSD must not run. Without --repair nothing is changed.",
    )
    .requiredOption("--dir <path>", "where its data is")
    .option("--repair", "remove what belongs to no object, unless something damaged may name it")
    .option("--json", "print a line of JSON for each finding, and one for the whole")
    .action(check);
}

async function make(flags: MakeFlags): Promise<void> {
  const { dir } = flags;
  await withController({ ...flags, dir: undefined }, async (asking) => {
    const isEmpty = (await readIdentity(dir)) === undefined;
    const identity = await claimDirectory(dir, asking.tree.cluster.id);
    if (identity.osd !== undefined) refuseOther(identity, flags);
    const osd = identity.osd ?? (await joined(asking, identity, { ...flags, isEmpty }));
    const what = identity.osd === undefined ? "is made" : "is there already";
    const host = (await asking.map()).osds.get(osd)?.host;
    const run = `kelp osd run --dir ${dir}${host ? ` --host ${host}` : ""} --listen ADDRESS:PORT`;
    await print(flags, {
      value: () => ({ osd, uuid: identity.uuid, dir }),
      lines: () => [`osd.${osd} ${what}; run it with ${run}\n`],
    });
  });
}

function refuseOther({ osd }: DataIdentity, { dir, osd: wanted }: MakeFlags): void {
  if (wanted === undefined || wanted === osd) return;
  const what = `${dir} is the directory of osd.${osd}; name an empty one for osd.${wanted}`;
  throw new CommandError(EXIT_CODE.refused, what);
}

async function joined(
  asking: Asking,
  identity: DataIdentity,
  { dir, osd, isEmpty }: MakeFlags & { readonly isEmpty: boolean },
): Promise<OsdId> {
  try {
    const { json = "{}" } = await asking.order({ type: "osdNew", uuid: identity.uuid, osd });
    const id = osdId(JSON.parse(json).osd);
    const store = await openLevelObjectStore({ directory: storeDirectory(dir) });
    await store.close();
    await recordOsd(dir, identity, id);
    return id;
  } catch (error) {
    // What was refused leaves the directory as it was; after anything else the next attempt goes on from here.
    const isRefused = error instanceof CommandError && error.exitCode === EXIT_CODE.refused;
    if (isRefused && isEmpty) await removeIdentity(dir);
    throw error;
  }
}

async function check({ dir, json, repair: repairs = false }: CheckFlags): Promise<void> {
  const osd = (await readIdentity(dir))?.osd;
  if (osd === undefined) throw new CommandError(EXIT_CODE.failure, `no OSD has its data in ${dir}`);
  const stores = await openLevelStores(storeDirectory(dir));
  const progress = new Progress(`osd.${osd}`, process.stderr);
  try {
    const total = await sizeOf([stores.meta, stores.extents]);
    let seen: FsckProgress = { objects: 0, bytes: 0 };
    let shownMs = Number.NEGATIVE_INFINITY;
    const onProgress = (now: FsckProgress): void => {
      seen = now;
      // In a log it would say nothing that the end does not.
      if (process.stderr.isTTY !== true || performance.now() - shownMs < SHOW_MS) return;
      shownMs = performance.now();
      const what = `${formatCount(now.objects)} objects, ${formatBytes(now.bytes)}`;
      progress.show({ done: Math.min(now.bytes, total), total, what });
    };
    let count = 0;
    for await (const finding of fsck({ ...stores, repairs, onProgress })) {
      if (!finding.isRepaired) count += 1;
      progress.clear();
      if (json === true) await printJson(finding);
      else await writeOut(process.stdout, [`${harmless(finding.text)}\n`]);
    }
    progress.clear();
    if (json === true) await printJson({ osd, ...seen, findings: count });
    const whole = `osd.${osd}: ${formatCount(seen.objects)} objects, ${formatBytes(seen.bytes)}`;
    if (count > 0) throw new CommandError(EXIT_CODE.failure, `${whole}; ${REMEDY}`);
    if (json !== true) await writeOut(process.stdout, [`${whole}; all is well\n`]);
  } finally {
    progress.clear();
    await closeLevelStores(stores);
  }
}

const REMEDY =
  "what is listed above is damaged. A running OSD repairs objects from its peers; if the store itself is damaged, replace it";

async function sizeOf(stores: readonly LevelStore[]): Promise<number> {
  const all = [new Uint8Array(0), new Uint8Array(16).fill(0xff)] as const;
  const sizes = await Promise.all(stores.map((store) => store.approximateSize(...all)));
  return sizes.reduce((sum, size) => sum + size, 0);
}
