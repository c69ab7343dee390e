/**
 * Applies the result of a `reconfig` request. The result depends on which monitors respond, so the
 * leader decides it and logs it in place of the request (invariant M5).
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { checked, encode, i32, record, str, type TypeOf } from "../../cluster/wire/codec.ts";
import { ERRORS } from "../../cluster/zookeeper/protocol/errors.ts";
import { getDataResponse } from "../../cluster/zookeeper/protocol/records.ts";
import { changeData, type TreeTransaction } from "./mutation.ts";
import { statOf } from "./read.ts";
import type { Tree } from "./state.ts";
import { SYSTEM_PATHS } from "./system-nodes.ts";

/** The opcode of a decided `reconfig` in the log. Clients cannot send it. */
export const RECONFIG_RESULT_OP = -16;

export const reconfigResult = record({
  error: checked(i32, (raw) => Object.values(ERRORS).find((code) => code === raw)),
  /** The new contents of /zookeeper/config, or empty if the request failed. */
  config: str,
});
export type ReconfigResult = TypeOf<typeof reconfigResult>;

export function applyReconfig(
  tree: Tree,
  transaction: TreeTransaction,
  { error, config }: ReconfigResult,
): Pick<ReconfigResult, "error"> & { readonly response?: Uint8Array } {
  if (error !== ERRORS.OK) return { error };
  const data = utf8(config);
  const id = assertDefined(tree.znodes.find(SYSTEM_PATHS.config), "the config znode");
  tree.settings = { ...tree.settings, config: data };
  changeData(tree, transaction, id, { data, version: -1 });
  return { error, response: encode(getDataResponse, { data, stat: statOf(tree, id) }) };
}
