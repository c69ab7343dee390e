/** A forged backup must fail, report a loss, or yield a consistent file system. */
import { deepStrictEqual } from "node:assert";
import { entryPage, savedInode } from "../../../admin/backup/files/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomPick } from "../../../cluster/base/prng.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { ROOT_INO } from "../../../fs/store/schema.ts";
import { forgeInode, startFiles } from "../../admin/backup/files/fixture.ts";
import { encodeInput, succeeds, type Trial } from "./trial.ts";

export async function fuzzFileTree(trial: Trial, part: "inode" | "entries"): Promise<boolean> {
  const { fixture, files, dir } = await startFiles();
  const inos = part === "inode" ? Array.from({ length: dir }, (_, at) => at + 1) : [ROOT_INO, dir];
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
  await succeeds(backup.prove(), OperationError);
  return await succeeds(restore(), OperationError);
}
