/** Runs on the disk model, and fails unless it is charged for each way in which Node does I/O. */
import { constants, mkdirSync, readSync, writeSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { Level } from "level";
import { type DiskCounters, readDiskCounters } from "./disk-model.ts";

const { DISK_MODEL_STATE = "", DISK_MODEL_PATHS: disk = "" } = process.env;
const SIZE = 4_096;
const data = Buffer.alloc(SIZE);
const halves = [data.subarray(0, SIZE / 2), data.subarray(SIZE / 2)];

function fail(problem: string): never {
  console.error(`the disk model does not work with ${process.execPath}: ${problem}`);
  process.exit(1);
}

/** Returns the increase of each counter. */
async function check(what: string, expected: Partial<DiskCounters>, operation: () => unknown) {
  const before = readDiskCounters(DISK_MODEL_STATE, 0);
  const startMs = performance.now();
  await operation();
  const elapsedUs = Math.ceil(1_000 * (performance.now() - startMs));
  const charged = readDiskCounters(DISK_MODEL_STATE, 0);
  for (const name of Object.keys(charged) as (keyof DiskCounters)[]) {
    charged[name] -= before[name];
    if (name in expected && charged[name] !== expected[name])
      fail(`${what} counted ${charged[name]} ${name} instead of ${expected[name]}`);
  }
  if (charged.busyUs === 0 || elapsedUs < charged.busyUs) fail(`${what} was not delayed`);
  return charged;
}

mkdirSync(disk);
const path = join(disk, "file");
const file = await open(path, "w+");
const synced = { syncs: 1, writtenBytes: SIZE };
for (const call of ["sync", "datasync"] as const)
  await check(call, { ...synced, seeks: 2 }, () => file.write(data).then(() => file[call]()));

for (const at of [0, undefined]) {
  const prefix = at === undefined ? "" : "p";
  for (const flag of ["O_DSYNC", "O_SYNC"] as const) {
    const writer = await open(path, constants.O_WRONLY | constants[flag]);
    const what = `${flag} ${prefix}write`;
    await check(what, synced, () => writer.write(data, 0, SIZE, at));
    await check(`${what}v`, synced, () => writer.writev(halves, at));
    await check(`blocking ${what}`, synced, () => writeSync(writer.fd, data, 0, SIZE, at));
    await writer.close();
  }
  const reader = await open(path);
  const [what, read] = [`${prefix}read`, { reads: 1, readBytes: SIZE }];
  await check(what, read, () => reader.read(data, 0, SIZE, at));
  await check(`${what}v`, read, () => reader.readv(halves, at));
  await check(`blocking ${what}`, read, () => readSync(reader.fd, data, 0, SIZE, at ?? null));
  await reader.close();
}

const [NEAR, FAR] = [1 << 20, 1 << 30];
await file.truncate(2 * FAR);
const near = await check("a short seek", { seeks: 1 }, () => file.read(data, 0, SIZE, NEAR));
const far = await check("a long seek", { seeks: 1 }, () => file.read(data, 0, SIZE, FAR));
if (far.busyUs <= near.busyUs) fail("a long seek took no longer than a short one");
await check("a sequential read", { seeks: 0 }, () => file.read(data, 0, SIZE, FAR + SIZE));
await file.close();

const level = new Level(join(disk, "level"));
await level.open();
const put = () => level.put("key", data.toString(), { sync: true });
const { writtenBytes } = await check("LevelDB", { syncs: 1 }, put);
if (writtenBytes < SIZE) fail(`LevelDB counted ${writtenBytes} of ${SIZE} bytes`);
await level.close();
