/** A random history of a clone, with the content of each snapshot as a byte array. */
import { importImage } from "../../../block/transfer/import-image.ts";
import { type Prng, randomBytes, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { fileOf, type TransferFixture } from "./fixture.ts";

/** Creates the volume "a". Returns the content of its snapshots, oldest first. */
export async function createHistory(
  fixture: TransferFixture,
  prng: Prng,
  snapshotCount: number,
): Promise<Map<string, Buffer>> {
  const { volumes, options } = fixture;
  const { objectSize } = options;
  const randomSize = () => 512 * (1 + randomInt(prng, (6 * objectSize) / 512));
  let model = Buffer.from(randomBytes(prng, randomSize()));
  await importImage(volumes, "parent", fileOf(model), { ...options, isRaw: true });
  await volumes.snapshot("parent", "base");
  await volumes.clone("parent", "base", "a");
  const snapshots = new Map<string, Buffer>();

  const randomRange = () => {
    const offset = randomInt(prng, model.length);
    return { offset, length: 1 + randomInt(prng, Math.min(model.length - offset, 3 * objectSize)) };
  };
  const write = async () => {
    const { offset, length } = randomRange();
    const data = Buffer.alloc(length, randomBytes(prng, 7));
    model.set(data, offset);
    await fixture.write("a", offset, data);
  };
  const zero = async () => {
    const range = randomRange();
    model.fill(0, range.offset, range.offset + range.length);
    const disk = await volumes.attach({ name: "a" });
    await disk.writeZeroes(range).finally(() => disk.close());
  };
  const resize = async () => {
    model = Buffer.concat([model], randomSize());
    await volumes.resize("a", model.length);
  };
  const rollback = async () => {
    if (snapshots.size === 0) return;
    const [name, content] = randomPick(prng, [...snapshots]);
    model = Buffer.from(content);
    await volumes.rollback("a", name);
  };
  const flatten = async () => {
    if ((await volumes.catalog.read("a"))?.parent !== undefined)
      await volumes.finishPendingWork(await volumes.flatten("a"));
  };
  const actions = [write, write, write, zero, zero, resize, resize, resize, rollback, rollback];
  while (snapshots.size < snapshotCount) {
    for (let left = randomInt(prng, 4); left > 0; left--)
      await randomPick(prng, [...actions, flatten])();
    const name = `s${snapshots.size}`;
    await volumes.snapshot("a", name);
    snapshots.set(name, Buffer.from(model));
  }
  return snapshots;
}
