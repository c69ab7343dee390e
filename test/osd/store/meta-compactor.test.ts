import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { nodeVfs } from "../../../cluster/kv/vfs.ts";
import { MetaCompactor } from "../../../osd/store/meta-compactor.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const WINDOW_BYTES = 4096;

test("a restart resumes a scan, and starts one only if the saved state is lost", async () => {
  const options = { directory: temporaryDirectory(), create: true, compression: false };
  const filled = await openLevelStore(options);
  const value = new Uint8Array(WINDOW_BYTES);
  for (let key = 0; key < 10; key++)
    await filled.batch([{ type: "put", key: Uint8Array.of(key), value }], { durable: false });
  await filled.close();
  const countWindows = async () => {
    const meta = await openLevelStore(options);
    const scan = vi.spyOn(meta, "iterate");
    const compactor = new MetaCompactor(
      { vfs: nodeVfs, meta, guards: meta, metaFreeBytes: async () => 0 },
      WINDOW_BYTES,
    );
    await compactor.run({
      isUrgent: () => false,
      isIdle: () => true,
      log: SILENT_LOG,
      throttle: async () => {},
    });
    await meta.close();
    return scan.mock.calls.length;
  };
  for (const expected of [4, 4, 2, 0]) expect(await countWindows()).toBe(expected);
  await writeFile(join(options.directory, "SCAN-STATE"), "{");
  expect(await countWindows()).toBe(4);
});
