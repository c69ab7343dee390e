import { expect } from "vitest";
import { LocalAgent } from "../../../agent/local/agent.ts";
import type { DaemonAgentOptions } from "../../../agent/supervisor/daemon-agent.ts";

/** Starts an agent whose supervisor runs no processes. The caller must close it. */
export async function startStubAgent(
  options: Pick<DaemonAgentOptions, "directory" | "layout" | "keyring"> &
    Partial<DaemonAgentOptions>,
  supervisor: Partial<DaemonAgentOptions["supervisor"]> = {},
): Promise<LocalAgent> {
  const agent = new LocalAgent({
    supervisor: {
      run: () => {},
      isRunning: () => false,
      stop: async () => {},
      kill: async () => {},
      waitForStartup: async () => undefined,
      ...supervisor,
    },
    notify: () => {},
    restart: () => {},
    shutdown: () => {},
    fail: (error) => expect.unreachable(String(error)),
    ...options,
  });
  await agent.listen();
  return agent;
}
