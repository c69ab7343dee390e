/** The keeper's side of the systemd watchdog. The test plays systemd; test/campaigns/story uses the real one. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { formatKeeperUnits } from "../../../agent/host/systemd.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

test("the keeper's unit has a watchdog, which a running keeper keeps resetting", async () => {
  const unit = formatKeeperUnits().flat().join("\n");
  const seconds = Number(/^WatchdogSec=(\d+)$/m.exec(unit)?.[1]);
  expect(seconds).toBeGreaterThan(0);
  const directory = temporaryDirectory();
  const pings = join(directory, "pings");
  writeFileSync(join(directory, "systemd-notify"), `#!/bin/sh\necho "$1" >> ${pings}`, {
    mode: 0o755,
  });
  const socket = createServer().listen(0, "127.0.0.1");
  await once(socket, "listening");
  const { fd } = Reflect.get(socket, "_handle");
  // The timeout is a hundredth of the unit's.
  const script = `PATH=${directory}:$PATH LISTEN_PID=$$ WATCHDOG_USEC=${seconds * 10_000} exec "$0" "$@"`;
  const command = [process.execPath, KELP_SCRIPT, "agent", "--address-keeper", directory];
  const keeper = spawn("sh", ["-c", script, ...command], {
    stdio: ["ignore", "ignore", "inherit", fd],
  });
  onTestFinished(() => void keeper.kill("SIGKILL"));
  socket.close();
  await expect
    .poll(() => readFileSync(pings, "utf8"), { timeout: 15_000 })
    .toContain("WATCHDOG=1\n".repeat(3));
}, 30_000);
