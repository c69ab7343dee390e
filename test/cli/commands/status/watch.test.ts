import { afterEach, beforeEach, expect, test } from "vitest";
import { Daemon } from "../../../monitor/cluster/daemon.ts";
import { KELP_SCRIPT } from "../../../support/kelp-script.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

let kelp: KelpCluster;
beforeEach(async () => {
  kelp = await KelpCluster.start();
  await kelp.bootOsds(3);
});
afterEach(() => kelp.stop());

test("into a pipe it prints a line for each change, until Ctrl-C", async () => {
  const place = ["--coordinator", kelp.kelp.address, "--key-file", kelp.keyFile];
  const watch = new Daemon(KELP_SCRIPT, ["watch", "--json", ...place]);
  try {
    const state = JSON.parse(await watch.line(/"type":"state"/));
    expect(state.osds).toEqual({ count: 3, up: 3, in: 3 });
    await kelp.out("osd", "out", "1");
    expect(JSON.parse(await watch.line(/mark osd\.1 out/)).type).toBe("event");
  } finally {
    await watch.end("SIGINT");
  }
  expect(watch.exitCode).toBe(130);
});
