import { execFile } from "node:child_process";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import fc from "fast-check";
import { expect, test } from "vitest";
import { TransientMap } from "../../../cluster/base/transient-map.ts";
import { KELP_SCRIPT } from "../../support/kelp-script.ts";

test("it has what a Map has, in the same order", () => {
  const change = fc.tuple(fc.constantFrom("set", "set", "delete", "clear"), fc.nat(7));
  fc.assert(
    fc.property(fc.array(change, { size: "medium" }), (changes) => {
      const [map, twin] = [new TransientMap<number, object>(), new Map<number, object>()];
      for (const [index, [type, key]] of changes.entries()) {
        if (type === "delete") expect(map.delete(key)).toBe(twin.delete(key));
        else for (const each of [map, twin]) each[type](key, { index });
        const [seen, wanted] = [map, twin].map((each) => {
          return [each.size, each.has(key), each.get(key), [...each.keys()], [...each.values()]];
        });
        expect(seen).toEqual(wanted);
      }
    }),
  );
});

test("what has passed through it goes without a full collection", async () => {
  const module = new URL("../cluster/base/transient-map.js", pathToFileURL(KELP_SCRIPT));
  const script = `
    import { TransientMap } from "${module}";
    const map = new TransientMap();
    gc();
    gc();
    for (let key = 0; key < 100; key++) {
      map.set(key, new Uint8Array(100_000));
      map.delete(key - 4);
    }
    gc({ type: "minor" });
    console.log(String(process.memoryUsage().arrayBuffers));`;
  const flags = ["--expose-gc", "--single-threaded-gc", "--input-type=module"];
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, "--eval", script]);
  // Four of the hundred are still in it.
  expect(Number.parseInt(stdout, 10)).toBeLessThan(1_000_000);
});
