/** test/monitor/process/membership.process.test.ts runs these commands against monitors. */
import { beforeEach, expect, test } from "vitest";
import { writeLayout } from "../../../../agent/layout/data-directory.ts";
import { newLayout } from "../../../../agent/local/local-layout.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { runInProcess } from "../../kelp-command.ts";

const directory = useTemporaryDirectory(beforeEach);

test.each([
  [["add", ""], 'invalid server line ""'],
  [["add", "server.4=a:1:2;3", "server.4=b:1:2;3"], "server.4 is given twice"],
  [["rm", "osd.1"], 'invalid server id "osd.1"'],
  [["add", "server.4=a:1:2;3"], "--coordinator and --key-file"],
  [["rm", "mon.3", "--json"], "--coordinator and --key-file"],
])("monitor %j is refused before it connects", async (args, problem) => {
  await writeLayout(directory, newLayout("x", { monitors: 3 }));
  expect(await runInProcess(["monitor", ...args, "--dir", directory])).toEqual({
    out: "",
    err: expect.stringContaining(problem),
    exitCode: 2,
  });
});
