import { spawnSync } from "node:child_process";
import { beforeAll, expect, test } from "vitest";
import { UNBUNDLED_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeAll);

test("a command fails if only part of its output fits in the redirected file", () => {
  const script = 'ulimit -f 1; exec "$@" volume --help > help.txt';
  const args = ["-c", script, "sh", process.execPath, UNBUNDLED_SCRIPT];
  expect(spawnSync("sh", args, { cwd: directory, encoding: "utf8" })).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/^kelp: .*standard output: EFBIG/),
  });
});
