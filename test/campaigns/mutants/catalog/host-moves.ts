import type { Mutant } from "../mutant.ts";

const MOVES = "cluster/coordination/host-moves.ts";
const TEST = "test/agent/host/address-change.test.ts";

export const HOST_MOVE_MUTANTS: readonly Mutant[] = [
  {
    name: "host-moves/shared-address",
    invariant: "N26: no two hosts have the same address.",
    file: MOVES,
    find: "requireDistinctAddresses(addresses, due,",
    replace: "requireDistinctAddresses(addresses, [],",
    killedBy: { test: TEST, title: "only in a swap" },
  },
  {
    name: "host-moves/delayed-move",
    invariant: "N26: a move applies only to the address that it was planned from.",
    file: MOVES,
    find: "hosts.get(name)?.address === from",
    replace: "hosts.get(name)?.address !== to",
    killedBy: { test: TEST, title: "does not undo a later one" },
  },
  {
    name: "host-moves/unrecorded-start",
    invariant: "N27: a moved host starts no OSD before its move is recorded.",
    file: "agent/host/address-startup.ts",
    find: "?.to === address",
    replace: "?.to !== undefined",
    killedBy: { test: TEST, title: "waits until its address is recorded" },
  },
  {
    name: "host-moves/no-pause",
    invariant: "N27: an offline move pauses backups and replication.",
    file: MOVES,
    find: "mayBeCopy = isOffline ||",
    replace: "mayBeCopy = isOffline &&",
    killedBy: { test: TEST, title: "pauses backups" },
  },
  {
    name: "host-moves/replaced-machine",
    invariant: "N14: a replaced machine cannot move its successor's record.",
    file: "agent/host/address-change.ts",
    find: "(secretHash ?? record.secretHash) === record.secretHash",
    replace: "true",
    killedBy: { test: TEST, title: "knows its successor" },
  },
];
