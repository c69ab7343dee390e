import { hostname } from "node:os";
import { beforeEach, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import {
  type AdvertiseOptions,
  advertiseMetrics,
  MAX_UNMANAGED_TARGETS,
  readMetricsTargets,
  type TargetKind,
} from "../../../cluster/coordination/metrics-targets.ts";
import { GATEWAY_METRICS_PATH, OSD_METRICS_PATH } from "../../../cluster/coordination/paths.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { NEW_OSD } from "../../../cluster/map/osd-info.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import type { EnsembleConfig } from "../../../cluster/zookeeper/client/ensemble-config.ts";
import { MapFixture } from "./map-fixture.ts";

let fixture: MapFixture;
beforeEach(async () => {
  fixture = await MapFixture.start();
});

/** osd.0 exists and osd.1 has been destroyed. */
const MAP = {
  ...EMPTY_MAP,
  osds: new Map([0, 1].map((id) => [osdId(id), { ...NEW_OSD, destroyed: id === 1 }])),
};

/** Starts a daemon, and returns a function that stops it. */
async function advertise(kind: TargetKind, name: string, options: Partial<AdvertiseOptions> = {}) {
  const client = fixture.connect();
  const shutdown = new Shutdown(SILENT_LOG);
  const addresses = { httpAddress: "10.0.0.1:80", serviceAddress: "10.0.0.2:1" };
  advertiseMetrics(client, { kind, name, ...addresses, log: SILENT_LOG, shutdown, ...options });
  const endMs = fixture.clock.nowMs() + 500;
  await fixture.untilTrue(() => fixture.clock.nowMs() > endMs);
  return () => fixture.until(shutdown.close().then(() => client.close()));
}

async function list(ensemble: EnsembleConfig = { version: 0, servers: [] }): Promise<string[]> {
  const reading = readMetricsTargets(fixture.connect(), { map: MAP, ensemble });
  return (await fixture.until(reading)).map(({ name, address }) => `${name} ${address}`);
}

test("stopped OSDs and monitors remain targets, but gateways and controllers do not", async () => {
  const stops = [
    await advertise("monitor", "mon.1"),
    await advertise("controller", "controller.a"),
    await advertise("osd", "osd.0"),
    await advertise("gateway", "gateway.a"),
  ];
  expect(await list()).toHaveLength(4);
  for (const stop of stops) await stop();
  expect(await list()).toEqual(["mon.1 10.0.0.1:80", "osd.0 10.0.0.1:80"]);
});

test("omits OSDs and monitors that have been removed", async () => {
  for (const name of ["mon.1", "mon.2"]) await advertise("monitor", name);
  for (const name of ["osd.1", "osd.2"]) await advertise("osd", name);
  const servers = [{ id: 2, isObserver: false, address: undefined }];
  expect(await list({ version: 7, servers })).toEqual(["mon.2 10.0.0.1:80"]);
});

test("an OSD waits for a controller to create the directory", async () => {
  await advertise("osd", "osd.0");
  expect(await list()).toEqual([]);
  await advertise("controller", "controller.a", { httpAddress: undefined });
  expect(await list()).toEqual(["osd.0 10.0.0.1:80"]);
});

test("a restart replaces the address, or removes it", async () => {
  await (await advertise("monitor", "mon.1"))();
  await (await advertise("monitor", "mon.1", { httpAddress: "[::1]:81" }))();
  expect(await list()).toEqual(["mon.1 [::1]:81"]);
  await advertise("monitor", "mon.1", { httpAddress: undefined });
  expect(await list()).toEqual([]);
});

test("replaces a wildcard with the daemon's address, or else the host name", async () => {
  await advertise("monitor", "mon.1", { httpAddress: "0.0.0.0:80" });
  await advertise("gateway", "gateway.a", { httpAddress: "[::]:80", serviceAddress: "0.0.0.0:1" });
  expect(await list()).toEqual(["mon.1 10.0.0.2:80", `gateway.a ${hostname()}:80`]);
});

test("skips hostile znodes, and bounds the number of gateways", async () => {
  await advertise("controller", "controller.a", { httpAddress: undefined });
  await advertise("gateway", "gateway.path", { httpAddress: "a/admin?:80" });
  await advertise("gateway", "gateway.large", { host: "h".repeat(2_000) });
  await advertise("gateway", "gateway.valid");
  const client = fixture.connect();
  const { data } = await fixture.until(client.getData(`${GATEWAY_METRICS_PATH}/gateway.valid`));
  const creates = [
    client.create(`${OSD_METRICS_PATH}/mon.1`, data),
    client.create(`${GATEWAY_METRICS_PATH}/osd.0`, data),
    client.create(`${GATEWAY_METRICS_PATH}/gateway.a b`, data),
    ...Array.from(data, (_, length) =>
      client.create(`${GATEWAY_METRICS_PATH}/gateway.cut${length}`, data.subarray(0, length)),
    ),
  ];
  await fixture.until(Promise.all(creates));
  expect(await list()).toEqual(["gateway.valid 10.0.0.1:80"]);
  const flood = client.transaction();
  for (let index = 0; index <= MAX_UNMANAGED_TARGETS; index++) {
    flood.create(`${GATEWAY_METRICS_PATH}/gateway.${index}`, data);
  }
  await fixture.until(flood.commit());
  expect(await list()).toHaveLength(MAX_UNMANAGED_TARGETS);
});
