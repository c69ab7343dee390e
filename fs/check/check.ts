/** A read-only consistency check, which any process can run while the server is active. */
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import type { Layout } from "../store/schema.ts";

export interface Problem {
  readonly kind: string;
  readonly message: string;
}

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
  readonly objectCount: number;
  readonly usedBytes: number;
  /** 0 if the file system is consistent. */
  readonly problemCount: number;
  /** The first 1,000 problems. */
  readonly problems: readonly Problem[];
}

export function checkFileSystem(_options: CheckOptions): Promise<CheckReport> {
  return Promise.reject(new Error("not implemented"));
}
