/** Cuts the power of the on-disk store after each system call of an operation. */
import { describe, test } from "vitest";
import { cutPowerAtEachEvent } from "../../sim/engine/crash-points.ts";
import {
  CRASH_CASES,
  clean,
  createHost,
  createPartitions,
  expectBlobs,
} from "./power-loss-cases.ts";

describe("a power loss at any step loses and leaks nothing", { timeout: 120_000 }, () => {
  test.each(Object.entries(CRASH_CASES))("during %s", (_, prepare) =>
    cutPowerAtEachEvent(createHost, prepare),
  );

  test("after a start has discarded an uncommitted copy", () =>
    cutPowerAtEachEvent(createHost, async (host) => {
      const { disk } = host;
      let store = await createPartitions(host, [1, 2]);
      await store.delete([1]);
      await new Promise<void>((resolve) => {
        disk.files.observers.add((kind, path) => {
          if (kind === "sync" && path.endsWith(".tmp/CURRENT")) resolve();
        });
        void clean(store);
      });
      store = (await host.startComponents()).blobs;
      await store.delete([2]);
      return { work: () => clean(store), check: () => expectBlobs(host, []) };
    }));
});
