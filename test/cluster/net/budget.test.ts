import { expect, test } from "vitest";
import {
  Budget,
  type BudgetLimits,
  MAX_STALL_MS,
  REQUEST_MEMORY,
} from "../../../cluster/net/budget.ts";
import { userPrincipal } from "../../../cluster/net/ledger.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";

const MIB = 1 << 20;

function setUp(limits: BudgetLimits = REQUEST_MEMORY) {
  const clock = new FakeClock();
  const budget = new Budget(clock, limits);
  let count = 0;
  /** Opens a connection that requests `cost` bytes. */
  const request = (cost: number, principal = `lone ${count++}`, stalls = false) => {
    const openedAtMs = clock.nowMs();
    const account = {
      principal,
      get usedBytes(): number {
        return budget.heldBy(account);
      },
      stalledSinceMs: () => (stalls ? openedAtMs : Infinity),
      close: () => {
        budget.close(account);
        budget.release(account, account.usedBytes);
      },
    };
    if (!budget.tryAcquire(account, cost)) budget.wait(account, cost, () => {});
    return account;
  };
  return { clock, budget, request };
}

test("one client's connections leave room for other clients", () => {
  const { budget, request } = setUp();
  const group = "client";
  for (let count = 0; count < 100; count++) request(16 * MIB, group);
  expect(budget.used).toBe(REQUEST_MEMORY.capacity / 2);
  expect(request(16 * MIB).usedBytes).toBe(16 * MIB);
});

test("smaller requests do not overtake one that waits for the process limit", () => {
  const { request } = setUp();
  const [first] = [request(30 * MIB), request(30 * MIB)];
  const waiting = [request(20 * MIB), request(MIB)];
  expect(waiting.map(({ usedBytes }) => usedBytes)).toEqual([0, 0]);
  first.close();
  expect(waiting.map(({ usedBytes }) => usedBytes)).toEqual([20 * MIB, MIB]);
});

test("at the process limit, only stalled connections are closed", () => {
  const { clock, request } = setUp();
  const accounts = [request(30 * MIB, undefined, true), request(30 * MIB), request(20 * MIB)];
  clock.advance(MAX_STALL_MS - 1);
  expect(accounts.map(({ usedBytes }) => usedBytes / MIB)).toEqual([30, 30, 0]);
  clock.advance(MAX_STALL_MS);
  expect(accounts.map(({ usedBytes }) => usedBytes / MIB)).toEqual([0, 30, 20]);
});

test.each([2, 8, 24])(
  "%i clients with many stalled connections leave room for another",
  (length) => {
    const { clock, request } = setUp();
    const groups = Array.from({ length }, (_, index) => `client ${index}`);
    for (const group of groups)
      for (let count = 0; count < 600 / length; count++) request(MIB, group, true);
    clock.advance(2 * MAX_STALL_MS);
    for (let second = 0; second < 10; second++) {
      clock.advance(1_000);
      const account = request(MIB);
      expect(account.usedBytes).toBe(MIB);
      account.close();
    }
  },
);

test("a stalled connection is closed for a waiting group only if it exceeds its share", () => {
  const { clock, request } = setUp();
  const group = "client";
  const accounts = [
    request(30 * MIB, undefined, true),
    request(20 * MIB, group),
    request(MIB, group),
    request(MIB, undefined, true),
  ];
  expect(accounts.map(({ usedBytes }) => usedBytes / MIB)).toEqual([30, 20, 0, 1]);
  clock.advance(MAX_STALL_MS);
  expect(accounts.map(({ usedBytes }) => usedBytes / MIB)).toEqual([0, 20, 1, 1]);
});

test("a stalled connection is kept while nothing waits, and longer for its own principal", () => {
  const { clock, request } = setUp({
    resource: "",
    capacity: 10,
    share: 0.9,
    maxOwnStallMs: 90_000,
  });
  const stalled = request(9, "client", true);
  clock.advance(60_000);
  const waiting = request(1, "client");
  clock.advance(20_000);
  expect([stalled.usedBytes, waiting.usedBytes]).toEqual([9, 0]);
  clock.advance(20_000);
  expect([stalled.usedBytes, waiting.usedBytes]).toEqual([0, 1]);
});

test("waiting principals are served round-robin", () => {
  const { request } = setUp({ resource: "", capacity: 1, share: 0.75 });
  const accounts = [..."aaaabb"].map((principal) => request(1, principal));
  const order = accounts.map(() => {
    const running = accounts.find(({ usedBytes }) => usedBytes > 0);
    running?.close();
    return running?.principal;
  });
  expect(order.join("")).toBe("aababa");
});

test("the reserve admits one request of each user, until it is used up", () => {
  const { budget, request } = setUp({ resource: "", capacity: 100, share: 0.8, reserve: 8 });
  request(100);
  const principals = ["10.0.0.1", ...[..."aabcdefghi"].map(userPrincipal)];
  expect(principals.map((each) => request(1, each).usedBytes).join("")).toBe("01011111110");
  expect(budget.used).toBe(108);
});
