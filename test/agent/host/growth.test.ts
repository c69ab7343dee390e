import { expect, test } from "vitest";
import { planMonitors } from "../../../agent/host/growth.ts";
import type { HostRecord } from "../../../cluster/coordination/host-store.ts";

/** One letter per host, from ID 1: running, down, leaving, or without the monitor role. */
test.each([
  ["two hosts keep one monitor", "rr", [1], [], []],
  ["three hosts get three", "rrr", [1], [2, 3], []],
  ["a fourth host adds none", "rrrr", [1, 2, 3], [], []],
  ["a host without the role does not count", "rro", [1], [], []],
  ["a host that is down is passed over", "rdrr", [1], [3, 4], []],
  ["a member that is down stays", "drrr", [1, 2, 3], [], []],
  ["a leaving member is replaced", "lrrr", [1, 2, 3], [4], [1]],
  ["a leaving member without a replacement is removed", "lrr", [1, 2, 3], [], [1]],
  ["the only monitor is handed over", "lr", [1], [2], [1]],
  ["the only monitor stays until it can be replaced", "ld", [1], [], []],
  ["a leaving host is not promoted", "rrl", [1], [], []],
  ["members that were added by hand count", "rr", [1, 8, 9], [], []],
])("%s", (_, letters, members, joining, leaving) => {
  const hosts = new Map<string, HostRecord>(
    [...letters].map((letter, index) => {
      const roles = letter === "o" ? (["osd"] as const) : (["monitor"] as const);
      const rest = { address: "", secretHash: "", stores: [] };
      return [`${letter}${index}`, { id: index + 1, roles, isLeaving: letter === "l", ...rest }];
    }),
  );
  const plan = planMonitors(hosts, { has: (name) => !name.startsWith("d") }, members);
  expect([plan.joining.map(({ id }) => id), plan.leaving]).toEqual([joining, leaving]);
});

test("a vacancy goes to a rack without a monitor", () => {
  const rest = {
    roles: ["monitor"],
    address: "",
    secretHash: "",
    stores: [],
    isLeaving: false,
  } as const;
  const hosts = new Map(
    ["a1", "a2", "b1", "b2", "c1"].map((name, at) => [name, { id: at + 1, ...rest }]),
  );
  const planFrom = (members: number[]) => planMonitors(hosts, hosts, members, (name) => name[0]);
  expect(planFrom([1, 3]).joining).toMatchObject([{ id: 5 }]);
  expect(planFrom([1]).joining).toMatchObject([{ id: 3 }, { id: 5 }]);
});
