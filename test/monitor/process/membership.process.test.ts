/** `kelp monitor add` and `rm` on real processes, while a client keeps writing. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import type { EnsembleConfig } from "../../../cluster/zookeeper/client/ensemble-config.ts";
import { type ProcessExit, spawnKelp } from "../../harness/cluster/daemon.ts";
import { Ensemble, type Member } from "../../harness/cluster/ensemble.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { freePorts } from "../../harness/free-ports.ts";

/** Creates sequential znodes one after another, and measures the longest gap between them. */
class Writer {
  readonly acknowledged: string[] = [];
  readonly #running: Promise<void>;
  #longestPauseMs = 0;
  #isStopped = false;

  constructor(client: ZooKeeperClient) {
    this.#running = this.#run(client);
  }

  async waitForWrites(count: number): Promise<void> {
    const total = this.acknowledged.length + count;
    await waitFor("more writes are acknowledged", () => this.acknowledged.length >= total);
  }

  /** Waits for further writes, and returns the longest pause since the previous call. */
  async takeLongestPauseMs(): Promise<number> {
    await this.waitForWrites(20);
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

/** Five monitors with a cluster key, of which each test starts those that it needs. */
class Monitors {
  readonly ensemble: Ensemble;
  readonly #keyFile: string;
  readonly #movedLines = new Map<number, string>();

  private constructor(ensemble: Ensemble) {
    this.ensemble = ensemble;
    this.#keyFile = join(ensemble.directory, "key");
  }

  static async create(): Promise<Monitors> {
    const monitors = new Monitors(await Ensemble.create({ size: 5 }));
    onTestFinished(() => monitors.ensemble.close());
    await createKeyFile(monitors.#keyFile);
    return monitors;
  }

  member(id: number): Member {
    return this.ensemble.member(id);
  }

  line(id: number): string {
    const { serverLine, address } = this.member(id);
    return `${this.#movedLines.get(id) ?? serverLine};${address}`;
  }

  async changePeerPorts(id: number): Promise<void> {
    const [peerPort, electionPort] = await freePorts(2);
    this.#movedLines.set(id, `server.${id}=127.0.0.1:${peerPort}:${electionPort}`);
  }

  /** Starts a monitor whose zoo.cfg has its own server line and those of `listed`. */
  async start(id: number, listed: readonly number[], ...settings: string[]): Promise<void> {
    const lines = [...new Set([...listed, id])].map((each) => this.line(each));
    const key = `kelp.clusterKeyFile=${this.#keyFile}`;
    await this.member(id).writeConfig([key, ...lines, ...settings]);
    this.member(id).start();
  }

  kelp(...args: string[]): Promise<ProcessExit> {
    const location = ["--coordinator", this.ensemble.connectString, "--key-file", this.#keyFile];
    return spawnKelp([...args, ...location]).waitForExit();
  }

  /** Runs `kelp monitor ... --json`, which must succeed, and returns the ids of the members. */
  async change(...args: string[]): Promise<number[]> {
    const exit = await this.kelp("monitor", ...args, "--json");
    expect(exit).toMatchObject({ code: 0 });
    const { servers } = JSON.parse(exit.stdout) as EnsembleConfig;
    return servers.map(({ id }) => id);
  }

  /** The writer's connect string has only mon.1. */
  startWriter(): Writer {
    const client = this.ensemble.client([this.member(1)]);
    client.followEnsemble();
    const writer = new Writer(client);
    onTestFinished(() => writer.stop());
    return writer;
  }

  async findLostWrites({ acknowledged }: Writer, id: number): Promise<string[]> {
    const client = this.ensemble.client([this.member(id)]);
    await client.sync("/");
    const stored = new Set((await client.getChildren("/")).children);
    await client.close();
    return acknowledged.filter((name) => !stored.has(name));
  }
}

test("grows from 1 to 3 to 5, shrinks to 3, replaces a dead member and removes the leader", async ({
  annotate,
}) => {
  const monitors = await Monitors.create();
  const member = (id: number): Member => monitors.member(id);
  const add = (...ids: number[]): string[] => ["add", ...ids.map((id) => monitors.line(id))];
  const [port] = await freePorts(1);
  await monitors.start(1, [], `kelp.controllerPort=${port}`, "kelp.controllerAddress=127.0.0.1");
  await member(1).untilServing();
  expect(await monitors.kelp("cluster", "init")).toMatchObject({ code: 0 });
  const writer = monitors.startWriter();
  const change = async (args: string[], members: number[]): Promise<void> => {
    await writer.takeLongestPauseMs();
    expect(await monitors.change(...args)).toEqual(members);
    const pauseMs = await writer.takeLongestPauseMs();
    await annotate(`change to ${members.join(", ")}: longest write pause ${pauseMs} ms`);
  };

  await Promise.all([2, 3].map((id) => monitors.start(id, [1])));
  await change(add(2, 3), [1, 2, 3]);
  await Promise.all([4, 5].map((id) => monitors.start(id, [1, 2, 3])));
  await change(add(4, 5), [1, 2, 3, 4, 5]);
  await change(["rm", "4", "5"], [1, 2, 3]);
  await Promise.all([3, 4, 5].map((id) => member(id).kill()));

  await waitFor("health reports the dead member", async () =>
    (await monitors.kelp("health", "--detail")).stdout.includes("1/3 mons down"),
  );
  // The leader counts mon.3 as ready until it has fallen behind or timed out.
  await writer.waitForWrites(100);
  expect(await monitors.kelp("monitor", "rm", "2")).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("too few of the remaining voters"),
  });
  await rm(member(4).storeDir, { recursive: true });
  await monitors.start(4, [1, 2, 3]);
  await change(["rm", "mon.3"], [1, 2]);
  await change(add(4), [1, 2, 4]);
  const status = await spawnKelp(["monitor", "ls", "-s", member(1).address]).waitForExit();
  expect(status.stdout.match(/^mon\.\d/gm)).toEqual(["mon.1", "mon.2", "mon.4"]);

  // The writer must learn the other addresses, and mon.2 restarts with a stale zoo.cfg.
  await change(["rm", "1"], [2, 4]);
  await Promise.all([member(1).kill(), member(2).kill()]);
  member(2).start();
  await writer.waitForWrites(20);
  await writer.stop();
  expect(await monitors.findLostWrites(writer, 4)).toEqual([]);

  // The changes in the survivor's store must not bring the other members back.
  await Promise.all([member(2).kill(), member(4).kill()]);
  await member(4).writeConfig([monitors.line(4)]);
  const survivor = spawnKelp(["monitor", "--force-standalone", "--config", member(4).configFile]);
  onTestFinished(() => survivor.kill());
  await survivor.until("it serves", () => survivor.stderr.includes('"serving clients"'));
  expect(await monitors.findLostWrites(writer, 4)).toEqual([]);
});

test("handles mistakes, concurrent changes, a moved member and a crash during a change", async () => {
  const monitors = await Monitors.create();
  await Promise.all([1, 2, 3].map((id) => monitors.start(id, [1, 2, 3])));
  await monitors.member(1).untilServing();
  const writer = monitors.startWriter();
  const tryAdd = (line: string) => monitors.kelp("monitor", "add", line, "--wait", "0s", "--json");
  const [unreachable, duplicateId, existing, unknown] = await Promise.all([
    tryAdd(monitors.line(4)),
    tryAdd(monitors.line(4).replace("server.4", "server.2")),
    tryAdd(monitors.line(2)),
    monitors.kelp("monitor", "rm", "9"),
  ]);
  const refusal = (id: number) => ({
    code: 3,
    stdout: "",
    stderr: expect.stringContaining(`mon.${id} at 127.0.0.1:${monitors.member(4).peerPort} is not`),
  });
  expect([unreachable, duplicateId, unknown]).toMatchObject([refusal(4), refusal(2), { code: 2 }]);
  expect(JSON.parse(existing.stdout)).toMatchObject({ isChanged: false, version: 0 });

  await Promise.all([4, 5].map((id) => monitors.start(id, [1, 2, 3])));
  const results = await Promise.all([4, 5].map((id) => monitors.change("add", monitors.line(id))));
  expect(results.map(({ length }) => length).sort()).toEqual([4, 5]);

  await monitors.member(2).kill();
  await monitors.changePeerPorts(2);
  await monitors.start(2, [1, 3, 4, 5]);
  await monitors.change("add", monitors.line(2));
  await monitors.member(2).untilServing();

  // Kill the leader as soon as it has applied its own removal.
  const leader = await monitors.ensemble.leader();
  const { daemon } = leader;
  const offset = daemon.stderr.length;
  const removal = monitors.change("rm", `${leader.id}`);
  const isApplied = () => daemon.stderr.includes("the voting members are now", offset);
  await daemon.until("it applies the change", isApplied, { intervalMs: 1 });
  await leader.kill();
  const members = await removal;
  expect(members).toEqual([1, 2, 3, 4, 5].filter((id) => id !== leader.id));
  await writer.waitForWrites(20);
  await writer.stop();
  for (const id of members) expect(await monitors.findLostWrites(writer, id)).toEqual([]);
});
