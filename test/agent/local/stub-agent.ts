import { expect } from "vitest";
import { Agent } from "../../../agent/local/agent.ts";
import type { DaemonAgentOptions } from "../../../agent/supervisor/daemon-agent.ts";

/** Starts an agent whose supervisor runs no processes. The caller must close it. */
export async function startStubAgent(
  options: Pick<DaemonAgentOptions, "directory" | "layout" | "keyring"> &
    Partial<DaemonAgentOptions>,
  supervisor: Partial<DaemonAgentOptions["supervisor"]> = {},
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
