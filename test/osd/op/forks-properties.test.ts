import { randomBytes } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { FORK_BLOCK_SIZE } from "../../../cluster/message/fork-index.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { ForkedObject } from "./forked-object.ts";

function histories(blocks: number) {
  const aligned = (max: number) => fc.nat(max).map((count) => count * FORK_BLOCK_SIZE);
  const offset = fc.oneof(aligned(blocks), fc.nat(blocks * FORK_BLOCK_SIZE));
  const length = fc.oneof(aligned(3), fc.nat(5_000), offset);
  const step: fc.Arbitrary<ObjectStep> = fc.oneof(
    { weight: 12, arbitrary: fc.record({ type: fc.constant("write" as const), offset, length }) },
    fc.record({ type: fc.constant("zero" as const), offset, length }),
    fc.record({ type: fc.constant("writeFull" as const), length }),
    fc.record({ type: fc.constant("append" as const), length: fc.nat(5_000) }),
    fc.record({ type: fc.constant("truncate" as const), size: offset }),
  );
  const operation = fc.record({
    kind: fc.constantFrom("create", "create", "change", "change", "remove"),
    age: fc.oneof(fc.constant(0), fc.nat(20)),
    steps: fc.array(step, { maxLength: 4 }),
    isNearlyFull: fc.boolean(),
    read: fc.record({ offset, length }),
  });
  return fc.tuple(offset, fc.array(operation, { maxLength: 40, size: "max" }));
}

test.for([
  { blocks: 6, numRuns: 150 },
  { blocks: 150, numRuns: 50 },
])("forks of about $blocks blocks behave like separate objects", async ({ blocks, numRuns }) => {
  const property = fc.property(histories(blocks), async ([size, operations]) => {
    const object = new ForkedObject(randomBytes(size));
    for (const [number, { kind, age, steps, isNearlyFull, read }] of operations.entries()) {
      object.isNearlyFull = isNearlyFull;
      const source = [...object.models.keys()].at(-1 - (age % object.models.size)) as number;
      let payloadSize = 0;
      for (const step of steps)
        if ("length" in step && step.type !== "zero") payloadSize += step.length;
      const id = kind === "create" ? number + 1 : source;
      if (kind !== "remove") {
        const code = await object.change(id, source, steps, randomBytes(payloadSize));
        expect([undefined, "FORK_LIMIT"]).toContain(code);
      } else if (object.models.size > 1) expect(await object.remove(id)).toBeUndefined();
      await object.verify();
      await object.verify(undefined, read.offset, read.length);
    }
    for (const id of [...object.models.keys()]) await object.remove(id);
    expect(object.stored).toBeUndefined();
  });
  await fc.assert(property, { numRuns });
});
