/**
 * Crashes each member at each of its durable batches, from ensemble bootstrap through a series of
 * writes. The crash comes either while the batch is in flight, or after it syncs but before the
 * member acts on it. No acknowledged write may be lost.
 */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { type CrashPoint, MonitorFixture } from "./fixture.ts";

const MEMBERS = 3;
const WRITES = 6;
const SETTLE_MS = 2_000;

/** Creates znodes one at a time, retrying each until it exists. */
async function write(fixture: MonitorFixture, client: ZooKeeperClient): Promise<string[]> {
  const acknowledged: string[] = [];
  for (let number = 1; number <= WRITES; number++) {
    const path = `/w${number}`;
    while (!acknowledged.includes(path)) {
      try {
        await fixture.waitFor(client.create(path, utf8(`<${number}>`)), 10_000);
        acknowledged.push(path);
      } catch (error) {
        if (isClusterError(error)) continue;
        acknowledged.push(path); // An earlier attempt succeeded, but its response was lost.
      }
    }
  }
  return acknowledged;
}

async function runWithCrash(
  crash?: CrashPoint,
): Promise<{ fixture: MonitorFixture; lostPaths: string[] }> {
  const fixture = await MonitorFixture.start(MEMBERS, crash === undefined ? {} : { crash });
  const { client } = await fixture.client("client.1", fixture.nodes, 6_000);
  const acknowledged = await write(fixture, client);
  await fixture.run(SETTLE_MS);
  await fixture.until(() => fixture.allServing());
  await fixture.run(SETTLE_MS);
  const lostPaths = fixture.nodes.flatMap((node) => {
    const { znodes } = fixture.member(node).state.stateMachine.tree;
    return acknowledged.filter((path) => znodes.find(path) === undefined);
  });
  return { fixture, lostPaths };
}

describe("a crash at every durable batch", () => {
  test.each(["in flight", "durable"] as const)(
    "loses no acknowledged write when the batch is %s",
    async (when) => {
      const baseline = await runWithCrash();
      for (const node of baseline.fixture.nodes) {
        const last = baseline.fixture.durableBatches(node);
        expect(last).toBeGreaterThan(2 * WRITES);
        for (let batch = 1; batch <= last; batch++) {
          const { fixture, lostPaths } = await runWithCrash({ node, batch, when });
          const digests = fixture.nodes.map((each) =>
            fixture.member(each).state.stateMachine.digest(),
          );
          expect({ node, batch, lostPaths, violations: fixture.violations }).toEqual({
            node,
            batch,
            lostPaths: [],
            violations: [],
          });
          expect([new Set(digests).size, fixture.crashCount]).toEqual([1, 1]);
        }
      }
    },
  );
});
