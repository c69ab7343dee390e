import { expect, test } from "vitest";
import { requestAgent, runAgentCommand } from "../../../cli/local-cluster/agent-client.ts";
import { freePorts } from "../../support/free-ports.ts";

test("without an agent, a request returns undefined and a command exits with 75", async () => {
  const [port] = await freePorts(1);
  const endpoint = { key: new Uint8Array(32), uuid: "one", address: `127.0.0.1:${port}` };
  expect(await requestAgent(endpoint, { type: "queryAgent" }, 300)).toBeUndefined();
  await expect(runAgentCommand(endpoint, { type: "endAll" }, 300)).rejects.toMatchObject({
    exitCode: 75,
    message: expect.stringContaining("check that kelp up is still running"),
  });
});
