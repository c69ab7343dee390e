import { expect, test } from "vitest";
import { createOldAddressFilter } from "../../../admin/doctor/old-addresses.ts";
import {
  isReplaced,
  requireOwnRecord,
  withAddresses,
  withoutMove,
} from "../../../agent/host/address-change.ts";
import { findAddressIncident } from "../../../agent/host/address-incident.ts";
import { recordMove } from "../../../agent/host/address-startup.ts";
import { serverLineOf } from "../../../agent/layout/daemons.ts";
import { type JoinedLayout, LAYOUT_FORMAT } from "../../../agent/layout/layout.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import {
  commitMoves,
  type HostMove,
  isMoveUnconfirmed,
  requireConfirmedMove,
} from "../../../cluster/coordination/host-moves.ts";
import {
  createHost,
  readHostTotals,
  readJoinedHosts,
} from "../../../cluster/coordination/host-store.ts";
import { HOSTS_PATH } from "../../../cluster/coordination/paths.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { parseEnsembleConfig } from "../../../monitor/config/ensemble-config.ts";
import { PeerRoutes } from "../../../monitor/daemon/peer-routes.ts";
import { KEYRING, MapFixture } from "../../cluster/coordination/map-fixture.ts";

const [A, B, C] = ["192.0.2.1", "192.0.2.10", "192.0.2.3"];
const SWAP = [
  { name: "a", from: A, to: B },
  { name: "b", from: B, to: A },
];

function layoutAt(address: string, peer: string): JoinedLayout {
  const serverLines = [serverLineOf("mon.1", address), serverLineOf("mon.2", peer)];
  const coordinator = serverLines.map((line) => line.split(";")[1]).join();
  const member = { id: 1, name: "a", hasClusterKey: true, coordinator, serverLines };
  const daemons = [{ name: "nfs.a", address }];
  return { format: LAYOUT_FORMAT, cluster: "c", address, tls: true, daemons, ports: {}, member };
}

async function setUp() {
  const fixture = await MapFixture.start();
  const client = fixture.connect();
  await fixture.until(ensurePath(client, HOSTS_PATH));
  for (const { name, from: address } of SWAP) {
    const host = { address, roles: [], secretHash: "", stores: [], isLeaving: false };
    await fixture.until(
      createHost(client, name, host, await fixture.until(readHostTotals(client))),
    );
  }
  /** Returns the hosts' addresses afterwards. */
  const commit = async (moves: HostMove[], isOffline = false) => {
    await fixture.until(commitMoves({ client, keyring: KEYRING }, moves, { isOffline }));
    const hosts = await fixture.until(readJoinedHosts(client));
    return SWAP.map(({ name }) => hosts.get(name)?.address);
  };
  return { fixture, client, commit };
}

test("a host takes another's address only in a swap", async () => {
  const { commit } = await setUp();
  await expect(commit(SWAP.slice(1))).rejects.toMatchObject({ code: "INVALID" });
  expect(await commit(SWAP)).toEqual([B, A]);
});

test("a delayed move does not undo a later one", async () => {
  const { commit } = await setUp();
  await commit(SWAP);
  await commit([{ name: "a", from: B, to: C }]);
  expect(await commit(SWAP)).toEqual([C, A]);
});

test("a host without the cluster key waits until its address is recorded", async () => {
  const { fixture, client, commit } = await setUp();
  const move = { hosts: [{ name: "a", from: A, to: C }], floating: [], isOffline: false };
  const keyring = { hasClusterKey: false } as Keyring;
  const mayStart = () =>
    fixture.until(recordMove({ machine: REAL_MACHINE, client, keyring }, layoutAt(C, B), move));
  await commit(SWAP);
  expect(await mayStart()).toBe("waiting");
  await commit([{ name: "a", from: B, to: C }]);
  expect(await mayStart()).toBe("recorded");
});

test("an offline move pauses backups, unless it is already recorded", async () => {
  const { fixture, client, commit } = await setUp();
  await commit(SWAP);
  await commit(SWAP, true);
  expect(await fixture.until(isMoveUnconfirmed(client))).toBe(false);
  await commit([{ name: "a", from: B, to: C }], true);
  await expect(fixture.until(requireConfirmedMove(client))).rejects.toMatchObject({
    code: "REJECTED",
  });
});

test.each([
  [A, B],
  ["fd00::1", "fd00::10"],
])("swapping %s and %s in a layout is idempotent", (a, b) => {
  const hosts = [
    { name: "a", from: a, to: b },
    { name: "b", from: b, to: a },
  ];
  const move = { hosts, floating: [], isOffline: true };
  const saved = new Map(hosts.map(({ name, from }) => [name, from]));
  const wanted = new Map(hosts.map(({ name, to }) => [name, to]));
  const swap = (layout: JoinedLayout) => withAddresses(layout, { saved, wanted, seeds: [] }, move);
  expect(swap(layoutAt(a, b))).toEqual({ ...layoutAt(b, a), move });
  expect(swap(swap(layoutAt(a, b)))).toEqual({ ...layoutAt(b, a), move });
  expect(withoutMove(swap(layoutAt(a, b)), move)).toEqual(layoutAt(a, b));
});

test("a second command cannot reuse an address of the pending move", () => {
  const moveToC = (layout: JoinedLayout, name: string, from: string) =>
    withAddresses(
      layout,
      { saved: new Map([[name, from]]), wanted: new Map([[name, C]]), seeds: [] },
      { hosts: [{ name, from, to: C }], floating: [], isOffline: true },
    );
  const pending = moveToC(layoutAt(A, B), "b", B);
  expect(() => moveToC(pending, "a", A)).toThrow(expect.objectContaining({ code: "INVALID" }));
});

test("a machine knows its successor although they share an ID", () => {
  const legacy = layoutAt(A, B);
  const old = { ...legacy, member: { ...legacy.member, secretHash: "old" } };
  const record = { id: 1, address: C, roles: [], secretHash: "new", stores: [], isLeaving: false };
  const hosts = new Map([["a", record]]);
  expect(() => requireOwnRecord(hosts, old.member)).toThrow();
  expect(requireOwnRecord(hosts, legacy.member)).toBe(record);
  const records = [record, { ...record, address: A }, { ...record, secretHash: "old" }];
  expect(records.map((each) => isReplaced(each, old))).toEqual([true, false, false]);
});

test("a forged layout cannot add to the command that root is told to run", async () => {
  const move = { hosts: [], floating: ["; reboot\r"], isOffline: true };
  const incident = await findAddressIncident("/nonexistent", { ...layoutAt(A, B), move });
  expect(incident?.command).toMatch(/--floating '; reboot\?'$/);
});

test("a monitor dials the configured address until the member moves again", () => {
  const at = (ip: string) => parseEnsembleConfig(serverLineOf("mon.2", ip));
  const dialed: unknown[] = [];
  let isConnected = true;
  const routes = new PeerRoutes(
    { route: (_, address) => dialed.push(address), isConnected: () => isConnected },
    at(B),
  );
  for (const stored of [A, A, C]) routes.setMembers(at(stored));
  routes.followClaim(2, "copy:1");
  isConnected = false;
  routes.followClaim(3, "guest:1");
  routes.followClaim(2, "moved:1");
  expect(dialed).toEqual([`${B}:2888`, `${C}:2888`, "moved:1"]);
});

test("finds the ranges that name only the old address or subnet", () => {
  const policy = JSON.stringify([A, B, "192.0.2.0/24", "192.0.0.0/4", "203.0.113.0/24", "::1"]);
  const select = (to: string) => createOldAddressFilter([{ from: A, to }])(policy);
  expect(select(C)).toEqual([A]);
  expect(select("198.51.100.1")).toEqual([A, B, "192.0.2.0/24"]);
});
