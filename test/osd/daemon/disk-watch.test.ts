import { expect, test } from "vitest";
import { DiskWatch, HANGS_MS } from "../../../osd/daemon/disk-watch.ts";

const TICK_MS = 100;

class Stage {
  readonly failures: unknown[] = [];
  readonly answers: (() => void)[] = [];
  readonly watch = new DiskWatch(
    { commit: () => new Promise((resolve) => this.answers.push(resolve)) },
    (error) => this.failures.push(error),
  );

  /** `writtenEveryMs`: how often the disk finishes something else. */
  async pass(durationMs: number, writtenEveryMs = Number.POSITIVE_INFINITY): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += TICK_MS) {
      this.watch.tick(TICK_MS, Math.floor(passedMs / writtenEveryMs));
    }
    await Promise.resolve();
  }
}

test("a disk that answers late is tried again and again, and no failure", async () => {
  const stage = new Stage();
  for (let round = 1; round < 5; round++) {
    await stage.pass(HANGS_MS);
    expect(stage.answers).toHaveLength(round);
    stage.answers.at(-1)?.();
    await Promise.resolve();
  }
  expect(stage.failures).toEqual([]);
});

test("a disk that has much to write before is only busy, until it writes nothing any more", async () => {
  const stage = new Stage();
  await stage.pass(HANGS_MS / 2);
  expect(stage.answers).toHaveLength(1);
  await stage.pass(5 * HANGS_MS, HANGS_MS / 4);
  expect(stage.failures).toEqual([]);
  await stage.pass(2 * HANGS_MS);
  expect(stage.failures[0]).toMatchObject({ code: "STORE_FAILED" });
});

test("a disk that does not answer ends the OSD", async () => {
  const stage = new Stage();
  await stage.pass(2 * HANGS_MS);
  expect(stage.failures[0]).toMatchObject({ code: "STORE_FAILED" });
});
