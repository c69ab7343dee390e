import { expect, test } from "vitest";
import { MAX_HOLD_DOWN_MS, MIN_HOLD_DOWN_MS, Spreader } from "../../../agent/address/spreader.ts";

/** Each letter is an address, and each string lists those of one host. */
function describeHosts(holdings: readonly string[], failing?: number) {
  return holdings.map((held, index) => ({
    host: `${index}`,
    held: [...held],
    problem: index === failing ? "a problem" : undefined,
  }));
}

/** Applies the claims of hosts that are past their hold-down, until there are none. */
function settle(
  addresses: string,
  holdings: readonly string[],
  failing?: number,
): readonly string[] {
  const candidates = describeHosts(holdings, failing);
  const claims = candidates.map(({ host }) => {
    const spreader = new Spreader(host);
    spreader.chooseClaim([...addresses], candidates, 0);
    return spreader.chooseClaim([...addresses], candidates, MIN_HOLD_DOWN_MS) ?? "";
  });
  const claim = claims.join("");
  if (claim === "") return holdings;
  expect(claim).toHaveLength(1);
  const next = holdings.map((held, index) => held.replace(claim, "") + claims[index]);
  return settle(addresses, next, failing);
}

test.each([
  ["a", ["", "a", ""], ["", "a", ""]],
  ["ab", ["", "", "ab"], ["b", "", "a"]],
  ["abc", ["", "abc", ""], ["b", "a", "c"]],
  ["abc", ["a", "bc"], ["a", "bc"]],
  ["abc", ["", "c", "b", "a"], ["", "c", "b", "a"]],
  ["abcdefg", ["abcd", "efg", ""], ["acd", "fg", "be"]],
])("N25: spreads %s from %j with the fewest moves, and never the first", (addresses, from, to) => {
  expect(settle(addresses, from)).toEqual(to);
});

test("skips a host that has a problem", () => {
  expect(settle("abcd", ["", "abcd", ""], 0)).toEqual(["", "ad", "bc"]);
});

test("N25: claims nothing while an address has no holder or two", () => {
  for (const holdings of [
    ["", "ab"],
    ["", "abc", "c"],
  ])
    expect(settle("abc", holdings)).toEqual(holdings);
});

test("N25: the hold-down grows while a host keeps failing, and shrinks once it is stable", () => {
  const spreader = new Spreader("0");
  let nowMs = 0;
  const failAndMeasure = (): number => {
    const startMs = nowMs;
    // A problem is recorded at every poll.
    spreader.recordProblem(nowMs);
    spreader.recordProblem(nowMs);
    while (!spreader.chooseClaim(["a", "b"], describeHosts(["", "ab"]), nowMs)) nowMs += 1_000;
    return (nowMs - startMs) / 1_000;
  };
  expect(Array.from({ length: 7 }, failAndMeasure)).toEqual([30, 60, 120, 240, 480, 600, 600]);
  nowMs += MAX_HOLD_DOWN_MS;
  expect(failAndMeasure()).toBe(30);
});

test("a host backs off if the holder ignores its claims", () => {
  const spreader = new Spreader("taker");
  const holder = { host: "holder", held: ["a", "b"], problem: undefined };
  const poll = (held: string[], nowMs: number) => {
    const taker = { host: "taker", held, problem: undefined };
    return spreader.chooseClaim(["a", "b"], [holder, taker], nowMs);
  };
  let attempts = 0;
  for (let nowMs = 0; nowMs < MAX_HOLD_DOWN_MS; nowMs += 1_000) {
    if (poll([], nowMs) === undefined) continue;
    attempts += 1;
    // The claim lasts until both hosts have the address, and then this one yields again.
    expect([poll([], nowMs), poll(["b"], nowMs)]).toEqual(["b", undefined]);
  }
  expect(attempts).toBe(4);
});
