import { expect, onTestFinished, vi } from "vitest";
import { LocalAgent } from "../../../agent/local/agent.ts";
import {
  type DaemonAgentOptions,
  EXIT_TIMEOUT_MS,
} from "../../../agent/supervisor/daemon-agent.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";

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

/** Makes the agent give up at once on a daemon that does not exit, until the test ends. */
export function shortenExitTimeout(): void {
  const { after } = realClock;
  const spy = vi.spyOn(realClock, "after");
  spy.mockImplementation((delayMs, callback, slackMs) =>
    after(delayMs === EXIT_TIMEOUT_MS ? 1 : delayMs, callback, slackMs),
  );
  onTestFinished(() => spy.mockRestore());
}
