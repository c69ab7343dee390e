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
    let isSettled = false;
    const settled = (): void => {
      isSettled = true;
    };
    promise.then(settled, settled);
    await this.scheduler.run(() => isSettled, Number.POSITIVE_INFINITY);
    if (!isSettled) throw new Error("deadlock: the promise is pending and no event is scheduled");
    return promise;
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
