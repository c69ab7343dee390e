import { afterEach, beforeEach, expect, test } from "vitest";
import { KelpCommand } from "../../kelp-command.ts";

let kelp: KelpCommand;
beforeEach(async () => {
  kelp = await KelpCommand.start();
});
afterEach(async () => {
  await kelp.stop();
});

test("where no cluster runs there is nothing to end", async () => {
  const { out, exitCode } = await kelp.run("down", "--dir", "/nowhere");
  expect([out, exitCode]).toEqual(["no cluster runs in /nowhere\n", 0]);
});
