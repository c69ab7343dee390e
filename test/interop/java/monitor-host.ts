/**
 * Runs monitors in this process for KelpMonitor.java, so that every test of a suite can have a new one.
 *
 * A connection stands for one monitor. The client sends the lines of zoo.cfg, separated by tabs, and
 * gets "port N" or an error. When the client half-closes, the monitor stops, and the response is
 * "used" if it has had a session.
 */
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { messageOf } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { readMonitorConfig, runMonitor } from "../../../monitor/daemon/monitor-process.ts";
import { freePorts } from "../../harness/free-ports.ts";

const SETTINGS = [
  "clientPortAddress=127.0.0.1",
  "kelp.allowUnauthenticatedPeers=true",
  "4lw.commands.whitelist=*",
];

export class MonitorHost implements AsyncDisposable {
  /** Errors that would have ended a monitor's process. */
  readonly fatalErrors: unknown[] = [];
  readonly #server = createServer({ allowHalfOpen: true }, (socket) => this.#accept(socket));
  readonly #connections: Promise<void>[] = [];
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Returns the port. */
  async listen(): Promise<number> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return (this.#server.address() as AddressInfo).port;
  }

  /** The clients must have exited. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.close();
    await Promise.all(this.#connections);
  }

  #accept(socket: Socket): void {
    socket.on("error", () => {});
    const configFile = join(this.#directory, `${this.#connections.length}.cfg`);
    const respond = (line: string): void => void socket.end(`${line.replaceAll("\n", " ")}\n`);
    this.#connections.push(this.#serve(socket, configFile).catch(messageOf).then(respond));
  }

  /** Returns the last response. */
  async #serve(socket: Socket, configFile: string): Promise<string> {
    const lines = createInterface({ input: socket })[Symbol.asyncIterator]();
    const { value: request = "" } = await lines.next();
    const settings: string[] = request.split("\t");
    const anyPortIndex = settings.indexOf("clientPort=0");
    if (anyPortIndex >= 0) settings[anyPortIndex] = `clientPort=${await freePorts(1)}`;
    await writeFile(configFile, [...settings, ...SETTINGS].join("\n"));
    const shutdown = new Shutdown(SILENT_LOG);
    try {
      const { monitor, clientAddress } = await runMonitor({
        machine: REAL_MACHINE,
        config: await readMonitorConfig(configFile),
        version: "0",
        log: SILENT_LOG,
        shutdown,
        fail: (error) => this.fatalErrors.push(error),
      });
      await monitor.waitUntilStarted();
      socket.write(`port ${clientAddress.split(":").at(-1)}\n`);
      await lines.next();
      // The first transaction of an epoch on a new store creates a session.
      return monitor.state.server.tree.counter > 0 ? "used" : "unused";
    } finally {
      await shutdown.close();
    }
  }
}
