import { expect, test } from "vitest";
import { endpointsOf, formatZooCfg, listDaemons } from "../../../agent/layout/daemons.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";

test.each([
  ["0.0.0.0", "127.0.0.1"],
  ["192.0.2.1", "192.0.2.1"],
])("N16: --listen %s exposes only S3 and the dashboard", (listen, client) => {
  const layout = newLayout("x", { listen });
  const args = listDaemons(layout, "/d").flatMap((daemon) => daemon.args);
  const settings = [...args, ...formatZooCfg("mon.1", layout, "/d").split("\n")];
  const exposed = settings.filter((each) => each.includes(listen) && !each.includes("Url="));
  expect(exposed).toEqual([`${listen}:9000`, `kelp.dashboardAddress=${listen}`]);
  expect(endpointsOf(layout).s3).toBe(`http://${client}:9000`);
});
