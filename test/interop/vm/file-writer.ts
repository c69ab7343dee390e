/** A background job in the guest that writes and fsyncs numbered files, and a check of the result. */
import { execFile } from "node:child_process";
import { hash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "vitest";
import { waitFor } from "../../harness/cluster/wait.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { GUEST_TIMEOUT_MS, type Guest } from "./guest.ts";
import { extractRootPartition } from "./guest-image.ts";

const LINES_PER_FILE = 4_000;
const POLL_MS = 250;

/** No line occurs twice in the files, so a misplaced block is detected. */
function expectedContent(file: number): string {
  const first = file * LINES_PER_FILE;
  return Array.from({ length: LINES_PER_FILE }, (_, line) => `${first + line}\n`).join("");
}

/** Writes /data/0, /data/1 and so on, until the first error. /tmp/synced gets a line for each. */
export async function startWriting(guest: Guest): Promise<void> {
  const lines = `seq $((n * ${LINES_PER_FILE})) $(((n + 1) * ${LINES_PER_FILE} - 1))`;
  const write = `${lines} > /data/$n && sync /data/$n /data`;
  const loop = `n=0; while ${write}; do echo >> /tmp/synced; n=$((n + 1)); sleep 0.05; done`;
  await guest.run(`mkdir /data; touch /tmp/synced; (${loop}) >/tmp/errors 2>&1 &`);
}

/** Waits until the guest has synced `count` more files, and returns the total. */
export async function waitForFiles(guest: Guest, count: number): Promise<number> {
  const countSynced = async () => {
    const output = await guest.run("cat /tmp/errors; wc -l < /tmp/synced");
    expect(output).toMatch(/^\d+$/);
    return Number(output);
  };
  const total = (await countSynced()) + count;
  await waitFor(`the guest has synced ${total} files`, async () => (await countSynced()) >= total, {
    timeoutMs: GUEST_TIMEOUT_MS,
    intervalMs: POLL_MS,
  });
  return total;
}

/** Checks the first `count` files in a guest that has restarted, and so has none in its cache. */
export async function expectWrittenFiles(guest: Guest, count: number): Promise<void> {
  const expected = Array.from({ length: count }, (_, file) => expectedContent(file)).join("");
  const digest = await guest.run(`cd /data; cat $(seq 0 ${count - 1}) | md5sum | head -c 32`);
  expect(digest).toBe(hash("md5", expected));
}

/** Checks the image of a guest that lost power: its file system, and the first `count` files. */
export async function expectIntactFiles(image: string, count: number): Promise<void> {
  const run = promisify(execFile);
  const directory = temporaryDirectory();
  const device = join(directory, "root.ext4");
  await extractRootPartition(image, device);
  // Replays the journal, as mounting would, and repairs nothing.
  await run("/sbin/e2fsck", ["-p", "-E", "journal_only", device]);
  await run("/sbin/e2fsck", ["-f", "-n", device]);
  await run("/sbin/debugfs", ["-R", `rdump /data ${directory}`, device]);
  for (let file = 0; file < count; file++) {
    const content = await readFile(join(directory, "data", `${file}`), "latin1");
    expect(content === expectedContent(file), `/data/${file} is intact`).toBe(true);
  }
}
