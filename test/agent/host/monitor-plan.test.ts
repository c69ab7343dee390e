import { describe, expect, test } from "vitest";
import {
  type AdoptionStep,
  type Ensemble,
  type MonitorAction,
  type MonitorFacts,
  needsProbe,
  needsRacks,
  planAdoption,
  planReconciliation,
} from "../../../agent/host/monitor-plan.ts";
import { serverLineOf } from "../../../agent/layout/daemons.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { HostRecord } from "../../../cluster/coordination/host-store.ts";

const version = 7;
const MOVED = "10.0.1.9";
const ipOf = (id: number) => `10.0.0.${id}`;
const lineOf = (id: number, ip = ipOf(id)) => serverLineOf(`mon.${id}`, ip);
const connectStringOf = (...ips: string[]) => ips.map((ip) => `${ip}:2181`).join(",");

/** Host N is named hN, and has the monitor role. All hosts are running. */
function factsOf(
  ownId: number,
  members: number[],
  records: Partial<HostRecord>[] | undefined,
): MonitorFacts {
  const hosts = new Map<string, HostRecord>();
  for (const [index, record] of (records ?? []).entries()) {
    const id = index + 1;
    const common = { roles: ["monitor"], secretHash: "", stores: [], isLeaving: false } as const;
    hosts.set(`h${id}`, { id, address: ipOf(id), ...common, ...record });
  }
  const member = {
    id: ownId,
    name: `h${ownId}`,
    hasClusterKey: records !== undefined,
    coordinator: connectStringOf(ipOf(1)),
  };
  return {
    config: utf8([...members.map((id) => lineOf(id)), `version=${version}`].join("\n")),
    layout: { address: ipOf(ownId), member },
    hosts: records === undefined ? undefined : hosts,
    running: new Set(hosts.keys()),
    rackOf: () => undefined,
    listening: [],
  };
}

function adopt(ips: string[], serverLines?: string[]): MonitorAction {
  return { type: "adoptEnsemble", ensemble: { coordinator: connectStringOf(...ips), serverLines } };
}

function change(joining: number[], leavingIds: number[] = []): MonitorAction {
  const joiningLines = joining.map((id) => lineOf(id));
  return { type: "changeMembership", joiningLines, leavingIds, version };
}

describe("a round of reconciliation", () => {
  test.each<[string, MonitorFacts, MonitorAction[]]>([
    ["a member keeps its monitor", factsOf(1, [1], [{}, {}]), [adopt([ipOf(1)], [lineOf(1)])]],
    ["another host only saves the addresses", factsOf(2, [1], [{}, {}]), [adopt([ipOf(1)])]],
    [
      "a candidate starts its monitor before it proposes the change",
      factsOf(2, [1], [{}, {}, {}]),
      [adopt([ipOf(1)], [lineOf(1), lineOf(2)]), change([2, 3])],
    ],
    [
      "a leaving member keeps its monitor until it has been removed",
      factsOf(1, [1], [{ isLeaving: true }, {}]),
      [adopt([ipOf(1)], [lineOf(1)]), change([2], [1])],
    ],
    [
      "racks rank the candidates",
      { ...factsOf(2, [1], [{}, {}, {}, {}]), rackOf: (host) => (host === "h2" ? "h1" : host) },
      [adopt([ipOf(1)]), change([3, 4])],
    ],
    [
      "a moved monitor gets its new line before the membership changes",
      factsOf(4, [1], [{ address: MOVED }, {}, {}, {}]),
      [adopt([MOVED]), { type: "moveServers", lines: [lineOf(1, MOVED)], version }, change([2, 3])],
    ],
    [
      "a host whose record has another address keeps its own, and proposes nothing",
      factsOf(1, [1], [{ address: MOVED }, {}, {}]),
      [adopt([ipOf(1)], [lineOf(1)]), { type: "reportAddressConflict", recordedAddress: MOVED }],
    ],
    ["a host without the key ignores monitors that do not listen", factsOf(4, [2], undefined), []],
    [
      "a host without the key adopts monitors that listen",
      { ...factsOf(4, [2, 3], undefined), listening: [connectStringOf(ipOf(3))] },
      [adopt([ipOf(2), ipOf(3)])],
    ],
  ])("%s", (_, facts, actions) => {
    expect(planReconciliation(facts)).toEqual(actions);
  });

  test("reads the racks only if a monitor must join", () => {
    expect(needsRacks(factsOf(1, [1], [{}, {}, {}]))).toBe(true);
    expect(needsRacks(factsOf(1, [1, 2, 3], [{}, {}, { isLeaving: true }]))).toBe(false);
  });

  test("probes only new monitors, and only without the host records", () => {
    expect(needsProbe(factsOf(4, [2], undefined))).toBe(true);
    expect(needsProbe(factsOf(4, [1], undefined))).toBe(false);
    expect(needsProbe(factsOf(1, [2], [{}, {}]))).toBe(false);
  });
});

describe("adopting an ensemble", () => {
  const client = { coordinator: "a" };
  const member = { coordinator: "a", serverLines: ["1"] };

  test.each<[string, Ensemble, Ensemble, AdoptionStep[]]>([
    ["an unchanged member", member, { ...member }, []],
    ["an unchanged host without a monitor", client, { ...client }, []],
    ["an empty connect string", member, { coordinator: "" }, []],
    ["new peers", member, { ...member, serverLines: ["1", "2"] }, ["saveEnsemble"]],
    ["a removed monitor keeps its store", member, client, ["stopMonitor", "saveEnsemble"]],
    ["a new monitor", client, member, ["removeController", "deleteMonitorStore", "saveEnsemble"]],
    ["new addresses", client, { coordinator: "b" }, ["deleteMonitorStore", "saveEnsemble"]],
  ])("%s", (_, saved, wanted, steps) => {
    expect(planAdoption(saved, wanted)).toEqual(steps);
  });
});
