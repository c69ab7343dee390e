import { OPCODES, type OpName } from "../../../../cluster/zookeeper/protocol/records.ts";

const OP_NAMES: ReadonlyMap<number, OpName> = new Map(
  (Object.keys(OPCODES) as OpName[]).map((name) => [OPCODES[name], name]),
);

/** Returns undefined for an unknown opcode. */
export function opName(code: number): OpName | undefined {
  return OP_NAMES.get(code);
}
