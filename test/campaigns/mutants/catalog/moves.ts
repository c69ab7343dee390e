/** Mutants of host replacement and of disks that move. */
import type { Mutant } from "../mutant.ts";

export const MOVE_MUTANTS: readonly Mutant[] = [
  {
    name: "moves/picks-a-copy",
    invariant: "N28: an agent does not choose between two copies of a disk.",
    file: "agent/host/disk-relocation.ts",
    find: "if (copies.length > 1) continue;",
    replace: "",
    killedBy: { test: "test/agent/host/disk-relocation.test.ts", title: "two copies" },
  },
  {
    name: "moves/trusts-agent",
    invariant: "N29: an agent's claim alone does not yield another host's OSD.",
    file: "admin/cluster/adopt-osd.ts",
    find: "former !== host && !isConfirmed",
    replace: "false",
    killedBy: { test: "test/agent/host/host-agent.test.ts", title: "unconfirmed, foreign" },
  },
  {
    name: "moves/replaces-running-host",
    invariant: "N14: a host that still runs is not replaced from another address.",
    file: "agent/host/readmission.ts",
    find: "  const stillRunning = ",
    replace: "  if (name) return undefined;\n  const stillRunning = ",
    killedBy: { test: "test/agent/host/join.process.test.ts", title: "spares its running OSD" },
  },
  {
    name: "moves/revokes-before-check",
    invariant: "N14: a rejoin checks its empty disks before it revokes anything.",
    file: "agent/host/disk-assignment.ts",
    find: 'await context.execute({ type: "osdReplace", osd });',
    replace: "",
    killedBy: { test: "test/agent/host/join.process.test.ts", title: "spares its running OSD" },
  },
  {
    name: "moves/chooses-uuid",
    invariant: "N14: a host does not choose the UUIDs of its empty disks.",
    file: "agent/host/disk-assignment.ts",
    find: "store && derived.includes(uuid)",
    replace: "store",
    killedBy: { test: "test/agent/host/join.process.test.ts", title: "cannot choose the UUID" },
  },
];
