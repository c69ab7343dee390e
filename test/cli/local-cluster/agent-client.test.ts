import { expect, test } from "vitest";
import { askAgent, orderAgent } from "../../../cli/local-cluster/agent-client.ts";
import { freePorts } from "../../support/free-ports.ts";

test("where no agent is, none answers, and an order says so", async () => {
  const [port] = await freePorts(1);
  const place = { key: new Uint8Array(32), uuid: "one", address: `127.0.0.1:${port}` };
  expect(await askAgent(place, { type: "askAgent" }, 300)).toBeUndefined();
  await expect(orderAgent(place, { type: "endAll" }, 300)).rejects.toMatchObject({
    exitCode: 75,
    message: expect.stringContaining("is kelp up still running there?"),
  });
});
