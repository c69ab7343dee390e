import { expect, test } from "vitest";
import { ConnectionTable } from "../../../cluster/net/connection-table.ts";
import { addressPrincipal, CLUSTER, Ledger } from "../../../cluster/net/ledger.ts";

function setUp() {
  const closed: string[] = [];
  const table = new ConnectionTable<string>({
    capacity: 6,
    anonymousReserve: 2,
    close: (name) => closed.push(name),
    idleSinceMs: (name) => (name === "idle" ? 0 : Infinity),
  });
  const signIn = (user: string, ...names: string[]) => {
    for (const name of names) {
      table.add(name, "10.0.0.1");
      table.assign(name, user);
    }
  };
  return { closed, table, signIn };
}

test("anonymous connections displace no user, from any number of addresses", () => {
  const { closed, table, signIn } = setUp();
  signIn("alice", "a1", "a2", "idle");
  for (let index = 0; index < 6; index++) table.add(`x${index}`, `10.0.0.${index}`);
  signIn("bob", "b1");
  expect(closed).toEqual(["x0", "x1", "x2", "x3"]);
});

test("a flood from one IPv6 network displaces only its own connections", () => {
  const { closed, table } = setUp();
  table.add("victim", "2001:db8:0:1::1");
  for (let index = 0; index < 7; index++) table.add(`x${index}`, `2001:db8::${index}:0:0:1`);
  expect(closed).toEqual(["x0", "x1"]);
});

test("a user loses a busy connection only to a user with fewer", () => {
  const { closed, signIn } = setUp();
  signIn("alice", "a1", "idle", "a2", "a3", "a4", "a5");
  signIn("bob", "b1", "b2", "b3");
  expect(closed).toEqual(["idle", "a5", "a1", "a2", "b3"]);
});

test.each(["::ffff:10.0.0.1", "0:0:0:0:0:FFFF:a00:1"])("%s is an IPv4 principal", (address) => {
  expect(addressPrincipal(address)).toBe("10.0.0.1");
});

test("the cluster's daemons are evicted only beyond half of a resource", () => {
  const ledger = new Ledger<string>();
  for (const name of "abcde") ledger.set(name, name, 1);
  ledger.set("daemon", CLUSTER, 5);
  expect(ledger.findVictim()).toBe("a");
  ledger.set("daemon", CLUSTER, 6);
  expect(ledger.findVictim()).toBe("daemon");
});
