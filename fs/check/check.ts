/**
 * A read-only consistency check, which any process can run while the server is active. It holds all
 * metadata in memory. It does not read file data, whose checksums the OSDs verify in deep scrubs.
 */
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import { readSavedReplies } from "../store/journal.ts";
import { inodeTable, journalAddress, type Layout, shardOf } from "../store/schema.ts";
import { checkMetadata } from "./metadata.ts";
import { checkObjects } from "./objects.ts";
import type { Problem } from "./problems.ts";
import { isDamage, withSnapshot } from "./snapshot.ts";

export interface CheckProgress {
  readonly phase: "metadata" | "objects";
  /** The rows or objects that this phase has examined. */
  readonly count: number;
}

export interface CheckOptions {
  readonly client: Pick<ClusterClient, "operate" | "list">;
  readonly layout: Layout;
  /** Makes the check reject with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((progress: CheckProgress) => void) | undefined;
}

export interface CheckReport {
  readonly inodeCount: number;
  /** The data objects that files use. */
  readonly objectCount: number;
  readonly usedBytes: number;
  /** 0 if the file system is consistent. */
  readonly problemCount: number;
  /** The first 1,000 problems. */
  readonly problems: readonly Problem[];
}

export async function checkFileSystem(options: CheckOptions): Promise<CheckReport> {
  const { layout, signal } = options;
  const client = signal ? makeAbortable(options.client, signal) : options.client;
  try {
    // A server cannot start unless the saved replies decode.
    for await (const _ of readSavedReplies(client, layout));
    const { counters, problems, uses } = await withSnapshot(client, layout, async (snapshot) => {
      const onPage = trackProgress(options, "metadata");
      // The rows of later shards come from the journal.
      const lastShard = shardOf(inodeTable(snapshot.counters.nextIno - 1));
      for (let shard = 0; shard <= lastShard; shard++) await snapshot.loadShard(shard, onPage);
      const { counters, problems } = snapshot;
      return { counters, problems, uses: checkMetadata(snapshot) };
    });
    const onPage = trackProgress(options, "objects");
    const objectCount = await checkObjects({ client, layout, problems, counters, uses, onPage });
    const { inodeCount, usedBytes } = counters;
    return {
      inodeCount,
      objectCount,
      usedBytes,
      problemCount: problems.count,
      problems: problems.listed,
    };
  } catch (error) {
    if (!isDamage(error)) throw error;
    // Without the journal, the shards are not expected to be consistent.
    const message = `object ${journalAddress(layout).object}: ${error.message}`;
    const problems = [{ kind: "unreadable", message } as const];
    return { inodeCount: 0, objectCount: 0, usedBytes: 0, problemCount: 1, problems };
  }
}

function trackProgress({ onProgress }: CheckOptions, phase: CheckProgress["phase"]) {
  let count = 0;
  return (added: number): void => {
    count += added;
    onProgress?.({ phase, count });
  };
}

/** Returns a client that abandons its requests when the signal aborts. */
function makeAbortable(
  client: CheckOptions["client"],
  signal: AbortSignal,
): CheckOptions["client"] {
  const pending = new Set<(reason: unknown) => void>();
  const rejectAll = (): void => {
    for (const reject of pending) reject(signal.reason);
  };
  const send = <T>(request: () => Promise<T>) =>
    new Promise<T>((resolve, reject) => {
      signal.throwIfAborted();
      signal.addEventListener("abort", rejectAll);
      pending.add(reject);
      void request()
        .then(resolve, reject)
        .then(() => {
          pending.delete(reject);
          if (pending.size === 0) signal.removeEventListener("abort", rejectAll);
        });
    });
  return {
    operate: (...parameters) => send(() => client.operate(...parameters)),
    list: (...parameters) => send(() => client.list(...parameters)),
  };
}
