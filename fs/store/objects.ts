/** Object operations with the file system's error handling. */
import type { ClusterClient, ObjectAddress } from "../../cluster/client/cluster-client.ts";
import { createChecks } from "../../cluster/client/service.ts";
import { FileError } from "./errors.ts";

export type StoreClient = Pick<ClusterClient, "operate">;

const checks = createChecks({
  createError: (code, message) => new FileError(code === "FULL" ? "NOSPC" : "IO", message),
});
export const { checkResult } = checks;

/** Reads omap entries. A missing object has none. */
export async function readRange(
  client: StoreClient,
  address: ObjectAddress,
  range: { readonly from: Uint8Array; readonly until?: Uint8Array; readonly limit: number },
) {
  const result = await client.operate(address, [{ type: "getRange", ...range }]);
  return checkResult(result, "NOT_FOUND") ? checks.rowsOf(result) : { rows: [], isComplete: true };
}
