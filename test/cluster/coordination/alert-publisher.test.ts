import { expect, test, vi } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { createAlertPublisher } from "../../../cluster/coordination/alert-publisher.ts";
import { ALERTS_PATH } from "../../../cluster/coordination/paths.ts";
import { MapFixture } from "./map-fixture.ts";

test("an alert that is cleared while the monitors are unreachable disappears afterwards", async () => {
  const fixture = await MapFixture.start();
  const client = fixture.connect();
  const listAlerts = async () => {
    await fixture.advanceClock(2_000);
    return (await fixture.until(client.getChildren(ALERTS_PATH))).children;
  };
  const publish = createAlertPublisher({ client, log: fixture.log }, "a");
  publish([{ code: "SERVER_DOWN", count: 1, details: [] }]);
  expect(await listAlerts()).toEqual(["a.SERVER_DOWN"]);
  const outage = vi.spyOn(client, "delete").mockRejectedValue(new ClusterError("UNREACHABLE", ""));
  publish([]);
  expect(await listAlerts()).toEqual(["a.SERVER_DOWN"]);
  outage.mockRestore();
  expect(await listAlerts()).toEqual([]);
});
