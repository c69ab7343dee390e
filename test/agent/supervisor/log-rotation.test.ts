import { closeSync, mkdirSync, readFileSync, statSync, truncateSync, writeSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { rotateLogs } from "../../../agent/supervisor/log-rotation.ts";
import { MAX_LOG_BYTES, openLog } from "../../../agent/supervisor/supervisor.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

test.each(["log/nbd.log", "up.log"])("rotates %s while its writer keeps it open", async (name) => {
  const directory = temporaryDirectory();
  mkdirSync(join(directory, "log"));
  const path = join(directory, name);
  const log = openLog(path);
  for (const size of [MAX_LOG_BYTES, 10 * MAX_LOG_BYTES]) {
    truncateSync(path, size);
    writeSync(log, "before\n");
    await rotateLogs(directory);
    writeSync(log, "after\n");
    await rotateLogs(directory);
    expect(statSync(path).size).toBe("after\n".length);
    expect(readFileSync(`${path}.1`).subarray(-7).toString()).toBe("before\n");
    expect(statSync(`${path}.1`).size).toBeLessThan(2 * MAX_LOG_BYTES);
  }
  closeSync(log);
});
