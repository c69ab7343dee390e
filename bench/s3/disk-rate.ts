/** Measures the disk that the S3 servers share, without a server. */
import { randomFillSync, randomUUID } from "node:crypto";
import { constants, open } from "node:fs/promises";
import { join } from "node:path";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { allocateAligned } from "../../osd/blob/direct-io.ts";
import { runLoad } from "../load/closed-loop.ts";
import type { Workload } from "../s3-load/load-generator.ts";

const { O_CREAT, O_DIRECT, O_DSYNC, O_WRONLY } = constants;
/** Direct I/O excludes the CPU time of copying to the page cache. */
const FLAGS = O_CREAT | O_WRONLY | O_DIRECT | O_DSYNC;

/**
 * Returns the synced writes per second of concurrent writers that each append to a new file. The
 * files stay in `directory`, so that later rounds write to unused blocks, as the servers do.
 */
export async function measureDiskRate(
  directory: string,
  { size, concurrency }: Workload,
  durationMs: number,
  maxCount: number,
): Promise<number> {
  const data = randomFillSync(allocateAligned(size));
  await using cleanups = new AsyncDisposableStack();
  const idleFiles = await Array.fromAsync({ length: concurrency }, async () =>
    cleanups.use(await open(join(directory, randomUUID()), FLAGS)),
  );
  let count = 0;
  const append = async (): Promise<void> => {
    const file = assertDefined(idleFiles.pop(), "an idle file");
    count += 1;
    const { bytesWritten } = await file.write(data);
    assert(bytesWritten === size, "the disk must have room for the whole write");
    idleFiles.push(file);
  };
  return (await runLoad(append, concurrency, durationMs, () => count >= maxCount)).perSecond;
}
