import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { readLayout } from "../../../agent/layout/data-directory.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import * as corruption from "../../../agent/local/replica-corruption.ts";
import { osdId, poolId } from "../../../cluster/base/ids.ts";
import { runAgentCommand } from "../../../cluster/coordination/agent-requests.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { shortenExitTimeout, startStubAgent } from "./stub-agent.ts";

const kelp = KelpCluster.use(beforeAll, { osds: 3 });

async function startAgent(exit: Promise<void> = Promise.resolve()) {
  const [port = 0] = await freePorts(1);
  const directory = temporaryDirectory();
  const layout = { ...newLayout("one", { osds: 3 }), ports: { agent: port } };
  const calls: string[] = [];
  const agent = await startStubAgent(
    { directory, layout, keyring: kelp.keyring },
    {
      run: ({ name }) => void calls.push(`run ${name}`),
      stop: (name) => {
        calls.push(`stop ${name}`);
        return exit;
      },
    },
  );
  agent.register(kelp.client);
  onTestFinished(() => agent.close());
  const endpoint = {
    keyring: kelp.keyring,
    machine: REAL_MACHINE,
    uuid: "one",
    address: `127.0.0.1:${port}`,
  };
  const send = (type: "corruptReplica" | "killOsd") =>
    runAgentCommand(endpoint, { type, osd: osdId(1) }, 10_000);
  return { directory, calls, send };
}

test("refuses to corrupt a replica in an unclean cluster or on a stopped OSD", async () => {
  await kelp.out("pool", "create", "data");
  const { calls, send } = await startAgent();
  await expectRejection(send("corruptReplica"), "REJECTED", "active+clean");
  await send("killOsd");
  await expect(send("corruptReplica")).rejects.toThrow("osd.1 is stopped");
  expect(calls).toEqual([]);
});

function stubReplica() {
  const pool = poolId(1);
  const replica = { osd: 1, pg: { pool, seed: 0 }, object: "a" };
  const key = { pool, hash: 0, name: "a" };
  const choose = vi.spyOn(corruption, "chooseReplica").mockResolvedValue({ replica, key });
  const repair = vi.spyOn(corruption, "repairReplica").mockResolvedValue();
  onTestFinished(() => {
    for (const spy of [choose, repair]) spy.mockRestore();
  });
  return repair;
}

test("restarts the OSD and scrubs the PG even if its store cannot be opened", async () => {
  const repair = stubReplica();
  const { directory, calls, send } = await startAgent();
  await expect(send("corruptReplica")).rejects.toThrow("is not an OSD data directory");
  expect(calls).toEqual(["stop osd.1", "run osd.1"]);
  await expect.poll(() => readLayout(directory)?.corruptReplica).toBeUndefined();
  expect(repair).toHaveBeenCalledOnce();
});

test("leaves the store of an OSD that does not exit untouched", async () => {
  stubReplica();
  shortenExitTimeout();
  const corrupt = vi.spyOn(corruption, "corruptStoredObject");
  onTestFinished(() => corrupt.mockRestore());
  const { directory, calls, send } = await startAgent(new Promise(() => {}));
  await expect(send("corruptReplica")).rejects.toMatchObject({ code: "REJECTED" });
  expect(corrupt).not.toHaveBeenCalled();
  expect(calls).toEqual(["stop osd.1", "run osd.1"]);
  await expect.poll(() => readLayout(directory)?.corruptReplica).toBeUndefined();
});
