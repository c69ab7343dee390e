/** A cluster in which each daemon can run another build. A build is the path of its `kelp` script. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { onTestFailed, onTestFinished } from "vitest";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type Daemon, spawnKelp } from "../../harness/cluster/daemon.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { type RunResult, runKelp } from "../../harness/run-kelp.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

export const MONITORS = ["mon.1", "mon.2", "mon.3"];
export const OSDS = ["osd.0", "osd.1", "osd.2"];
export const SERVERS = ["gateway", "nbd", "nfs"];

export class MixedCluster {
  readonly #env: NodeJS.ProcessEnv;
  readonly #arguments = new Map<string, string[]>();
  readonly #addresses = new Map<string, string>();
  readonly #daemons = new Map<string, Daemon>();

  private constructor(env: NodeJS.ProcessEnv) {
    this.#env = env;
    onTestFailed(() => {
      for (const [name, { outputTail }] of this.#daemons)
        process.stderr.write(`--- ${name}\n${outputTail}`);
    });
  }

  /** Configures the daemons without starting them. Each monitor embeds a controller. */
  static async create(): Promise<MixedCluster> {
    const parent = temporaryDirectory();
    const keyFile = join(parent, "key");
    await createKeyFile(keyFile);
    const { members, connectString } = await Ensemble.create({ size: 3, parent });
    const cluster = new MixedCluster({ KELP_COORDINATOR: connectString, KELP_KEY_FILE: keyFile });
    const ports = [...(await freePorts(MONITORS.length + SERVERS.length))];
    for (const member of members) {
      await member.writeConfig([
        "tickTime=2000",
        "initLimit=10",
        "syncLimit=5",
        `kelp.clusterKeyFile=${keyFile}`,
        "kelp.controllerAddress=127.0.0.1",
        `kelp.controllerPort=${ports.pop()}`,
        // The controller asks each monitor for its build at this client address.
        ...members.map(({ serverLine, address }) => `${serverLine};${address}`),
      ]);
      cluster.#arguments.set(`mon.${member.id}`, ["monitor", "--config", member.configFile]);
    }
    for (const [id, name] of OSDS.entries()) {
      const line = `osd run --osd ${id} --host h${id}`;
      cluster.#arguments.set(name, [...line.split(" "), "--dir", join(parent, name)]);
    }
    for (const name of SERVERS) {
      cluster.#addresses.set(name, `127.0.0.1:${ports.pop()}`);
      cluster.#arguments.set(name, [name, "run", "--listen", cluster.addressOf(name)]);
    }
    return cluster;
  }

  directoryOf(osd: string): string {
    return assertDefined(this.#arguments.get(osd)?.at(-1), osd);
  }

  addressOf(server: string): string {
    return assertDefined(this.#addresses.get(server), server);
  }

  spawn(script: string, name: string): Daemon {
    const args = assertDefined(this.#arguments.get(name), name);
    const daemon = spawnKelp(args, { env: this.#env, script });
    onTestFinished(() => daemon.kill());
    this.#daemons.set(name, daemon);
    return daemon;
  }

  async start(script: string, ...names: string[]): Promise<void> {
    const ready = /listening on|standing by/;
    await Promise.all(names.map((name) => this.spawn(script, name).waitForLine(ready)));
  }

  /** Throws if the daemon has crashed. */
  async stop(name: string, signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    const daemon = this.#daemons.get(name);
    assert.ok(daemon?.isRunning, `${name} has exited`);
    await daemon.kill(signal);
  }

  tryRun(script: string, line: string): RunResult {
    return runKelp(line.split(" "), { env: this.#env, script });
  }

  /** Returns the output, and throws if the command fails. */
  run(script: string, line: string): string {
    const { status, out, err } = this.tryRun(script, line);
    assert.equal(status, 0, `${script} ${line} failed:\n${out}${err}`);
    return out;
  }

  query<T>(script: string, line: string): T {
    return JSON.parse(this.run(script, `${line} --json`));
  }
}
