import type { Mutant } from "../mutant.ts";

const ELIGIBILITY = "test/agent/address/eligibility.test.ts";
const KEEPER = "test/agent/address/keeper.process.test.ts";
const SPREADER = "test/agent/address/spreader.test.ts";
const SERVERS = "test/fs/server/server.test.ts";

export const ADDRESS_MUTANTS: readonly Mutant[] = [
  {
    name: "address/unchecked-peers",
    invariant: "N13: the agent cannot write into keepalived.conf.",
    file: "agent/address/keepalived-config.ts",
    find: "MAX_CANDIDATES), requireIp)",
    replace: "MAX_CANDIDATES))",
    killedBy: { test: "test/agent/address/keepalived-config.test.ts", title: "cannot add a line" },
  },
  {
    name: "address/held-without-quorum",
    invariant: "N13: a host without the quorum gives the address up.",
    file: "agent/address/eligibility.ts",
    find: "if (!hasQuorum)",
    replace: "if (!hasQuorum && !hasGateway)",
    killedBy: { test: ELIGIBILITY, title: "without the quorum" },
  },
  {
    name: "address/held-while-cut-off",
    invariant: "N13: a host that is cut off from an OSD gives the address up.",
    file: "agent/address/eligibility.ts",
    find: "reached.includes(false)",
    replace: "reached.includes(false) && !reached.includes(true)",
    killedBy: { test: ELIGIBILITY, title: "losing side" },
  },
  {
    name: "address/watchdog-disabled",
    invariant: "N13: a hung keeper loses the address.",
    file: "agent/host/systemd.ts",
    find: "WatchdogSec=20",
    replace: "WatchdogSec=0",
    killedBy: { test: KEEPER, title: "watchdog" },
  },
  {
    name: "address/watchdog-reset-once",
    invariant: "N13: the watchdog spares a keeper that works.",
    file: "agent/address/keeper.ts",
    find: "setInterval(ping,",
    replace: "setTimeout(ping,",
    killedBy: { test: KEEPER, title: "watchdog" },
  },
  {
    name: "address/holders-duel",
    invariant: "F9: a holder deposes another holder only once.",
    file: "fs/server/group-member.ts",
    find: "this.#holding.hasLed = true",
    replace: "this.#holding.hasLed = false",
    killedBy: { test: SERVERS, title: "two holders" },
  },
  {
    name: "address/holder-resigns",
    invariant: "F9: the holder keeps the leadership.",
    file: "fs/server/group-member.ts",
    find: "if (this.#holding !== undefined) return;",
    replace: "",
    killedBy: { test: SERVERS, title: "the holder does not yield" },
  },
  {
    name: "address/spread-moves-first",
    invariant: "N25: the first address is never claimed.",
    file: "agent/address/spreader.ts",
    find: "address !== addresses[0]",
    replace: 'address !== ""',
    killedBy: { test: SPREADER, title: "fewest moves" },
  },
  {
    name: "address/spread-oscillates",
    invariant: "N25: a claim must make the counts more even.",
    file: "agent/address/spreader.ts",
    find: "length < 2",
    replace: "length < 1",
    killedBy: { test: SPREADER, title: "fewest moves" },
  },
  {
    name: "address/spread-during-move",
    invariant: "N25: only one address moves at a time.",
    file: "agent/address/spreader.ts",
    find: "length !== 1",
    replace: "length < 1",
    killedBy: { test: SPREADER, title: "no holder or two" },
  },
  {
    name: "address/spread-undamped",
    invariant: "N25: a host that keeps failing waits longer.",
    file: "agent/address/spreader.ts",
    find: "2 * this.#holdDownMs",
    replace: "this.#holdDownMs",
    killedBy: { test: SPREADER, title: "hold-down grows" },
  },
  {
    name: "address/spread-reorders",
    invariant: "N25: the first address stays first.",
    file: "admin/cluster/endpoint.ts",
    find: "all.find((each) => each === old[0]) ?? all[0]",
    replace: "all[0]",
    killedBy: { test: "test/admin/cluster/endpoint.test.ts", title: "keep their first" },
  },
  {
    name: "address/repeats-failed-claim",
    invariant: "N25: a failed claim is repeated only after a hold-down.",
    file: "agent/address/spreader.ts",
    find: "if (isRepeated) {",
    replace: "if (isRepeated && false) {",
    killedBy: { test: "test/agent/address/spreader.test.ts", title: "ignores its claims" },
  },
];
