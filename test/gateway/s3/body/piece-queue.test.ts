import fc from "fast-check";
import { expect, test } from "vitest";
import { PieceQueue } from "../../../../gateway/s3/body/piece-queue.ts";

test("what is taken is what was added, cut at the size that was asked for", () => {
  const piece = fc.uint8Array({ minLength: 1, maxLength: 30 });
  fc.assert(
    fc.property(fc.array(fc.oneof(piece, fc.nat(60))), (steps) => {
      const queue = new PieceQueue();
      let model = Buffer.alloc(0);
      for (const step of steps) {
        if (typeof step === "number") {
          expect(Buffer.concat(queue.take(step))).toEqual(model.subarray(0, step));
          model = model.subarray(step);
        } else {
          queue.add(step);
          model = Buffer.concat([model, step]);
        }
        expect(queue.size).toBe(model.byteLength);
      }
    }),
  );
});

test("a large piece is passed on, and many tiny ones become few", () => {
  const queue = new PieceQueue();
  const large = new Uint8Array(64 * 1024);
  queue.add(large);
  expect(queue.take(large.byteLength)[0]).toBe(large);
  for (let count = 0; count < 100_000; count++) queue.add(new Uint8Array(1));
  expect(queue.take(100_000).length).toBeLessThan(30);
});
