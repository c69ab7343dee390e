import { createPrng } from "../../../cluster/base/prng.ts";
import { type DiskFaults, NO_DISK_FAULTS, SimDisk } from "./disk.ts";
import { Scheduler } from "./scheduler.ts";

/** A simulated disk with its own scheduler, for tests that need no full simulation. */
export class DiskFixture {
  readonly scheduler = new Scheduler();
  readonly records: string[] = [];
  readonly disk: SimDisk;

  constructor(seed: number, faults: Partial<DiskFaults> = {}) {
    this.disk = new SimDisk({
      scheduler: this.scheduler,
      prng: createPrng(seed),
      trace: { record: (...line) => this.records.push(line.join(" ")) },
      faults: { ...NO_DISK_FAULTS, ...faults },
      name: "osd.0",
    });
  }

  /** Runs virtual time until the promise settles. */
  async waitFor<T>(promise: Promise<T>): Promise<T> {
    const isSettled = await this.runEvents(Number.POSITIVE_INFINITY, promise);
    if (!isSettled) throw new Error("deadlock: the promise is pending and no event is scheduled");
    return promise;
  }

  /** Runs at most `count` events. Returns whether the work has finished, or throws its error. */
  async runEvents(count: number, work: Promise<unknown>): Promise<boolean> {
    const { scheduler } = this;
    const end = scheduler.eventCount + count;
    let isSettled = false;
    const settled = (): void => {
      isSettled = true;
    };
    work.then(settled, settled);
    await scheduler.run(() => isSettled || scheduler.eventCount >= end, Number.POSITIVE_INFINITY);
    if (isSettled) await work;
    return isSettled;
  }

  /** Keeps virtual time running until the returned function is called. */
  runInBackground(): () => Promise<void> {
    let isStopped = false;
    const run = async (): Promise<void> => {
      while (!isStopped) {
        await this.scheduler.run(() => isStopped, Number.POSITIVE_INFINITY);
        await new Promise((resolve) => setImmediate(resolve));
      }
    };
    const running = run();
    return () => {
      isStopped = true;
      return running;
    };
  }
}
