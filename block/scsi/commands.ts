/** The table of supported SCSI commands, and the checks that apply to all of them. */
import {
  getLbaStatus,
  read,
  readCapacity10,
  readCapacity16,
  synchronizeCache,
  unmap,
  write,
  writeSame,
} from "./block-commands.ts";
import { type Nexus, type Outcome, type Plan, truncate } from "./nexus.ts";
import {
  inquiry,
  modeSense,
  reportLuns,
  reportPortGroups,
  requestSense,
  takeAttention,
} from "./primary-commands.ts";

/** What a command requires: nothing, LUN 0, also an active path, or also write access. */
type Requirement = "none" | "unit" | "medium" | "write";

export interface Command {
  /** The label in metrics. */
  readonly name: string;
  readonly requires: Requirement;
  /** The CDB usage data: the opcode, any service action, and a mask of the supported fields. */
  readonly usage: Buffer;
  readonly serviceAction: number | undefined;
  /** `cdb` is valid only during the call. */
  plan(nexus: Nexus, cdb: Buffer, hasUnit: boolean): Plan;
}

/** SERVICE ACTION IN (16) and MAINTENANCE IN. */
const SERVICE_ACTION_OPCODES = [0x9e, 0xa3];
const SERVICE_ACTION_BITS = 0x1f;
const NACA_BIT = 0x04;
/** A command timeouts descriptor that specifies no timeouts. */
const NO_TIMEOUTS = Buffer.concat([Buffer.of(0, 10)], 12);
const REPORTING = { all: 0, opcode: 1, serviceAction: 2, either: 3 } as const;

export const COMMANDS: readonly Command[] = [
  define("read", "medium", read, "28 18 ffffffff 00 ffff 00"),
  define("write", "write", write, "2a 18 ffffffff 00 ffff 00"),
  define("read", "medium", read, "88 18 ffffffffffffffff ffffffff 00 00"),
  define("write", "write", write, "8a 18 ffffffffffffffff ffffffff 00 00"),
  define("read", "medium", read, "a8 18 ffffffff ffffffff 00 00"),
  define("write", "write", write, "aa 18 ffffffff ffffffff 00 00"),
  define("read", "medium", read, "08 1fffff ff 00"),
  define("write", "write", write, "0a 1fffff ff 00"),
  define("synchronize_cache", "medium", synchronizeCache, "35 02 ffffffff 00 ffff 00"),
  define("synchronize_cache", "medium", synchronizeCache, "91 02 ffffffffffffffff ffffffff 00 00"),
  define("write_same", "write", writeSame, "41 08 ffffffff 00 ffff 00"),
  define("write_same", "write", writeSame, "93 09 ffffffffffffffff ffffffff 00 00"),
  define("unmap", "write", unmap, "42 00 00000000 00 ffff 00"),
  define("get_lba_status", "medium", getLbaStatus, "9e 12 ffffffffffffffff ffffffff 00 00"),
  define("test_unit_ready", "unit", testUnitReady, "00 00000000 00"),
  // A standby reports its capacity, because dm-multipath ignores a path whose size differs.
  define("other", "unit", readCapacity10, "25 00 00000000 0000 00 00"),
  define("other", "unit", readCapacity16, "9e 10 0000000000000000 ffffffff 00 00"),
  define("other", "unit", modeSense, "1a 08 ff ff ff 00"),
  define("other", "unit", modeSense, "5a 18 ff ff 000000 ffff 00"),
  define("other", "unit", reportPortGroups, "a3 ea 00000000 ffffffff 00 00"),
  define("other", "unit", reportOpcodes, "a3 0c 87 ff ffff ffffffff 00 00"),
  define("other", "none", inquiry, "12 01 ff ffff 00"),
  define("other", "none", requestSense, "03 00 0000 ff 00"),
  define("other", "none", reportLuns, "a0 00 ff 000000 ffffffff 00 00"),
];

function define(name: string, requires: Requirement, plan: Command["plan"], hex: string): Command {
  const usage = Buffer.from(hex.replaceAll(" ", ""), "hex");
  const hasAction = SERVICE_ACTION_OPCODES.includes(usage.readUInt8(0));
  const serviceAction = hasAction ? usage.readUInt8(1) & SERVICE_ACTION_BITS : undefined;
  return { name, requires, plan, usage, serviceAction };
}

function findCommand(opcode: number, action: number): Command | undefined {
  return COMMANDS.find(
    ({ usage, serviceAction = action }) => usage[0] === opcode && serviceAction === action,
  );
}

export function commandOf(cdb: Buffer): Command | undefined {
  return findCommand(cdb.readUInt8(0), cdb.readUInt8(1) & SERVICE_ACTION_BITS);
}

/** Call this when the command arrives, so that a standby never queues it (invariant B13). */
export function planCommand(nexus: Nexus, paddedCdb: Buffer, hasUnit: boolean): Plan {
  const command = commandOf(paddedCdb);
  if (command?.requires !== "none") {
    const refusal = hasUnit ? takeAttention(nexus) : "INVALID_LUN";
    if (refusal !== undefined) return refusal;
  }
  if (command === undefined)
    return SERVICE_ACTION_OPCODES.includes(paddedCdb.readUInt8(0))
      ? "INVALID_FIELD"
      : "INVALID_OPCODE";
  const { requires, usage } = command;
  if (requires === "medium" || requires === "write") {
    if (!nexus.path.isActive) return "STANDBY";
    if (!nexus.isConfirmed) return "BUSY";
  }
  if (requires === "write" && nexus.isReadOnly) return "WRITE_PROTECTED";
  if ((paddedCdb.readUInt8(usage.length - 1) & NACA_BIT) !== 0) return "INVALID_FIELD";
  return command.plan(nexus, paddedCdb.subarray(0, usage.length), hasUnit);
}

function testUnitReady({ path }: Nexus): Outcome {
  return path.isActive ? [] : "STANDBY";
}

function reportOpcodes(_: Nexus, cdb: Buffer): Outcome {
  const hasTimeouts = (cdb.readUInt8(2) & 0x80) !== 0;
  const timeouts = hasTimeouts ? NO_TIMEOUTS : [];
  const reporting = cdb.readUInt8(2) & 0x07;
  const allocationLength = cdb.readUInt32BE(6);
  if (reporting === REPORTING.all) {
    const descriptors = COMMANDS.flatMap(({ usage, serviceAction }) => {
      const flags = (hasTimeouts ? 2 : 0) | (serviceAction === undefined ? 0 : 1); // CTDP, SERVACTV
      return [usage.readUInt8(0), 0, 0, serviceAction ?? 0, 0, flags, 0, usage.length, ...timeouts];
    });
    const data = Buffer.of(0, 0, 0, 0, ...descriptors);
    data.writeUInt32BE(descriptors.length);
    return truncate(data, allocationLength);
  }
  const opcode = cdb.readUInt8(3);
  const hasAction = SERVICE_ACTION_OPCODES.includes(opcode);
  const usage = findCommand(opcode, cdb.readUInt16BE(4))?.usage;
  if (reporting > REPORTING.either || (reporting === REPORTING.opcode && hasAction))
    return "INVALID_FIELD";
  if (usage === undefined) return truncate(Buffer.of(0, 0x01, 0, 0), allocationLength); // Unsupported
  if (reporting === REPORTING.serviceAction && !hasAction) return "INVALID_FIELD";
  const flags = (hasTimeouts ? 0x80 : 0) | 0x03; // CTDP, supported
  return truncate(Buffer.of(0, flags, 0, usage.length, ...usage, ...timeouts), allocationLength);
}
