/** `rbd merge-diff` parses Kelp's diffs and writes one of its own. It needs no Ceph cluster. */
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { importDiff } from "../../../block/transfer/import-diff.ts";
import { createPrng } from "../../../cluster/base/prng.ts";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { digest, fileOf, TransferFixture } from "./fixture.ts";
import { createHistory } from "./history.ts";

interopTool({ command: "rbd", debianPackage: "ceph-common" })("rbd merge-diff", () => {
  test.each([1, 2, 3, 4, 5, 6])("merges a chain of diffs (seed %i)", async (seed) => {
    const directory = temporaryDirectory();
    const fixture = new TransferFixture();
    await fixture.run(async () => {
      const snapshots = await createHistory(fixture, createPrng(seed), 5);
      writeFileSync(join(directory, "merged1"), await fixture.exportDiff("a@s1", "s0"));
      for (const step of [2, 3, 4]) {
        writeFileSync(
          join(directory, "next"),
          await fixture.exportDiff(`a@s${step}`, `s${step - 1}`),
        );
        const args = [
          "merge-diff",
          "-c",
          "/dev/null",
          `merged${step - 1}`,
          "next",
          `merged${step}`,
        ];
        execFileSync("rbd", args, { cwd: directory, stdio: "pipe", timeout: 30_000 });
      }
      await fixture.create("b", 512);
      for (const diff of [
        await fixture.exportDiff("a@s0"),
        readFileSync(join(directory, "merged4")),
      ])
        await importDiff(fixture.volumes, "b", fileOf(diff), fixture.options);
      expect(digest(await fixture.read("b@s4"))).toBe(digest(snapshots.get("s4") as Buffer));
    });
  });
});
