/**
 * What an OSD does, measured where it is done, for all who want to know: the scheduler, which keeps background work from
 * clients' way; the list of slow operations; the statistics that the controller gets; the metrics.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import type { OsdStat } from "../../cluster/message/osd-report.ts";
import { Scheduler } from "../scheduler/scheduler.ts";
import { OperationLog, type TrackedOperation } from "./op-tracker.ts";
import type { OsdSettings } from "./osd-config.ts";

/** Since the process began. */
export interface WorkCounts {
  readOps: number;
  writeOps: number;
  readBytes: number;
  writtenBytes: number;
  /** Of clients' operations, added up. */
  readMs: number;
  writeMs: number;
  recoveredObjects: number;
  recoveredBytes: number;
  commits: number;
  commitMs: number;
}

export interface ClientOperation extends Pick<TrackedOperation, "step"> {
  /** It is answered: with so many bytes read or written, none if it was refused. */
  end(bytes: number): void;
}

export class OsdWork {
  readonly operations: OperationLog;
  readonly scheduler: Scheduler;
  readonly counts: WorkCounts = noWork();
  readonly #clock: Clock;
  #reported: Readonly<WorkCounts> = noWork();

  constructor({ clock, settings }: { readonly clock: Clock; readonly settings: OsdSettings }) {
    this.#clock = clock;
    this.operations = new OperationLog({ clock, slowMs: settings.slowOperation });
    this.scheduler = new Scheduler({ clock, settings });
  }

  /** Takes effect at once. */
  setSettings(settings: OsdSettings): void {
    this.operations.setSlowMs(settings.slowOperation);
    this.scheduler.setSettings(settings);
  }

  /** An operation of a client begins at its primary. `describe` is called only if somebody looks. */
  begin(kind: "read" | "write", describe: () => string): ClientOperation {
    const startMs = this.#clock.nowMs();
    const tracked = this.operations.begin(describe);
    return {
      step: (what) => tracked.step(what),
      end: (bytes) => {
        tracked.end();
        this.#served(kind, bytes, this.#clock.nowMs() - startMs);
      },
    };
  }

  /** What a client wrote is on the disk here, whether this OSD leads the PG or not. */
  committed(bytes: number, latencyMs: number): void {
    this.counts.commits += 1;
    this.counts.commitMs += latencyMs;
    this.scheduler.served(bytes, latencyMs);
  }

  /** So many objects, or a piece of one, are where they belong. */
  recovered(objects: number, bytes: number): void {
    this.counts.recoveredObjects += objects;
    this.counts.recoveredBytes += bytes;
  }

  /** What was done since the last call, and what is slow now. */
  report(): Omit<OsdStat, "totalBytes" | "usedBytes" | "wallMs"> {
    const { counts } = this;
    const before = this.#reported;
    this.#reported = { ...counts };
    const commits = counts.commits - before.commits;
    return {
      ...this.operations.slow,
      readOps: counts.readOps - before.readOps,
      writeOps: counts.writeOps - before.writeOps,
      readBytes: counts.readBytes - before.readBytes,
      writtenBytes: counts.writtenBytes - before.writtenBytes,
      recoveredObjects: counts.recoveredObjects - before.recoveredObjects,
      recoveredBytes: counts.recoveredBytes - before.recoveredBytes,
      commitMs: commits === 0 ? 0 : (counts.commitMs - before.commitMs) / commits,
    };
  }

  #served(kind: "read" | "write", bytes: number, latencyMs: number): void {
    const { counts } = this;
    if (kind === "read") {
      counts.readOps += 1;
      counts.readBytes += bytes;
      counts.readMs += latencyMs;
      this.scheduler.served(bytes, latencyMs);
    } else {
      counts.writeOps += 1;
      counts.writtenBytes += bytes;
      // Most of it is waiting for others; what it cost here was said when it was committed.
      counts.writeMs += latencyMs;
    }
  }
}

function noWork(): WorkCounts {
  return {
    readOps: 0,
    writeOps: 0,
    readBytes: 0,
    writtenBytes: 0,
    readMs: 0,
    writeMs: 0,
    recoveredObjects: 0,
    recoveredBytes: 0,
    commits: 0,
    commitMs: 0,
  };
}
