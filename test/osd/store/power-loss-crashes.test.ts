/** Cuts the power of the on-disk store after each system call of an operation. */
import { describe, test } from "vitest";
import { createDirectory } from "../../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../../cluster/kv/durable-file.ts";
import { type CrashCase, cutPowerAtEachEvent } from "../../sim/engine/crash-points.ts";
import type { FileStoreHost } from "./file-store-host.ts";
import {
  CRASH_CASES,
  clean,
  createHost,
  createPartitions,
  expectBlobs,
} from "./power-loss-cases.ts";
import { STORE_PATH } from "./sim-platform.ts";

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
      store = (await host.startComponents()).extents;
      await store.delete([2]);
      return { work: () => clean(store), check: () => expectBlobs(host, []) };
    }));

  test("while converted segments are removed", async () => {
    const prepare = async (host: FileStoreHost): Promise<CrashCase> => {
      await host.startOpen();
      const [vfs, segment] = [host.disk.files.mount(), `${STORE_PATH}/segments/0000000001.seg`];
      for (const name of ["segments", "segment-index"])
        await createDirectory(`${STORE_PATH}/${name}`, vfs);
      await writeDurableFile(segment, "", { vfs });
      await vfs.rm(segment);
      const store = await host.startOpen();
      return { work: async () => store.upgradeFormat?.(), check: () => expectBlobs(host, []) };
    };
    await cutPowerAtEachEvent(createHost, prepare, Array(12).fill(0.5));
  });
});
