import { expect } from "vitest";
import { Agent, type AgentOptions } from "../../../agent/local/agent.ts";

/** Starts an agent whose supervisor runs no processes. The caller must close it. */
export async function startStubAgent(
  options: Pick<AgentOptions, "directory" | "layout" | "keyring"> & Partial<AgentOptions>,
  supervisor: Partial<AgentOptions["supervisor"]> = {},
): Promise<Agent> {
  const agent = new Agent({
    supervisor: {
      run: () => {},
      isRunning: () => false,
      stop: async () => {},
      kill: async () => {},
      waitForStartup: async () => undefined,
      ...supervisor,
    },
    notify: () => {},
    shutdown: () => {},
    fail: (error) => expect.unreachable(String(error)),
    ...options,
  });
  await agent.listen();
  return agent;
}
