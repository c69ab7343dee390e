/** Single events of the simulated year, which are short enough to kill mutants. */
import { test, vi } from "vitest";
import { Year } from "./year.ts";

vi.setConfig({ testTimeout: 600_000 });

test("history stays current and expires while the cluster is nearly full", async () => {
  await (await Year.start(1)).happen("growth");
});

test("the alerts lead from a lost shard to the keys in the backup", async () => {
  await (await Year.start(1)).happen("lost shard");
});
