/**
 * A wiped member rejoins while heavy writes keep truncating the log. The leader must retain the
 * slots chosen during the snapshot transfer, or the member would need new snapshots forever.
 */
import { expect, test } from "vitest";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { MonitorFixture } from "./fixture.ts";

const NODES = 60;
const NODE_BYTES = 100_000;
const WRITERS = 4;
const LOG_SLOTS_KEPT = 2;

/** Writes continuously. Each write takes roughly one slot. */
async function write(client: ZooKeeperClient, path: string, isOver: () => boolean): Promise<void> {
  for (let index = 1; !isOver(); index++) {
    try {
      await client.setData(path, new Uint8Array(index % 100));
    } catch (error) {
      if (!isClusterError(error)) throw error;
    }
  }
}

test("a wiped member rejoins under write load with a single snapshot transfer", async () => {
  const fixture = await MonitorFixture.start(3, { logSlotsKept: LOG_SLOTS_KEPT });
  const [leader = 0, follower = 0, wipedNode = 0] = fixture.membersLeaderFirst();
  const { client } = await fixture.client("client.1", [leader, follower], 6_000);
  for (let index = 0; index < NODES; index++) {
    await fixture.waitFor(client.create(`/n${index}`, new Uint8Array(NODE_BYTES)));
  }
  const previousIncarnation = fixture.member(wipedNode);
  const process = fixture.process(wipedNode);
  process.crash("reset");
  process.disk.wipe();

  let isOver = false;
  const writing = Array.from({ length: WRITERS }, (_, index) =>
    write(client, `/n${index}`, () => isOver),
  );
  process.start();
  const consensusOf = (node: number) => fixture.member(node).state.replica.consensus;
  const slotBefore = consensusOf(leader).commit;
  await fixture.until(
    () => fixture.allServing() && fixture.member(wipedNode) !== previousIncarnation,
  );
  const { replica } = fixture.member(wipedNode).state;
  expect(replica.consensus.memberState).toBe("acceptor");
  // The first transfer writes generation 1, so this shows that there was no second transfer.
  expect(replica.nextGeneration).toBe(2);
  const { log } = consensusOf(leader);
  expect(log.last - slotBefore).toBeGreaterThan(20 * LOG_SLOTS_KEPT);
  isOver = true;
  await fixture.waitFor(Promise.all(writing));
  await fixture.until(() => replica.applied === fixture.member(leader).state.replica.applied);
  expect(fixture.violations).toEqual([]);
  expect(fixture.exits).toEqual([]);
});
