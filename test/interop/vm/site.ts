/** Three hosts and their NFS clients on one bridge, until the end of the current test. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join, resolve } from "node:path";
import { describe, onTestFinished } from "vitest";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { runAgentCommand } from "../../../cluster/coordination/agent-requests.ts";
import { AGENT_PORT } from "../../../cluster/coordination/host-store.ts";
import { Machine } from "../../agent/host/machine.ts";
import { Daemon } from "../../support/cluster/daemon.ts";
import { checkNamespaceSupport, NetHosts } from "../../support/cluster/net-hosts.ts";
import { interopTool, type Suite } from "../../support/interop.ts";
import { temporaryDirectory } from "../../support/temporary-directory.ts";
import { GUEST_TIMEOUT_MS, Guest } from "./guest.ts";

/** Declares a suite that creates a site. */
export const describeWithSite: Suite = (name, body) =>
  describe.skipIf(checkNamespaceSupport())("as root", { timeout: 600_000 }, () =>
    interopTool({ command: "linux.uml", debianPackage: "user-mode-linux" })(name, body),
  );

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
    return this.net.host(1).address.replace(/1$/, `${number}`);
  }

  host(number: number): Machine {
    return assertDefined(this.#machines[number - 1], `host${number}`);
  }

  readonly listHolders = (): number[] =>
    this.net.hosts.flatMap(({ namespace }, index) =>
      execFileSync("ip", ["-n", namespace, "address"]).includes(`${this.ip}/24`) ? index + 1 : [],
    );

  /** Restarts a daemon as `kelp restart --rolling` does. */
  async restart(kind: string, number: number): Promise<void> {
    const keyring = await openKeyring(this.host(1).pathOf("var/lib/kelp/key"));
    const agent = { keyring, uuid: `host${number}`, address: `${this.ipOf(number)}:${AGENT_PORT}` };
    await runAgentCommand(agent, { type: "restartDaemon", name: `${kind}.host${number}` });
  }

  /**
   * Boots User-Mode Linux at `ipOf(number)`. It sees this machine's files read-only, and so has
   * programs such as mount.nfs. Commands run in /run, which is writable.
   */
  async bootClient(number: number): Promise<Guest> {
    let guest: Guest | undefined;
    const server = createServer((socket) => {
      guest = new Guest(socket);
    });
    onTestFinished(() => void server.close());
    await once(server.listen(0, this.ipOf(254)), "listening");
    const { address, port } = server.address() as AddressInfo;
    const directory = temporaryDirectory();
    const init = `#!/bin/bash
      export PATH=/usr/sbin:/usr/bin
      mount -t proc none /proc; mount -t tmpfs none /run; cd /run
      mkdir lib; ln -s /usr/lib/uml/modules lib; modprobe -d /run -a nfsv3 nfsv4
      hostname client${number}
      ip address add ${this.ipOf(number)}/24 dev vec0; ip link set vec0 up
      exec bash <>/dev/tcp/${address}/${port} >&0 2>&0`;
    writeFileSync(join(directory, "init"), init, { mode: 0o755 });

    const [bridge = ""] = this.net.host(1).namespace.split("-");
    const tap = `${bridge}-${number}`;
    execFileSync("ip", ["tuntap", "add", tap, "mode", "tap"]);
    onTestFinished(() => void execFileSync("ip", ["link", "delete", tap]));
    execFileSync("ip", ["link", "set", tap, "master", bridge, "up"]);
    // Large transfers stall without gro=1. The PID namespace ends all of the kernel's processes.
    const boot = `linux.uml mem=256M root=/dev/root rootfstype=hostfs ro quiet con=null con0=null,fd:1 \\
      uml_dir=${directory} vec0:transport=tap,ifname=${tap},gro=1 init=${directory}/init | cat`;
    const kernel = new Daemon(["unshare", "--pid", "--kill-child", "sh", "-c", boot]);
    onTestFinished(() => kernel.kill());
    return kernel.until("the client has booted", () => guest, { timeoutMs: GUEST_TIMEOUT_MS });
  }
}
