import { execFile } from "node:child_process";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import fc from "fast-check";
import { expect, test } from "vitest";
import { TransientMap } from "../../../cluster/base/transient-map.ts";
import { KELP_SCRIPT } from "../../support/kelp-script.ts";

test("behaves like a Map, including iteration order", () => {
  const change = fc.tuple(fc.constantFrom("set", "set", "delete", "clear"), fc.nat(7));
  fc.assert(
    fc.property(fc.array(change, { size: "medium" }), (changes) => {
      const [map, model] = [new TransientMap<number, object>(), new Map<number, object>()];
      for (const [index, [type, key]] of changes.entries()) {
        if (type === "delete") expect(map.delete(key)).toBe(model.delete(key));
        else for (const each of [map, model]) each[type](key, { index });
        const [seen, wanted] = [map, model].map((each) => {
          return [each.size, each.has(key), each.get(key), [...each.keys()], [...each.values()]];
        });
        expect(seen).toEqual(wanted);
      }
    }),
  );
});

test("a minor GC frees deleted values", async () => {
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
  // Only four of the 100 values are still in the map.
  expect(Number.parseInt(stdout, 10)).toBeLessThan(1_000_000);
});
