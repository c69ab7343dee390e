import { expect, test } from "vitest";
import { importDiff } from "../../../block/transfer/import-diff.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import {
  buildDiff,
  dataAt,
  digest,
  fileOf,
  interceptAt,
  noise,
  OBJECT,
  pipeOf,
  type TransferFixture,
  withFixture,
} from "./fixture.ts";

const SIZE = 4 * OBJECT;
const HEADER = { from: "one", to: "two", size: SIZE };

async function createBase(fixture: TransferFixture): Promise<Buffer> {
  await fixture.create("a", SIZE);
  await fixture.write("a", 0, noise(SIZE));
  await fixture.volumes.snapshot("a", "one");
  return noise(SIZE);
}

test(
  "a diff has only the changed objects, in Ceph's encoding",
  withFixture(async (fixture) => {
    await createBase(fixture);
    const disk = await fixture.volumes.attach({ name: "a" });
    await disk.discard({ offset: OBJECT, length: OBJECT });
    await disk.write(3 * OBJECT, Buffer.alloc(OBJECT, "x"));
    await disk.close();
    await fixture.volumes.snapshot("a", "two");
    expect((await fixture.exportDiff("a@two", "one")).toString("latin1")).toBe(
      [
        "rbd diff v1\nf\x03\0\0\0onet\x03\0\0\0twos\0\x40\0\0\0\0\0\0",
        "z\0\x10\0\0\0\0\0\0\0\x10\0\0\0\0\0\0",
        `w\0\x30\0\0\0\0\0\0\0\x10\0\0\0\0\0\0${"x".repeat(OBJECT)}e`,
      ].join(""),
    );
  }),
);

test(
  "a diff includes shared data beyond the end of its start snapshot",
  withFixture(async (fixture) => {
    const { volumes, options } = fixture;
    const image = await createBase(fixture);
    await volumes.resize("a", OBJECT + 512);
    await volumes.snapshot("a", "small");
    await volumes.rollback("a", "one");
    await volumes.snapshot("a", "large");
    await fixture.create("b", 512);
    for (const [spec, from] of [["a@small"], ["a@large", "small"]] as const)
      await importDiff(volumes, "b", pipeOf(await fixture.exportDiff(spec, from)), options);
    expect(digest(await fixture.read("b@large"))).toBe(digest(image));
  }),
);

test(
  "overlapping records apply in order",
  withFixture(async (fixture) => {
    const image = await createBase(fixture);
    const zeros = { offset: 0, length: 2 * OBJECT };
    const diff = await buildDiff(HEADER, [zeros, dataAt(5, noise(OBJECT, 2))]);
    await importDiff(fixture.volumes, "a", fileOf(diff), fixture.options);
    image.fill(0, 0, 2 * OBJECT).set(noise(OBJECT, 2), 5);
    expect(digest(await fixture.read("a@two"))).toBe(digest(image));
  }),
);

test(
  "import-diff refuses a volume that is not in the start state",
  withFixture(async (fixture) => {
    const { volumes, options } = fixture;
    await createBase(fixture);
    const apply = async (header = {}) =>
      importDiff(volumes, "a", fileOf(await buildDiff({ ...HEADER, ...header })), options);
    await expect(apply({ from: "other" })).rejects.toThrow("starts at snapshot other");
    await expect(apply({ to: "one" })).rejects.toThrow("a@one already exists");
    await expect(apply({ from: undefined })).rejects.toThrow("volume a has data");
    const disk = await fixture.cluster.connect("server").attach({ name: "a" });
    await expect(apply()).rejects.toThrow("attached by server");
    await disk.write(SIZE - 1, Uint8Array.of(1));
    await disk.close();
    await expectRejection(apply(), "BUSY", "snapshot one");
    await volumes.rollback("a", "one");
    await volumes.resize("a", SIZE - 512);
    await expectRejection(apply(), "BUSY", "snapshot one");
    await volumes.rollback("a", "one");
    expect((await apply()).volume.snapshots.map(({ name }) => name)).toEqual(["one", "two"]);
  }),
);

test(
  "a malformed file changes nothing",
  withFixture(async (fixture) => {
    const { volumes, options } = fixture;
    await createBase(fixture);
    const before = await volumes.catalog.read("a");
    const valid = await buildDiff(HEADER, [dataAt(0, noise(8)), { offset: 8, length: 8 }]);
    const end = valid.length - 1;
    const patch = (at: number, bytes: string) => {
      const copy = Buffer.from(valid);
      copy.write(bytes, at, "latin1");
      return copy;
    };
    const cases: [Buffer, RegExp][] = [
      [patch(10, "2"), /not a diff/],
      [patch(13, "\xff\xff\xff\xff"), /name has 4294967295 bytes/],
      [patch(17, "\x1b"), /invalid snapshot name/],
      [patch(20, "f"), /unexpected record type 0x66/],
      [patch(29, "\xff".repeat(8)), /size is too large/],
      [patch(end - 16, "\xff".repeat(16)), /exceed the size/],
      [patch(end - 8, "\0\x40"), /16384 bytes at offset 8 exceed/],
      [patch(46, "\0\x40"), /truncated/],
      [Buffer.concat([valid, valid]), /data follows the end/],
      [await buildDiff({ ...HEADER, size: 0 }), /invalid volume size 0/],
    ];
    for (let length = 0; length <= end; length++)
      cases.push([valid.subarray(0, length), /truncated|not a diff/]);
    for (const [diff, message] of cases)
      await expect(importDiff(volumes, "a", fileOf(diff), options)).rejects.toThrow(message);
    expect(await volumes.catalog.read("a")).toEqual(before);
  }),
);

test(
  "a huge record in a pipe is read in pieces, and a rollback undoes the partial import",
  withFixture(async (fixture) => {
    const { volumes, options } = fixture;
    const image = await createBase(fixture);
    const record = { offset: 0, length: 2 ** 24, data: noise(2 * OBJECT + 1, 2) };
    const pipe = pipeOf(await buildDiff({ ...HEADER, size: 2 ** 24 }, [record]));
    const lengths: number[] = [];
    const read: typeof pipe.read = (offset, length) => {
      lengths.push(length);
      return pipe.read(offset, length);
    };
    await expect(importDiff(volumes, "a", { ...pipe, read }, options)).rejects.toThrow("truncated");
    expect(Math.max(...lengths)).toBe(OBJECT);
    await expect(fixture.read("a")).rejects.toThrow("unfinished import");
    await volumes.rollback("a", "one");
    expect(digest(await fixture.read("a"))).toBe(digest(image));
  }),
);

test(
  "an import that was undone cannot complete a later one",
  withFixture(async (fixture) => {
    const { volumes, options } = fixture;
    await createBase(fixture);
    const diff = await buildDiff(HEADER, [dataAt(0, noise(OBJECT, 2))]);
    const other = await buildDiff(HEADER, [dataAt(0, noise(SIZE, 3))]);
    const replaceImport = async () => {
      await volumes.rollback("a", "one");
      const broken = interceptAt(pipeOf(other), 2 * OBJECT, () => Promise.reject(new Error("EIO")));
      await expect(importDiff(volumes, "a", broken, options)).rejects.toThrow("EIO");
    };
    // The second call comes between the last write and the completion.
    let calls = 0;
    const fingerprint = async () => {
      if (++calls === 2) await replaceImport();
      return "unchanged";
    };
    const result = importDiff(volumes, "a", { ...fileOf(diff), fingerprint }, options);
    await expect(result).rejects.toThrow("taken over or undone");
    await expect(fixture.read("a")).rejects.toThrow("unfinished import");
  }),
);
