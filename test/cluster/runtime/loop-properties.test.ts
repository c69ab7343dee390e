import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Persist } from "../../../cluster/runtime/core.ts";
import { persist, type Say, type Script, say, startedLoop } from "../../harness/scripted-loop.ts";

/** The structure of a generated effect, before names are assigned. */
type Shape = "say" | { readonly writeCount: number; readonly then: readonly Shape[] };

const { shape } = fc.letrec<{ shape: Shape }>((tie) => ({
  shape: fc.oneof(
    { maxDepth: 3, withCrossShrink: true },
    fc.constant<Shape>("say"),
    fc.record({
      writeCount: fc.nat(2),
      then: fc.array(tie("shape"), { maxLength: 2, depthIdentifier: "then" }),
    }),
  ),
}));

const action = fc.oneof(
  { weight: 4, arbitrary: fc.array(shape, { maxLength: 3 }) },
  { weight: 4, arbitrary: fc.constant("turn" as const) },
  { weight: 2, arbitrary: fc.constant("durable" as const) },
  { weight: 1, arbitrary: fc.constant("50 ms" as const) },
);

/** Assigns names to generated effects, and records the writes that each must wait for. */
class EffectModel {
  readonly requiredKeys = new Map<string, readonly string[]>();
  /** Effects outside any `then`, in the order of their events. */
  readonly immediate: string[] = [];
  /** Effects in the `then` of a top-level persist, in order. */
  readonly afterOutermost: string[] = [];
  readonly #persistedKeys: string[] = [];
  #count = 0;

  event(shapes: readonly Shape[]): Script {
    const effects = shapes.map((part) => this.#outermost(part));
    return { type: "script", name: `event${this.#count++}`, effects };
  }

  #outermost(part: Shape): Say | Persist<Say> {
    if (part === "say") return this.#say([], this.immediate);
    const keys = this.#keys(part.writeCount);
    this.#persistedKeys.push(...keys);
    return this.#persist(keys, part.then, [...this.#persistedKeys], this.afterOutermost);
  }

  /** `required` holds the keys of this persist and of all earlier ones. */
  #persist(
    keys: readonly string[],
    then: readonly Shape[],
    required: readonly string[],
    order: string[],
  ): Persist<Say> {
    const effects = then.map((part) => {
      if (part === "say") return this.#say(required, order);
      const inner = this.#keys(part.writeCount);
      return this.#persist(inner, part.then, [...required, ...inner], []);
    });
    return persist(keys.join(" "), ...effects);
  }

  #say(required: readonly string[], order: string[]): Say {
    const name = `say${this.#count++}`;
    this.requiredKeys.set(name, required);
    order.push(name);
    return say(name);
  }

  #keys(count: number): string[] {
    return Array.from({ length: count }, () => `key${this.#count++}`);
  }
}

test("under any schedule, effects run once, in order, and only after their writes are durable", async () => {
  await fc.assert(
    fc.property(fc.array(action, { maxLength: 60 }), async (actions) => {
      const model = new EffectModel();
      const performed: string[] = [];
      const performedEarly: string[] = [];
      const { loop, clock, store } = startedLoop({
        onPerform: (name) => {
          const required = model.requiredKeys.get(name) ?? [];
          if (!required.every((key) => store.durableKeys.has(key))) performedEarly.push(name);
          performed.push(name);
        },
      });
      for (const next of actions) {
        if (next === "turn") {
          clock.turn();
          // Immediate effects never wait for the disk.
          expect(performed).toEqual(expect.arrayContaining(model.immediate));
        } else if (next === "durable") {
          if (store.isBusy) await store.finish();
        } else if (next === "50 ms") {
          clock.advance(50);
          clock.fireTimers();
        } else {
          expect(loop.submit(model.event(next))).toBe(true);
        }
      }
      clock.turn();
      while (store.isBusy) await store.finish();
      expect(performedEarly).toEqual([]);
      expect([...performed].sort()).toEqual([...model.requiredKeys.keys()].sort());
      expect(performed.filter((name) => model.immediate.includes(name))).toEqual(model.immediate);
      expect(performed.filter((name) => model.afterOutermost.includes(name))).toEqual(
        model.afterOutermost,
      );
    }),
    { numRuns: 300 },
  );
});
