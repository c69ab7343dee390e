import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { COUNT_ONLY, DiskModel } from "../../bench/disk/disk-model.ts";
import { withDirectory } from "../../bench/support/bench.ts";
import { interopTool } from "../harness/interop.ts";

interopTool({ command: "cc", debianPackage: "gcc" })("the disk model", () => {
  test("counts the operations of each disk across processes", () =>
    withDirectory("kelp-model-", async (directory) => {
      const disks = ["osd.1", "osd.10"].map((name) => join(directory, name));
      for (const disk of disks) mkdirSync(disk);
      const model = await DiskModel.create(directory, disks);
      model.setTiming(COUNT_ONLY);
      const options = { cwd: directory, env: model.env };
      for (const path of ["osd.10/a", "osd.10/b", "elsewhere"]) {
        const script = `fs.writeFileSync("${path}", "abc", { flush: true })`;
        execFileSync(process.execPath, ["-e", script], options);
      }
      expect(model.readCounters()).toMatchObject([
        { syncs: 0, seeks: 0, writtenBytes: 0 },
        { syncs: 2, seeks: 4, writtenBytes: 6, busyUs: 0 },
      ]);
      expect(() => model.requireActivity()).toThrow(disks[0]);
    }));

  test("refuses a Node whose pwrite it does not see", () =>
    withDirectory("kelp-model-", async (directory) => {
      const [library, node] = [join(directory, "bypass.so"), join(directory, "node")];
      const body =
        "(int fd, void *p, long n, long at) { return syscall(SYS_pwrite64, fd, p, n, at); }";
      const input = `#include <sys/syscall.h>
        long syscall(long, ...); long pwrite${body} long pwrite64${body}`;
      execFileSync("cc", ["-shared", "-fPIC", "-o", library, "-xc", "-"], { input });
      const script = `#!/bin/sh\nLD_PRELOAD=${library}:$LD_PRELOAD exec ${process.execPath} "$@"`;
      writeFileSync(node, script, { mode: 0o755 });
      await expect(DiskModel.create(directory, [], node)).rejects.toThrow("O_DSYNC pwrite");
    }));
});
