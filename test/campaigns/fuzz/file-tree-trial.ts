/** A forged backup or request must fail, report a loss, or yield a consistent file system. */
import { deepStrictEqual } from "node:assert";
import {
  entryPage,
  FileTreeReader,
  fileTreeHeader,
  savedInode,
} from "../../../admin/backup/files/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { decode, encode, tryDecode } from "../../../cluster/wire/codec.ts";
import { BACKUP_ORIGIN_PREFIX } from "../../../fs/catalog/record.ts";
import { handleSnapshotRequest } from "../../../fs/daemon/admin-handler.ts";
import { restoreProgress, restoreRequest } from "../../../fs/daemon/admin-requests.ts";
import { RestoreTasks } from "../../../fs/daemon/restore-tasks.ts";
import { ROOT_INO } from "../../../fs/store/schema.ts";
import { at, forgeInode, startFiles } from "../../admin/backup/files/fixture.ts";
import { LAYOUT, ROOT } from "../../fs/core/fixture.ts";
import { describeTree } from "../../fs/snapshots/restore-fixture.ts";
import { checkExtraction } from "./extract-trial.ts";
import { encodeInput, succeeds, type Trial } from "./trial.ts";

export async function fuzzFileTree(trial: Trial, part: "inode" | "entries"): Promise<boolean> {
  const { fixture, files, dir } = await startFiles();
  const inos = part === "inode" ? Array.from({ length: dir }, (_, n) => n + 1) : [ROOT_INO, dir];
  const forge = forgeInode(randomPick(trial.prng, inos), (saved) => {
    const contents =
      part === "entries" && encodeInput(trial, entryPage, decode(entryPage, saved.contents));
    const blob = contents
      ? encode(savedInode, { ...saved, contents })
      : encodeInput(trial, savedInode, saved);
    return blob.length > 0 ? blob.subarray(0, 1 << 20) : Buffer.of(0);
  });
  const backup = await fixture.backUp(files, forge);
  const restore = async () => {
    if ((await backup.restore("copy"))?.failed === 0)
      deepStrictEqual(await fixture.check("copy"), []);
  };
  await checkExtraction(fixture.series, "fs:home");
  await succeeds(backup.prove(), OperationError);
  return await succeeds(restore(), OperationError);
}

export async function fuzzFileHeader(trial: Trial): Promise<boolean> {
  const { fixture, files } = await startFiles();
  const original = await fixture.fileSystems.create("home", { historyMs: 60_000 });
  const valid = { record: { ...original, id: "id" }, pool: "data", ...files.usage };
  const backup = await fixture.backUp(files, undefined, encodeInput(trial, fileTreeHeader, valid));
  const restore = async () => {
    const { record, nextIno } = new FileTreeReader(backup.open()).readHeader();
    const { settings, root, historyMs } = record;
    const origin = { ...record, id: BACKUP_ORIGIN_PREFIX + record.id, snapshotId: 1 };
    await fixture.fileSystems.create("copy", { settings, root, historyMs, origin });
    await backup.restore("copy", { nextIno });
  };
  if (!(await succeeds(restore(), OperationError))) return false;
  const copy = await fixture.openRestored("copy");
  deepStrictEqual(await describeTree(copy), await describeTree(files));
  await copy.create(ROOT, at("new"), { type: "file", attributes: {} });
  await copy.close();
  deepStrictEqual(await fixture.check("copy"), []);
  return true;
}

/** The source is a snapshot of the destination, or of another file system. */
export async function fuzzRestoreRequest(trial: Trial): Promise<boolean> {
  const { prng } = trial;
  const { fixture, files, dir } = await startFiles();
  const backup = await fixture.backUp(files);
  await backup.restore("live");
  const record = await fixture.fileSystems.require("live");
  const live = await fixture.openRestored("live");
  const own = { ...record, snapshotId: (await live.snapshots.create("old")).id };
  await live.rename(ROOT, at("hole", dir), at("large"));
  const before = await describeTree(live);
  const path = randomPick(prng, ["", "/dir", "/dir/hole", "/small"]);
  const hostilePaths = ["", "/.", "/dir/..", "/.snapshot/old", "/symlink/a", "/small/a", "/dir"];
  const bytes = encodeInput(trial, restoreRequest, {
    id: "1",
    fileSystem: record.id,
    origin: randomPick(prng, [own, { ...own, ...LAYOUT, snapshotId: backup.snapshot.id }]),
    path,
    toPath: randomPick(prng, [path, "/dir/new/copy", ...(trial.isIntact ? [] : hostilePaths)]),
    deletesNewer: randomChance(prng, 0.5),
    isDryRun: randomChance(prng, 0.3),
  });
  const request = tryDecode(restoreRequest, bytes);
  if (request === undefined) return false;
  const served = request.fileSystem === record.id ? { fileSystem: () => live } : undefined;
  const response = await handleSnapshotRequest(served, new RestoreTasks(fixture.clock), {
    type: "restoreSnapshot",
    ...request,
  });
  if ("isDone" in response) encode(restoreProgress, response);
  if (request.isDryRun) deepStrictEqual(await describeTree(live), before);
  await live.close();
  deepStrictEqual(await fixture.check("live"), []);
  return "isDone" in response;
}
