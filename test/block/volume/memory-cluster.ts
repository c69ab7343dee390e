/** Volumes on an in-memory cluster that runs the real OSD operation planner. */
import type { BlockEnvironment, ObjectClient } from "../../../block/volume/environment.ts";
import type { ReadPart } from "../../../block/volume/reader.ts";
import { Volumes } from "../../../block/volume/volumes.ts";
import type { Subject } from "../../../client/damage.ts";
import { createCatalog } from "../../../client/record-catalog.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { epoch, fenceableName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { DATA_POOL, FakeClient, FakeCluster } from "../../gateway/store/fake-cluster.ts";

export class MemoryCluster {
  readonly objects: FakeCluster;
  readonly blocklist = new Set<string>();
  readonly damageReports: Subject[] = [];
  readonly #clock: Clock;
  readonly #listeners = new Map<() => void, string>();
  #idCount = 0;

  constructor(clock: Clock = realClock, catalogPool = DATA_POOL) {
    this.#clock = clock;
    this.objects = new FakeCluster(clock);
    void createCatalog(new FakeClient(this.objects), catalogPool);
  }

  /** Returns the volume library of one process. `client` can inject faults into all its requests. */
  connect(label = "test", client = new FakeClient(this.objects)): Volumes {
    return new Volumes(this.createEnvironment(label, client));
  }

  createEnvironment(label: string, client: FakeClient): BlockEnvironment {
    const newId = () => `id${this.#idCount++}`;
    const shared: ObjectClient = {
      operate: (...args) => client.operate(...args),
      waitForEpoch: async () => {},
    };
    return {
      clock: this.#clock,
      log: SILENT_LOG,
      label,
      client: shared,
      newId,
      reportDamage: (subject) => this.damageReports.push(subject),
      findPool: () => DATA_POOL,
      blocklist: async (name) => epoch(this.blocklist.add(name).size),
      openLockClient: () => this.#openLockClient(newId(), shared),
      mayHaveReverted: ({ object }) => this.objects.lost.has(object),
      canReach: async () => true,
      wakeups: {
        send: (volume) => {
          for (const [listener, name] of this.#listeners) if (name === volume) listener();
        },
        listen: (volume, listener) => {
          this.#listeners.set(listener, volume);
          return () => this.#listeners.delete(listener);
        },
      },
    };
  }

  /** The names of all objects except the catalog. */
  listObjects(): string[] {
    return this.objects.namesIn(DATA_POOL).filter((name) => name !== "catalog");
  }

  #openLockClient(id: string, shared: ObjectClient) {
    const name = fenceableName(id);
    let isClosed = false;
    const operate: ObjectClient["operate"] = async (...args) => {
      if (isClosed) throw new ClusterError("INTERRUPTED", "the client was closed");
      if (!this.blocklist.has(name)) return await shared.operate(...args);
      return { type: "failed", failure: { code: "BLOCKED", step: 0, detail: "blocklisted" } };
    };
    const close = async (): Promise<void> => {
      isClosed = true;
    };
    return {
      name,
      client: {
        ...shared,
        operate,
        close,
        mayHaveReverted: new FakeClient(this.objects).mayHaveReverted,
        findOutage: () => undefined,
        listDisconnectedOsds: () => [],
      },
    };
  }
}

export function joinParts(parts: readonly ReadPart[]): Buffer {
  const chunks = parts.map((part) => (typeof part === "number" ? new Uint8Array(part) : part));
  return Buffer.from(concatBytes(...chunks));
}
