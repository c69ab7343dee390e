import { expect, test } from "vitest";
import { withControllerClient } from "../../../cli/connect/controller-client.ts";
import { KelpCluster } from "../kelp-cluster.ts";

test("the controller is asked for as long as it takes", async () => {
  const cluster = await KelpCluster.start();
  const answer = await withControllerClient(cluster, (controller) =>
    controller.request({ type: "askStatus" }),
  );
  expect(answer.type).toBe("status");
  await cluster.stop();
});
