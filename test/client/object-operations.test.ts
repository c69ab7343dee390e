import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { ObjectAddress } from "../../client/cluster-client.ts";
import { measureOperation, validateOperation } from "../../client/operation-size.ts";
import { type ObjectOperator, readObject, writeObject } from "../../client/whole-object.ts";
import {
  MAX_ATTRIBUTES,
  MAX_OBJECT_NAME_SIZE,
  MAX_OMAP_ENTRIES,
  MAX_OPERATION_BYTES,
  MAX_OPERATION_STEPS,
  type ObjectStep,
  objectStep,
} from "../../cluster/message/osd-op.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { expectRejection } from "../harness/expect-rejection.ts";
import { FakeCluster, MAP, POOL } from "./fake-osds.ts";

const ADDRESS: ObjectAddress = { pool: POOL, object: "a" };

class Store implements ObjectOperator {
  readonly cluster = new FakeCluster(MAP);
  #sequence = 0;

  readonly operate: ObjectOperator["operate"] = async ({ object }, steps, { data } = {}) => {
    this.#sequence += 1;
    const payload = data instanceof Uint8Array ? data : Buffer.concat(data ?? []);
    const { epoch } = MAP;
    const request = { pg: { pool: POOL, seed: 0 }, epoch, object, steps };
    const sequence = this.#sequence;
    const message = { type: "operate", ...request, sequence, oldestInFlight: sequence } as const;
    const [response, read] = this.cluster.operate("client.a", message, payload) ?? [];
    if (response?.type === "operationResult" && read !== undefined) {
      const { version, results } = response;
      return { type: "done", version, results, data: read };
    }
    if (response?.type !== "failed") throw new Error("no response");
    const { code, step, detail } = response;
    return { type: "failed", failure: { code, step, detail } };
  };

  get text(): string {
    return Buffer.from(this.cluster.objects.get("1/a")?.data ?? []).toString();
  }

  write(text: string): Promise<unknown> {
    return writeObject(this, ADDRESS, [Buffer.from(text)]);
  }
}

describe("writeObject", () => {
  test("replaces the object in several chunks", async () => {
    const store = new Store();
    await store.write("a longer previous content");
    const written: number[] = [];
    const chunks = ["one ", "two ", "three"].map((text) => Buffer.from(text));
    const result = await writeObject(store, ADDRESS, chunks, (bytes) => written.push(bytes));
    expect(result.type).toBe("done");
    expect(written).toEqual([4, 8, 13]);
    expect(store.text).toBe("one two three");
    await writeObject(store, ADDRESS, []);
    expect(store.text).toBe("");
  });

  test("fails if another client writes between two chunks", async () => {
    const store = new Store();
    async function* chunks(): AsyncGenerator<Uint8Array> {
      yield Buffer.from("mine ");
      await store.write("theirs");
      yield Buffer.from("mine");
    }
    const result = await writeObject(store, ADDRESS, chunks());
    expect(result).toMatchObject({ type: "failed", failure: { code: "MISMATCH" } });
    expect(store.text).toBe("theirs");
  });
});

describe("readObject", () => {
  const LARGE = "0123456789".repeat(900_000);

  test("returns the whole object in order", async () => {
    const store = new Store();
    await store.write(LARGE);
    let read = "";
    const result = await readObject(store, ADDRESS, ({ data, offset, size }) => {
      expect([offset, size]).toEqual([read.length, LARGE.length]);
      read += Buffer.from(data).toString();
    });
    expect(result.type).toBe("done");
    expect(read === LARGE).toBe(true);
  });

  test("fails on a missing object or a concurrent write", async () => {
    const store = new Store();
    const none = await readObject(store, ADDRESS, () => expect.unreachable());
    expect(none).toMatchObject({ failure: { code: "NOT_FOUND" } });
    await store.write(LARGE);
    const changed = await readObject(store, ADDRESS, async () => void (await store.write(LARGE)));
    expect(changed).toMatchObject({ failure: { code: "MISMATCH" } });
  });

  test("fails instead of looping if an OSD returns no data", async () => {
    const stat = { type: "stat", size: 5, version: { epoch: MAP.epoch, number: 1 } } as const;
    const operate = async (_: unknown, steps: readonly ObjectStep[]) => {
      const isFirst = steps[0]?.type === "stat";
      const results = isFirst ? [stat] : [];
      return { type: "done", version: undefined, results, data: new Uint8Array(0) } as const;
    };
    const read = readObject({ operate }, ADDRESS, () => {});
    await expectRejection(read, "REMOTE_FAILED", "offset 0");
  });
});

describe("operation limits", () => {
  const STAT: ObjectStep = { type: "stat" };
  const bytes = fc.uint8Array({ maxLength: 50 });
  const name = fc.string({ unit: "grapheme", maxLength: 20 });
  const anyStep: fc.Arbitrary<ObjectStep> = fc.oneof(
    fc.record({ type: fc.constant("stat" as const) }),
    fc.record({ type: fc.constant("write" as const), offset: fc.nat(), length: fc.nat() }),
    fc.record({ type: fc.constant("compareAttribute" as const), name, value: bytes }),
    fc.record({ type: fc.constant("compareOmapValue" as const), key: bytes, value: bytes }),
    fc.record({ type: fc.constant("getOmapValues" as const), keys: fc.array(bytes) }),
    fc.record({ type: fc.constant("removeRange" as const), from: bytes, until: bytes }),
    fc.record({ type: fc.constant("removeAttributes" as const), names: fc.array(name) }),
    fc.record({
      type: fc.constant("setOmapValues" as const),
      entries: fc.array(fc.record({ key: bytes, value: bytes })),
    }),
    fc.record({
      type: fc.constant("setAttributes" as const),
      attributes: fc.array(fc.tuple(name, bytes)).map((entries) => new Map(entries)),
    }),
    fc.record({
      type: fc.constantFrom("call", "tryCall"),
      class: name,
      method: name,
      input: bytes,
    }),
  );

  test("the estimated size of a step is an upper bound on its encoded size", async () => {
    await fc.assert(
      fc.property(anyStep, (step) => {
        expect(measureOperation([step], undefined).stepsSize).toBeGreaterThanOrEqual(
          encode(objectStep, step).byteLength,
        );
      }),
    );
  });

  test.each([
    ["x".repeat(MAX_OBJECT_NAME_SIZE), [STAT], 0, undefined],
    ["ä".repeat(MAX_OBJECT_NAME_SIZE / 2 + 1), [STAT], 0, "2050 bytes"],
    ["a", Array(MAX_OPERATION_STEPS + 1).fill(STAT), 0, "257 steps"],
    ["a", [STAT], MAX_OPERATION_BYTES, undefined],
    ["a", [STAT], MAX_OPERATION_BYTES + 1, "16777217 bytes"],
    [
      "a",
      [{ type: "call", class: "c", method: "m", input: new Uint8Array(4 << 20) }],
      0,
      "steps too large",
    ],
  ] as const)(
    "enforces the limits on name, steps and payload (case %#)",
    (object, steps, size, problem) => {
      const half = new Uint8Array(Math.floor(size / 2));
      const rest = new Uint8Array(size - half.length);
      const failure = validateOperation(object, steps, measureOperation(steps, [half, rest]));
      if (problem === undefined) expect(failure).toBeUndefined();
      else
        expect(failure).toMatchObject({
          code: "INVALID",
          detail: expect.stringContaining(problem),
        });
    },
  );

  describe("rejects operations that would crash the encoder", () => {
    const LONE_SURROGATE = "\ud800";
    const EMPTY = new Uint8Array(0);
    const validate = (object: string, ...steps: ObjectStep[]) =>
      validateOperation(object, steps, measureOperation(steps, undefined));
    const keys = Array(MAX_OMAP_ENTRIES + 1).fill(EMPTY);
    const names = Array.from({ length: MAX_ATTRIBUTES + 1 }, (_, index) => `${index}`);

    test.each<[string, ObjectStep]>([
      ["10001 omap entries", { type: "getOmapValues", keys }],
      ["10001 omap entries", { type: "removeOmapKeys", keys }],
      [
        "10001 omap entries",
        { type: "setOmapValues", entries: keys.map((key) => ({ key, value: EMPTY })) },
      ],
      ["257 xattrs", { type: "removeAttributes", names }],
      [
        "257 xattrs",
        { type: "setAttributes", attributes: new Map(names.map((name) => [name, EMPTY])) },
      ],
      [
        "an unpaired surrogate",
        { type: "setAttributes", attributes: new Map([[LONE_SURROGATE, EMPTY]]) },
      ],
      ["an unpaired surrogate", { type: "removeAttributes", names: [LONE_SURROGATE] }],
      ["an unpaired surrogate", { type: "compareAttribute", name: LONE_SURROGATE }],
      ["an unpaired surrogate", { type: "call", class: LONE_SURROGATE, method: "m", input: EMPTY }],
    ])("a step with %s (%#)", (detail, step) => {
      expect(() => encode(objectStep, step)).toThrow();
      expect(validate("a", STAT, step)).toEqual({
        code: "INVALID",
        step: 1,
        detail: expect.stringContaining(detail),
      });
    });

    test("an object name with an unpaired surrogate", () => {
      expect(validate(`a${LONE_SURROGATE}`, STAT)?.code).toBe("INVALID");
      expect(validate("a\u{1f41f}", STAT)).toBeUndefined();
    });
  });
});
