/** SCSI status codes and sense data (SPC-4, section 4.5). */

export const STATUS = { good: 0x00, checkCondition: 0x02, busy: 0x08, taskSetFull: 0x28 } as const;

/** The sense key, additional sense code and qualifier, one byte each. */
const SENSE = {
  NO_SENSE: 0x00_00_00,
  STANDBY: 0x02_04_0b,
  WRITE_ERROR: 0x03_0c_00,
  READ_ERROR: 0x03_11_00,
  INVALID_TRANSFER_LENGTH: 0x05_0e_03,
  PARAMETER_LIST_LENGTH: 0x05_1a_00,
  INVALID_OPCODE: 0x05_20_00,
  LBA_OUT_OF_RANGE: 0x05_21_00,
  INVALID_FIELD: 0x05_24_00,
  INVALID_LUN: 0x05_25_00,
  INVALID_PARAMETER: 0x05_26_00,
  SAVING_UNSUPPORTED: 0x05_39_00,
  POWER_ON: 0x06_29_00,
  RESET: 0x06_29_03,
  ACCESS_STATE_CHANGED: 0x06_2a_06,
  CAPACITY_CHANGED: 0x06_2a_09,
  WRITE_PROTECTED: 0x07_27_00,
  SPACE_ALLOCATION_FAILED: 0x07_27_07,
} as const;

export type Sense = keyof typeof SENSE;
/** BUSY and TASK_SET_FULL have no sense data. Initiators retry them. */
export type Failure = Sense | "BUSY" | "TASK_SET_FULL";

/** Returns sense data in the fixed format. */
export function encodeSense(sense: Sense): Buffer {
  const data = Buffer.alloc(18);
  data[0] = 0x70;
  data[2] = SENSE[sense] >> 16;
  data[7] = data.length - 8;
  data.writeUInt16BE(SENSE[sense] & 0xffff, 12);
  return data;
}
