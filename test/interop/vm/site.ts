/** Three hosts and their NFS clients on one bridge, until the end of the current test. */
import { execFileSync } from "node:child_process";
import { resolve } from "node:path";
import { onTestFinished } from "vitest";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { runAgentCommand } from "../../../cluster/coordination/agent-requests.ts";
import { AGENT_PORT } from "../../../cluster/coordination/host-store.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Machine } from "../../agent/host/machine.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

export class Site {
  readonly #root = temporaryDirectory();
  readonly net = new NetHosts(3);
  /** The floating address. */
  readonly ip = this.ipOf(50);
  readonly #machines = this.net.hosts.map(
    (net, index) =>
      new Machine({
        name: `host${index + 1}`,
        root: this.#root,
        script: resolve("dist/cli/main.js"),
        net,
      }),
  );

  constructor() {
    onTestFinished(() => {
      for (const machine of this.#machines) machine.kill();
      this.net.remove();
    });
  }

  ipOf(number: number): string {
    return this.net.ipOf(number);
  }

  host(number: number): Machine {
    return assertDefined(this.#machines[number - 1], `host${number}`);
  }

  readonly listHolders = (ip = this.ip): number[] =>
    this.net.hosts.flatMap(({ namespace }, index) =>
      execFileSync("ip", ["-n", namespace, "address"]).includes(`${ip}/24`) ? index + 1 : [],
    );

  /** Restarts a daemon as `kelp restart --rolling` does. */
  async restart(kind: string, number: number): Promise<void> {
    const keyring = await openKeyring(this.host(1).pathOf("var/lib/kelp/key"));
    const agent = {
      keyring,
      machine: REAL_MACHINE,
      uuid: `host${number}`,
      address: `${this.ipOf(number)}:${AGENT_PORT}`,
    };
    await runAgentCommand(agent, { type: "restartDaemon", name: `${kind}.host${number}` });
  }
}
