import { expect, test, vi } from "vitest";
import { memoize } from "../../../cluster/base/cache.ts";

function createCache() {
  const compute = vi.fn((key: string) => ({ key }));
  return { compute, lookUp: memoize(compute) };
}

test("computes the value of each key once", () => {
  const { compute, lookUp } = createCache();
  expect(["a", "b", "a", "b"].map((key) => lookUp(key).key)).toEqual(["a", "b", "a", "b"]);
  expect(compute).toHaveBeenCalledTimes(2);
});

test("does not cache an exception", () => {
  const { compute, lookUp } = createCache();
  compute.mockImplementationOnce(() => {
    throw new Error("invalid key");
  });
  expect(() => lookUp("a")).toThrow("invalid key");
  expect(lookUp("a")).toEqual({ key: "a" });
});

test("bounds the length and the number of cached keys", () => {
  const { lookUp } = createCache();
  const long = "x".repeat(2_000);
  expect(lookUp(long)).not.toBe(lookUp(long));
  const first = lookUp("first");
  for (let index = 0; index < 1_000; index++) lookUp(`${index}`);
  expect(lookUp("first")).not.toBe(first);
});
