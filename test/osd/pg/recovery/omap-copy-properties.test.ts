import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ObjectStep } from "../../../../cluster/message/osd-op.ts";
import { KEY_COUNT, moveOmaps, setKeys } from "./omap-fixture.ts";

const NAMES = ["a", "b"];
const key = fc.nat(KEY_COUNT + 10);
const keys = fc.uniqueArray(key, { minLength: 1, maxLength: 30, size: "max" });
const step = fc.oneof<fc.WeightedArbitrary<ObjectStep>[]>(
  {
    weight: 40,
    arbitrary: fc.tuple(keys, fc.nat(255), fc.nat(4_000)).map((each) => setKeys(...each)),
  },
  {
    weight: 10,
    arbitrary: key.map((at) => ({ type: "removeOmapKeys", keys: [Uint8Array.of(at)] })),
  },
  {
    weight: 10,
    arbitrary: key.map((at) => ({
      type: "removeRange",
      from: Uint8Array.of(at),
      until: Uint8Array.of(at + 9),
    })),
  },
  {
    weight: 1,
    arbitrary: fc.constantFrom({ type: "remove" }, { type: "removeRange", from: new Uint8Array() }),
  },
);
const writes = fc.array(fc.tuple(fc.constantFrom(...NAMES), step, fc.nat(4)), { minLength: 30 });

test("the target gets exact copies despite writes, lost responses and a restart (O24)", async () => {
  const property = fc.property(writes, fc.nat(30), fc.nat(90), async (list, lostAt, restartAt) => {
    const { cluster, target, expectCopied } = await moveOmaps(NAMES);
    let responseCount = 0;
    cluster.shouldDrop = ({ type }) => type === "pushed" && responseCount++ === lostAt;
    await cluster.until("the first page", () => responseCount > 0);
    const pending: Promise<unknown>[] = [];
    for (const [index, [name, write, pauseMs]] of list.entries()) {
      pending.push(cluster.operate(name, [write], { oldestInFlight: 0 }));
      await cluster.advance(pauseMs);
      if (index !== restartAt) continue;
      cluster.stop(target);
      await cluster.restart(target);
    }
    await cluster.waitFor(Promise.all(pending));
    await expectCopied();
  });
  await fc.assert(property, { numRuns: 30 });
});

test("gives up a copy whose unsent writes outgrow their bound", async () => {
  const { cluster, expectCopied } = await moveOmaps(["a"]);
  cluster.shouldDrop = ({ type }) => type === "pushOmap";
  await cluster.advance(3_000);
  for (let fill = 0; fill < 33; fill++) await cluster.execute("a", [setKeys([0], fill, 1 << 20)]);
  let lastSequence = 0;
  cluster.shouldDrop = (message) => {
    if (message.type === "pushOmap") lastSequence = message.sequence;
    return false;
  };
  await expectCopied();
  expect(lastSequence).toBe(1);
});
