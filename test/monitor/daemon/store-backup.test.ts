import { beforeEach, expect, test } from "vitest";
import { parseZooCfg } from "../../../monitor/config/zoo-cfg.ts";
import { TreeStateMachine } from "../../../monitor/core/tree-state-machine.ts";
import { openStore } from "../../../monitor/daemon/monitor-process.ts";
import { readStoppedTree } from "../../../monitor/daemon/store-backup.ts";
import { entryWrite } from "../../../monitor/paxos/keys.ts";
import { encodeChange } from "../../../monitor/paxos/membership.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);

test("an offline backup applies a membership change that follows the checkpoint", async () => {
  const cfg = parseZooCfg({ path: "zoo.cfg", text: `dataDir=${directory}\nclientPort=2181\n` });
  const batch = new TreeStateMachine().encode({ epoch: 7, index: 0, wallMs: 0 }, []);
  const membership = { slot: 1, version: 1, voters: [1], observers: [], config: "" };
  const value = encodeChange({ membership, batch });
  const store = await openStore(cfg);
  await store.batch([entryWrite(1, { round: 7, value })], { durable: true });
  await store.close();
  expect((await readStoppedTree(cfg)).epoch).toBe(7);
});
