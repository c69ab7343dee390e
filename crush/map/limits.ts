/**
 * Limits on a CRUSH map. IDs index arrays, so a single huge ID could otherwise allocate gigabytes.
 * The limits are far above any real cluster.
 */
export const MAX_DEVICES = 2 ** 20;
export const MAX_BUCKETS = 2 ** 18;
export const MAX_CLASSES = 256;
/** Rule ids are stored in one byte. */
export const MAX_RULES = 256;
export const MAX_STEPS = 1024;
/** There are only eight tunables, but each may be repeated; the last value wins. */
export const MAX_TUNABLE_LINES = 1024;
/** One set of choose_args for each pool. */
export const MAX_CHOOSE_ARGS = 2 ** 16;
/** A weight set has one list of weights per replica position. */
export const MAX_POSITIONS = 4096;
/**
 * Maximum depth of the hierarchy, which bounds recursion. Real ones have at most a dozen levels.
 */
export const MAX_DEPTH = 100;

/** Types are stored in 16 bits; 0 is the type of devices. */
export const MAX_TYPE = 0xffff;
const MAX_BYTE = 0xff;
export const MAX_U32 = 0xffffffff;
export const INT32_RANGE = { min: -0x80000000, max: 0x7fffffff } as const;
export const COUNT_RANGE = { min: 0, max: 0x7fffffff } as const;
export const BYTE_RANGE = { min: 0, max: MAX_BYTE } as const;
export const DEVICE_ID_RANGE = { min: 0, max: MAX_DEVICES - 1 } as const;
export const BUCKET_ID_RANGE = { min: -MAX_BUCKETS, max: -1 } as const;
export const RULE_ID_RANGE = { min: 0, max: MAX_RULES - 1 } as const;
