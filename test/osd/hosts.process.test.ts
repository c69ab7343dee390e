/**
 * Network faults in a three-host cluster: partitions, one-way loss and latency. Takes minutes and
 * needs root and network namespaces, so it runs only with KELP_LONG=1.
 */

import { setTimeout as delay } from "node:timers/promises";
import { describe, onTestFinished, test } from "vitest";
import { checkNamespaceSupport, NetHosts } from "../harness/cluster/net-hosts.ts";
import { type OsdProcess, TestCluster } from "../harness/cluster/test-cluster.ts";
import { expectNothingLost } from "./process/object-audit.ts";
import { ObjectLoad } from "./process/object-load.ts";
import { SlowRelay } from "./process/slow-relay.ts";

const TIMEOUT_MS = 1_200_000;
/** Longer than failure detection takes, and shorter than the client timeout. */
const BROKEN_LINK_MS = 15_000;
const SLOW_MS = 50;
const SLOW_HOST = 3;
const WAIT_TIMEOUT_MS = 240_000;
/** Data ports of the OSDs on each host. The next port is for heartbeats. */
const OSD_PORTS = [6800, 6802];
const { KELP_LONG } = process.env;
const skipReason = KELP_LONG === "1" ? checkNamespaceSupport() : "needs KELP_LONG=1";

describe.skipIf(skipReason !== undefined)(
  `hosts (${skipReason ?? "as network namespaces"})`,
  () => {
    test("partitioning each host in turn loses no writes", { timeout: TIMEOUT_MS }, () =>
      underLoad(async ({ cluster, net, load }) => {
        for (const [index, host] of net.hosts.entries()) {
          const osds = osdsOnHost(cluster, index + 1);
          host.disconnect();
          await cluster.until("its OSDs are down", (map) =>
            osds.every(({ id }) => map.osds.get(id)?.up === false),
          );
          await load.untilAcknowledged(100);
          host.reconnect();
          await cluster.activeAndClean();
        }
      }),
    );

    test("a one-way link failure loses no writes", { timeout: TIMEOUT_MS }, () =>
      underLoad(async ({ net, load }) => {
        const [first, second] = [net.host(1), net.host(2)];
        for (const [from, to] of [
          [first, second],
          [second, first],
        ] as const) {
          from.blockTrafficTo(to);
          await delay(BROKEN_LINK_MS);
          from.unblockTrafficTo(to);
          await load.untilAcknowledged(100);
        }
      }),
    );

    test("restarting OSDs behind a slow link loses no writes", { timeout: TIMEOUT_MS }, () =>
      underLoad(
        async ({ cluster, load }) => {
          for (const osd of osdsOnHost(cluster, SLOW_HOST)) {
            await osd.kill("SIGKILL");
            await load.untilAcknowledged(100);
            await osd.start();
          }
        },
        { slowHost: SLOW_HOST },
      ),
    );
  },
);

/** Runs `scenario` while clients write to three hosts with two OSDs each, then audits the data. */
async function underLoad(
  scenario: (fixture: { cluster: TestCluster; net: NetHosts; load: ObjectLoad }) => Promise<void>,
  { slowHost }: { readonly slowHost?: number } = {},
): Promise<void> {
  const net = new NetHosts(3);
  onTestFinished(net.remove);
  const cluster = await TestCluster.start({ hosts: net.hosts, timeoutMs: WAIT_TIMEOUT_MS });
  onTestFinished(() => cluster.close());
  const starting = net.hosts.flatMap((host, index) => {
    const advertise = index + 1 === slowHost ? ["--advertise", startRelays(net, slowHost)] : [];
    return OSD_PORTS.map((port) => {
      const listen = ["--listen", `${host.address}:${port}`];
      const heartbeat = ["--heartbeat-listen", `${host.address}:${port + 1}`];
      return cluster.addOsd({ host, flags: [...listen, ...heartbeat, ...advertise] });
    });
  });
  await Promise.all(starting);
  const pool = await cluster.createPool({ name: "data", size: 3, minSize: 2 });
  const client = await cluster.client();
  const load = new ObjectLoad({ client, pool });
  await load.untilAcknowledged(50);
  await scenario({ cluster, net, load });
  await load.end();
  await expectNothingLost(cluster, client, load);
}

/** Starts a slow relay for each OSD port of the host, and returns the relays' address. */
function startRelays(net: NetHosts, host: number): string {
  const from = net.addressFor(host);
  for (const port of OSD_PORTS.flatMap((dataPort) => [dataPort, dataPort + 1])) {
    const relay = new SlowRelay({ from, to: net.host(host).address, port, delayMs: SLOW_MS });
    onTestFinished(() => relay.close());
  }
  return from;
}

/** OSD ids are assigned in host order. */
function osdsOnHost(cluster: TestCluster, host: number): OsdProcess[] {
  return OSD_PORTS.map((_, index) => cluster.osd((host - 1) * OSD_PORTS.length + index));
}
