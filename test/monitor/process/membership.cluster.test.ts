/** `kelp monitor add` and `rm` on real processes, while a client keeps writing. */
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { spawnKelp } from "../../support/cluster/daemon.ts";
import { Ensemble, type Member } from "../../support/cluster/ensemble.ts";
import { waitFor } from "../../support/cluster/wait.ts";
import { freePorts } from "../../support/free-ports.ts";

/** Creates sequential znodes one after another, and measures the longest gap between them. */
class Writer {
  readonly acknowledged: string[] = [];
  readonly #running: Promise<void>;
  #longestPauseMs = 0;
  #isStopped = false;

  constructor(client: ZooKeeperClient) {
    this.#running = this.#run(client);
  }

  /** Waits for further writes, and returns the longest pause since the previous call. */
  async takeLongestPauseMs(): Promise<number> {
    const count = this.acknowledged.length + 20;
    await waitFor("more writes are acknowledged", () => this.acknowledged.length >= count);
    const pauseMs = Math.round(this.#longestPauseMs);
    this.#longestPauseMs = 0;
    return pauseMs;
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  async #run(client: ZooKeeperClient): Promise<void> {
    let lastAtMs = performance.now();
    while (!this.#isStopped) {
      try {
        const { path } = await client.create("/w", undefined, { mode: "PERSISTENT_SEQUENTIAL" });
        this.acknowledged.push(path.slice(1));
        this.#longestPauseMs = Math.max(this.#longestPauseMs, performance.now() - lastAtMs);
        lastAtMs = performance.now();
      } catch (error) {
        if (!isClusterError(error)) throw error;
      }
    }
  }
}

function lineOf({ serverLine, address }: Member): string {
  return `${serverLine};${address}`;
}

test("grows from one monitor to three, replaces a dead one and removes the leader", async ({
  annotate,
}) => {
  const ensemble = await Ensemble.create({ size: 5 });
  onTestFinished(() => ensemble.close());
  const member = (id: number): Member => ensemble.member(id);
  const keyFile = join(ensemble.directory, "key");
  await createKeyFile(keyFile);
  const [controllerPort] = await freePorts(1);
  const start = async (id: number, ...listed: number[]): Promise<void> => {
    const lines = [...listed, id].map((each) => lineOf(member(each)));
    await member(id).writeConfig([`kelp.clusterKeyFile=${keyFile}`, ...lines]);
    if (id === 1) {
      await member(id).addLine(`kelp.controllerPort=${controllerPort}`);
      await member(id).addLine("kelp.controllerAddress=127.0.0.1");
    }
    member(id).start();
  };
  const kelp = (...args: string[]) =>
    spawnKelp([...args, "--coordinator", member(1).address, "--key-file", keyFile]).waitForExit();
  const change = async (...args: string[]): Promise<void> => {
    await writer.takeLongestPauseMs();
    expect(await kelp("monitor", ...args)).toMatchObject({ code: 0 });
    await annotate(`${args[0]}: longest write pause ${await writer.takeLongestPauseMs()} ms`);
  };

  await start(1);
  await member(1).untilServing();
  expect(await kelp("cluster", "init")).toMatchObject({ code: 0 });
  const client = ensemble.client([member(1)]);
  client.followEnsemble();
  const writer = new Writer(client);
  onTestFinished(() => writer.stop());
  expect(await kelp("monitor", "add", lineOf(member(2)), "--wait", "1s")).toMatchObject({
    code: 3,
  });
  await Promise.all([start(2, 1), start(3, 1)]);
  await change("add", lineOf(member(2)), lineOf(member(3)));

  await member(3).kill();
  await waitFor("health reports the dead member", async () =>
    (await kelp("health")).stdout.includes("1/3 mons down"),
  );
  expect(await kelp("monitor", "rm", "9")).toMatchObject({ code: 2 });
  await start(4, 1, 2, 3);
  await change("rm", "mon.3");
  await change("add", lineOf(member(4)));
  const status = await spawnKelp(["quorum", "status", "-s", member(1).address]).waitForExit();
  expect(status.stdout.match(/^mon\.\d/gm)).toEqual(["mon.1", "mon.2", "mon.4"]);

  // The writer was given only the address of mon.1, and mon.2 restarts with a stale zoo.cfg.
  await change("rm", "1");
  await Promise.all([member(1).kill(), member(2).kill()]);
  member(2).start();
  await writer.takeLongestPauseMs();
  await writer.stop();

  // The changes in the survivor's store must not bring the other members back.
  const reader = ensemble.client([member(4)]);
  await reader.sync("/");
  await reader.close();
  await Promise.all([member(2).kill(), member(4).kill()]);
  await member(4).writeConfig([lineOf(member(4))]);
  const survivor = spawnKelp(["monitor", "--force-standalone", "--config", member(4).configFile]);
  onTestFinished(() => survivor.kill());
  await survivor.until("it serves", () => survivor.stderr.includes('"serving clients"'));
  const stored = new Set((await ensemble.client([member(4)]).getChildren("/")).children);
  expect(writer.acknowledged.filter((name) => !stored.has(name))).toEqual([]);
});
