/** File handles after the cluster is restored from an image (invariant F15). */
import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { ANONYMOUS_STATEID } from "../../../fs/nfs4/protocol.ts";
import { startNfs4Server } from "./fixture.ts";
import { op } from "./nfs4-client.ts";

test.each([1, undefined])("a handle of generation %s never reaches a later file", async (first) => {
  const { home, root, version3, statusOf } = await startNfs4Server();
  const restart = async (generation: number | undefined, whileStopped: () => void) => {
    await (await home.opened).close();
    whileStopped();
    // Earlier builds created inodes without a generation.
    home.opened = home.storage.open({ inodeGeneration: generation as number });
  };
  const populate = async () => ({
    file: await version3.create(root, "file"),
    directory: await version3.mkdir(root, "directory"),
  });
  const kept = await version3.create(root, "kept");
  let restoreImage = () => {};
  await restart(first, () => {
    restoreImage = home.storage.cluster.saveImage();
  });
  const { file, directory } = await populate();
  await restart(2, restoreImage);
  // The number could be assigned between this check and the operation.
  const unassigned = (await home.opened).checkGeneration({ ino: 3, generation: first });
  await expect(unassigned).rejects.toMatchObject({ code: "STALE" });
  const later = await populate();

  await expect(version3.write(file, 0, utf8("data"))).rejects.toThrow("STALE");
  const to = { handle: directory, name: "moved" };
  await expect(version3.call("rename", { handle: root, name: "kept", to })).rejects.toThrow(
    "STALE",
  );
  const access = op.access({ access: 1 });
  const intoRoot = [op.savefh(), op.putfh({ handle: root })];
  expect([
    await statusOf(file, access),
    await statusOf(file, op.read({ stateid: ANONYMOUS_STATEID, offset: 0, count: 1 })),
    await statusOf(file, ...intoRoot, op.link({ name: "link" })),
    await statusOf(directory, op.remove({ name: "a" })),
    await statusOf(directory, ...intoRoot, op.rename({ name: "a", newName: "b" })),
  ]).toEqual(Array(5).fill("STALE"));
  for (const handle of [root, kept, later.file]) expect(await statusOf(handle, access)).toBe("OK");
});
