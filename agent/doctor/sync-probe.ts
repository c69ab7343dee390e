/**
 * Measures the latency of syncing a small write, for `kelp doctor`. The writes run in a child
 * process, so that a hung disk cannot block the agent's threads.
 */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { attempt } from "../../admin/cluster/probes.ts";
import type { SyncSample } from "../../cluster/message/doctor.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";

type Outcome = Pick<SyncSample, "medianMs" | "error">;

/**
 * Times up to nine synced writes of 4 KiB, for about a second at most, and prints one line of JSON:
 * `[directory, outcome]`.
 *
 * The child runs this function from its source text, so it must not refer to anything else in this
 * module.
 */
async function timeSyncs(fs: typeof import("node:fs/promises"), directory: string) {
  const path = `${directory}/sync-probe`;
  const times: number[] = [];
  let error: string | undefined;
  try {
    await fs.rm(path, { force: true });
    const file = await fs.open(path, "wx");
    const endMs = performance.now() + 1_000;
    while (times.length < 9 && performance.now() < endMs) {
      const startMs = performance.now();
      await file.write(Buffer.alloc(4_096, 1), 0, 4_096, 0);
      await file.datasync();
      times.push(performance.now() - startMs);
    }
    await file.close();
  } catch (cause) {
    error = (cause as NodeJS.ErrnoException).code;
  }
  await fs.rm(path).catch(() => {});
  const middle = times.length >> 1;
  const medianMs = times.sort((left, right) => left - right)[middle];
  process.stdout.write(`${JSON.stringify([directory, { medianMs, error }])}\n`);
}

export class SyncProbe {
  /** At most one probe per directory is in flight, however long its disk hangs. */
  readonly #inFlight = new Map<string, Promise<Outcome>>();

  /** Returns a sample per target. One with neither `medianMs` nor `error` has timed out. */
  measure(targets: readonly Pick<SyncSample, "name" | "path">[]): Promise<SyncSample[]> {
    const idle = targets.map(({ path }) => path).filter((path) => !this.#inFlight.has(path));
    if (idle.length > 0) this.#start(idle);
    const samples = targets.map(async (target) => {
      const { value } = await attempt(realClock, Promise.resolve(this.#inFlight.get(target.path)));
      return { ...target, ...value };
    });
    return Promise.all(samples);
  }

  #start(paths: readonly string[]): void {
    const script = `for (const path of process.argv.slice(1)) (${timeSyncs})(require("fs/promises"), path)`;
    // One thread per directory, so that a hung disk does not delay the probes of the others.
    const env = { ...process.env, UV_THREADPOOL_SIZE: `${paths.length}` };
    const child = spawn(process.execPath, ["--eval", script, ...paths], {
      env,
      stdio: ["ignore", "pipe", "ignore"],
    });
    const pending = new Map<string, (outcome: Outcome) => void>();
    for (const path of paths)
      this.#inFlight.set(path, new Promise((resolve) => pending.set(path, resolve)));
    const finish = ([path, outcome]: [string, Outcome]): void => {
      const resolve = pending.get(path);
      if (resolve === undefined) return;
      resolve(outcome);
      pending.delete(path);
      this.#inFlight.delete(path);
    };
    // Fails the paths that have no outcome yet. After a normal exit there are none.
    const abandon = (reason: unknown): void => {
      for (const path of paths) finish([path, { error: `the probe's process failed (${reason})` }]);
    };
    child.on("error", abandon).on("close", (code, signal) => abandon(signal ?? code));
    // A spawn that fails for lack of file descriptors leaves stdout undefined.
    if (!child.stdout) return;
    createInterface({ input: child.stdout })
      .on("error", abandon)
      .on("line", (line) => finish(JSON.parse(line)));
  }
}
