import * as fs from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { expect, onTestFinished, test, vi } from "vitest";
import { CHECKPOINT_BYTES, Destination } from "../../../../admin/backup/extract/destination.ts";
import type { Entry, Piece } from "../../../../admin/backup/extract/entry.ts";
import { MIN_SYNCFS_FILES } from "../../../../admin/backup/extract/file-sync.ts";
import { temporaryDirectory } from "../../../harness/temporary-directory.ts";
import { describeDirectory } from "./fixture.ts";

function file(path: string, text = "data", fields: Partial<Entry> = {}): Entry {
  const read = () => [{ offset: 0, data: Buffer.from(text) }];
  const names = path.split("/");
  return { path, names, type: "file", size: text.length, modifiedMs: 1_000, read, ...fields };
}

async function add(directory: string, ...entries: Entry[]) {
  using destination = new Destination(directory, false);
  const placements = await Promise.all(
    entries.map((each) => destination.add(each, async () => {})),
  );
  destination.finishDirectories();
  return placements;
}

const read = (...path: string[]) => fs.readFileSync(join(...path), "utf8");

test("follows no symbolic link, from the backup or in the destination", async () => {
  const [root, outside] = [temporaryDirectory(), temporaryDirectory()];
  fs.writeFileSync(join(outside, "victim"), "safe");
  const [before, stats] = [describeDirectory(outside), fs.statSync(outside)];
  fs.symlinkSync(outside, join(root, "planted"));
  fs.symlinkSync(join(outside, "victim"), join(root, "file"));
  fs.symlinkSync(join(outside, "absent"), join(root, "dangling"));
  fs.linkSync(join(outside, "victim"), join(root, "hard"));
  const [link, ...others] = await add(
    root,
    file("link", "", { type: "symlink", target: outside, mode: 0o777 }),
    file("link", "", { type: "directory", mode: 0o777 }),
    ...["link/new", "planted/new", "planted/a/new", "file", "dangling", "hard"].map((each) =>
      file(each),
    ),
  );
  expect(link?.outcome).toBe("written");
  expect(new Set(others.map(({ outcome }) => outcome))).toEqual(new Set(["failed"]));
  fs.rmSync(join(root, "hard"));
  expect(describeDirectory(outside)).toEqual(before);
  expect(fs.statSync(outside)).toMatchObject({ mode: stats.mode, mtimeMs: stats.mtimeMs });
});

test.for([".kelp-extract", ".kelp-extract/journal"])("refuses a link at %s", async (name) => {
  const [root, outside] = [temporaryDirectory(), temporaryDirectory()];
  if (name.includes("/")) fs.mkdirSync(join(root, ".kelp-extract"));
  fs.symlinkSync(name.includes("/") ? join(outside, "new") : outside, join(root, name));
  await expect(add(root)).rejects.toMatchObject({ code: "EXISTS" });
  expect(fs.readdirSync(outside)).toEqual([]);
});

// In Latin-1, the character U+012E is cut to a dot.
test.for(["..", "\u012e\u012e"])("refuses a journal with a path through %s", async (up) => {
  const parent = temporaryDirectory();
  const [root, victim] = [join(parent, "out"), join(parent, "victim")];
  fs.mkdirSync(victim, 0o700);
  fs.writeFileSync(join(victim, "secret"), "mine");
  await add(root);
  {
    using journal = new DatabaseSync(join(root, ".kelp-extract/journal"));
    const { size, mtimeMs } = fs.statSync(join(victim, "secret"));
    journal.exec(`
      INSERT INTO directories VALUES ('${up}/victim', '{"mode":511,"modifiedMs":0}');
      INSERT INTO links VALUES ('id', '${up}/victim/secret');
      INSERT INTO files VALUES ('${up}/victim/secret', '${size} ${mtimeMs}')`);
  }
  for (const entries of [[], [file("a", "data", { linkId: "id" })]])
    await expect(add(root, ...entries)).rejects.toMatchObject({ code: "IO" });
  expect([fs.statSync(victim).mode, describeDirectory(root)]).toEqual([0o40700, {}]);
});

test.for([0, 4_096])("refuses a journal that is damaged from offset %d", async (offset) => {
  const root = temporaryDirectory();
  await add(root, file("a"));
  const journal = join(root, ".kelp-extract/journal");
  fs.writeFileSync(journal, fs.readFileSync(journal).fill(0xa5, offset));
  await expect(add(root, file("a"))).rejects.toMatchObject({ code: "IO" });
  fs.rmSync(join(root, ".kelp-extract"), { recursive: true });
  expect(await add(root, file("a"))).toEqual([{ outcome: "existing" }]);
});

test("leaves the attributes of a directory of the user", async () => {
  const root = temporaryDirectory();
  fs.mkdirSync(join(root, "fs/mine"), { recursive: true, mode: 0o700 });
  await add(root, file("fs/mine", "", { type: "directory", mode: 0o777 }));
  expect(fs.statSync(join(root, "fs/mine")).mode).toBe(0o40700);
});

test.for([0, 1])(
  "syncs many files at once before naming them (sync exits with %d)",
  async (code, { skip }) => {
    const [root, tools] = [temporaryDirectory(), temporaryDirectory()];
    skip(fs.statfsSync(root).type !== 0xef53, "needs a temporary directory on ext4");
    const script = `#!/bin/sh\necho synced $(ls "$2/..") >>${tools}/log\nexit ${code}\n`;
    fs.writeFileSync(join(tools, "sync"), script, { mode: 0o755 });
    const { PATH } = process.env;
    vi.stubEnv("PATH", `${tools}:${PATH}`);
    onTestFinished(() => void vi.unstubAllEnvs());
    const files = Array.from({ length: 2 * MIN_SYNCFS_FILES }, (_, index) => file(`${index}`));
    await add(root, ...files);
    expect(read(tools, "log")).toBe("synced\n");
    expect(Object.keys(describeDirectory(root))).toHaveLength(files.length);
  },
);

// exFAT through FUSE responds like this to a symbolic link.
test("continues after a call that the file system does not implement", async () => {
  const error = Object.assign(new Error("ENOSYS"), { code: "ENOSYS", syscall: "symlink" });
  const read = () => {
    throw error;
  };
  const placements = await add(temporaryDirectory(), file("a", "data", { read }), file("b"));
  expect(placements).toMatchObject([{ outcome: "failed" }, { outcome: "written" }]);
});

test("refuses a second extraction into the same directory", async () => {
  const root = temporaryDirectory();
  using _ = new Destination(root, false);
  await expect(add(root)).rejects.toMatchObject({ code: "BUSY" });
});

test("keeps a file of the user, even with the same size and time, and writes beside it", async () => {
  const root = temporaryDirectory();
  fs.writeFileSync(join(root, "a"), "mine");
  fs.utimesSync(join(root, "a"), 1, 1);
  fs.writeFileSync(join(root, "same"), "data");
  for (const _ of [1, 2]) {
    const [different, same] = await add(root, file("a"), file("same"));
    expect([different?.outcome, same?.outcome]).toEqual(["failed", "existing"]);
    expect([read(root, "a"), read(root, different?.file ?? "")]).toEqual(["mine", "data"]);
  }
  expect(Object.keys(describeDirectory(root))).toHaveLength(3);
});

// This is also what happens if a disk that ignores case receives both "a" and "A".
test("keeps a file that takes the name while the data is being written", async () => {
  const root = temporaryDirectory();
  function* readAndCollide() {
    if (!fs.existsSync(join(root, "a"))) fs.writeFileSync(join(root, "a"), "mine");
    yield* [{ offset: 0, data: Buffer.from("data") }];
  }
  const [placement] = await add(root, file("a", "data", { read: readAndCollide }));
  expect([read(root, "a"), read(root, placement?.file ?? "")]).toEqual(["mine", "data"]);
});

test("does not read a finished file again, unless it has changed", async () => {
  const root = temporaryDirectory();
  await add(root, file("a"));
  const unreadable = file("a", "data", { read: () => expect.unreachable() });
  expect(await add(root, unreadable)).toEqual([{ outcome: "existing" }]);
  fs.writeFileSync(join(root, "a"), "edit");
  expect(await add(root, file("a"))).toMatchObject([{ outcome: "failed" }]);
});

function largeFile(change: (piece: Piece, index: number) => Piece, starts: number[] = []): Entry {
  const data = Buffer.alloc(CHECKPOINT_BYTES / 4).fill(1, 0, 10);
  function* read(from: number) {
    starts.push(from);
    for (let index = from / data.length; index < 6; index++)
      yield change({ offset: index * data.length, data }, index);
  }
  return file("large", "", { size: 6 * data.length, read });
}

function interruptAtEnd(piece: Piece, index: number): Piece {
  if (index === 5) throw new Error("interrupted");
  return piece;
}

test("resumes a large file at its checkpoint, and gives it no name before it is complete", async () => {
  const [root, reference] = [temporaryDirectory(), temporaryDirectory()];
  const starts: number[] = [];
  await expect(add(root, largeFile(interruptAtEnd))).rejects.toThrow("interrupted");
  expect(describeDirectory(root)).toEqual({});
  for (const each of [root, reference])
    await add(
      each,
      largeFile((piece) => piece, starts),
    );
  expect(starts).toEqual([CHECKPOINT_BYTES, 0]);
  expect(describeDirectory(root)).toEqual(describeDirectory(reference));
});

test("sets a damaged file aside, and does not forget the damage when it resumes", async () => {
  const root = temporaryDirectory();
  const damage = (piece: Piece, index: number) => (index === 0 ? { loss: "lost" } : piece);
  const interrupted = largeFile((piece, index) => interruptAtEnd(damage(piece, index), index));
  await expect(add(root, interrupted)).rejects.toThrow("interrupted");
  expect(await add(root, largeFile(damage))).toMatchObject([{ outcome: "failed" }]);
  expect(Object.keys(describeDirectory(root))).toEqual(["damaged/large"]);
  expect(
    await add(
      root,
      largeFile((piece) => piece),
    ),
  ).toEqual([{ outcome: "written" }]);
});
