import { expect, test } from "vitest";
import { osdId, peerName } from "../../../cluster/base/ids.ts";
import { CHECKED_PEERS_MAX } from "../../../cluster/message/osd-report.ts";
import { checkPeers, peersToCheck } from "../../../osd/daemon/boot-check.ts";
import { osdMapWorld } from "../../cluster/map/osd-map-world.ts";
import { ControllerWorld } from "../../monitor/controller/daemon/controller-fixture.ts";

test.each([
  ["nothing", []],
  ["osd.0:1", [{ peer: 1, direction: "inbound", port: "data" }]],
  ["osd.0:2", [{ peer: 1, direction: "inbound", port: "heartbeat" }]],
  ["osd.1:1", [{ peer: 1, direction: "outbound", port: "data" }]],
  ["osd.1:2", [{ peer: 1, direction: "outbound", port: "heartbeat" }]],
])("names the direction and the port when %s is blocked", async (blocked, expected) => {
  const world = await ControllerWorld.open();
  const own = world.messenger(peerName("osd.0"));
  const { messenger: peer } = await world.osd(1);
  const listen = async (messenger: typeof own) => ({
    address: await world.until(messenger.listen(`${messenger.self}:1`)),
    heartbeatAddress: await world.until(messenger.listen(`${messenger.self}:2`)),
  });
  const options = { transport: own, connectivity: own, ...(await listen(own)) };
  const peers = new Map([[osdId(1), await listen(peer)]]);
  world.network.addRule({
    name: blocked,
    action: "drop",
    matches: ({ to, port }) => `${to}:${port}` === blocked,
  });
  expect(await world.until(checkPeers(options, peers))).toEqual(expected);
});

test("checks a bounded number of peers, the preferred ones first", () => {
  const map = osdMapWorld({ racks: 1, hosts: 10, osds: 10 });
  const peers = [...peersToCheck(map, osdId(0), [osdId(99)]).keys()];
  expect(peers).toHaveLength(CHECKED_PEERS_MAX);
  expect(peers.slice(0, 2)).toEqual([99, 1]);
});
