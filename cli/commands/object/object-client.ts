/** What commands do with the objects of a pool, and how they say that it was refused. */
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { ClusterClient } from "../../../cluster/client/cluster-client.ts";
import type { ListCursor, ListedPage } from "../../../cluster/client/list-page.ts";
import type { OperationResult } from "../../../cluster/client/pg-queue.ts";
import { type ObjectStep, OPERATION_FAILURES } from "../../../cluster/message/osd-op.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { type OsdFlags, withOsds } from "../../connect/osd-access.ts";
import { poolNamed } from "../pool/pool-list.ts";

export type Done = Extract<OperationResult, { readonly type: "done" }>;

type ObjectAccess = Pick<ClusterClient, "operate" | "list">;

/** One pool's objects, for one command. */
export class ObjectClient {
  readonly pool: PoolId;
  readonly #client: ObjectAccess;
  readonly #poolName: string;
  readonly #timeoutMs: number;

  constructor(
    client: ObjectAccess,
    pool: { readonly pool: PoolId; readonly name: string },
    timeoutMs: number,
  ) {
    this.#client = client;
    this.pool = pool.pool;
    this.#poolName = pool.name;
    this.#timeoutMs = timeoutMs;
  }

  readonly operate: ClusterClient["operate"] = (at, steps, options) =>
    this.#client.operate(at, steps, { timeoutMs: this.#timeoutMs, ...options });

  list(cursor: ListCursor | undefined): Promise<ListedPage<ListCursor>> {
    const options = { timeoutMs: this.#timeoutMs, ...(cursor && { cursor }) };
    return this.#client.list(this.pool, options);
  }

  async carryOut(object: string, steps: readonly ObjectStep[]): Promise<Done> {
    return this.done(object, await this.operate({ pool: this.pool, object }, steps));
  }

  /** Throws what a person can do something about if it was refused. `mismatch`: what that means here. */
  done(object: string, result: OperationResult, mismatch?: string): Done {
    if (result.type === "done") return result;
    const { code, detail } = result.failure;
    if (code === "MISMATCH" && mismatch !== undefined) {
      throw new CommandError(EXIT_CODE.refused, `${this.#poolName}/${object}: ${mismatch}`);
    }
    const about = OPERATION_FAILURES[code];
    const more = detail === "" || detail === about ? "" : `: ${detail}`;
    throw new CommandError(EXIT_CODE.refused, `${this.#poolName}/${object}: ${about}${more}`);
  }
}

export async function withObjects<T>(
  flags: OsdFlags,
  poolName: string,
  body: (objects: ObjectClient) => Promise<T>,
): Promise<T> {
  return await withOsds(flags, async ({ client, map, timeoutMs }) => {
    const pool = poolNamed(map, poolName);
    return await body(new ObjectClient(client, pool, timeoutMs));
  });
}
