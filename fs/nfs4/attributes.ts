/**
 * The encoding of attributes (RFC 8881, section 5): a bitmap, followed by the values in bit order.
 *
 * Clients use only a few bitmaps, so the codec of each is built once and cached.
 */
import { memoize } from "../../cluster/base/cache.ts";
import { type Codec, encode, record, type TypeOf, tryDecode } from "../../cluster/wire/codec.ts";
import { device, NS_PER_SECOND, TYPE } from "../nfs/protocol.ts";
import { array, bool, enumeration, hyper, hyper64, opaque, string, uint } from "../rpc/xdr.ts";
import { StatusError, status } from "./status.ts";

export const bitmap = array(uint, 8);
export type Bitmap = TypeOf<typeof bitmap>;
export const handle = opaque(128);
/** fattr4 */
export const attributes = record({ mask: bitmap, values: opaque() });
export type EncodedAttributes = TypeOf<typeof attributes>;

/** nfstime4, as nanoseconds since 1970. */
const time: Codec<bigint> = {
  encode(out, value) {
    let fraction = value % NS_PER_SECOND;
    if (fraction < 0n) fraction += NS_PER_SECOND;
    out.i64be((value - fraction) / NS_PER_SECOND);
    out.i32be(Number(fraction));
  },
  decode(input) {
    const seconds = input.i64be();
    const fraction = BigInt(uint.decode(input));
    if (fraction >= NS_PER_SECOND) throw new StatusError("INVAL");
    return seconds * NS_PER_SECOND + fraction;
  },
};

/** settime4 */
const timeChange: Codec<bigint | "now"> = {
  encode(out, value) {
    bool.encode(out, value !== "now");
    if (value !== "now") time.encode(out, value);
  },
  decode: (input) => (bool.decode(input) ? time.decode(input) : "now"),
};

const ownerName = string(1_024);
/** A user or group, as a decimal string (RFC 8881, section 5.9). */
const owner: Codec<number> = {
  encode: (out, id) => ownerName.encode(out, String(id)),
  decode(input) {
    const name = ownerName.decode(input);
    const id = Number(name) >>> 0;
    if (String(id) !== name) throw new StatusError(name === "" ? "INVAL" : "BADOWNER");
    return id;
  },
};

/** The bit and codec of each supported attribute, in bit order. */
const ATTRIBUTES = {
  supportedMask: [0, bitmap],
  type: [1, enumeration(TYPE)],
  handleExpiry: [2, uint],
  change: [3, hyper64],
  size: [4, hyper],
  supportsLinks: [5, bool],
  supportsSymlinks: [6, bool],
  hasNamedAttributes: [7, bool],
  fsid: [8, record({ major: hyper, minor: hyper })],
  hasUniqueHandles: [9, bool],
  leaseSeconds: [10, uint],
  readError: [11, status],
  aclSupport: [13, uint],
  canSetTime: [15, bool],
  ignoresCase: [16, bool],
  preservesCase: [17, bool],
  restrictsChown: [18, bool],
  handle: [19, handle],
  ino: [20, hyper],
  availableFiles: [21, hyper],
  freeFiles: [22, hyper],
  totalFiles: [23, hyper],
  isHomogeneous: [26, bool],
  maxFileSize: [27, hyper],
  maxLinks: [28, uint],
  maxNameSize: [29, uint],
  maxReadSize: [30, hyper],
  maxWriteSize: [31, hyper],
  mode: [33, uint],
  rejectsLongNames: [34, bool],
  nlink: [35, uint],
  uid: [36, owner],
  gid: [37, owner],
  device: [41, device],
  availableBytes: [42, hyper],
  freeBytes: [43, hyper],
  totalBytes: [44, hyper],
  usedBytes: [45, hyper],
  atimeNs: [47, time],
  newAtimeNs: [48, timeChange],
  timeResolutionNs: [51, time],
  ctimeNs: [52, time],
  mtimeNs: [53, time],
  newMtimeNs: [54, timeChange],
  mountedOnIno: [55, hyper],
  exclusiveCreateMask: [75, bitmap],
  supportsXattrs: [82, bool],
} as const;
export type AttributeName = keyof typeof ATTRIBUTES;
export type Attributes = { readonly [N in AttributeName]: TypeOf<(typeof ATTRIBUTES)[N][1]> };

const NAMES = Object.keys(ATTRIBUTES) as AttributeName[];
export const SUPPORTED_MASK = maskOf(...NAMES);
export const VERSION_41_MASK = maskOf(...NAMES.filter((name) => name !== "supportsXattrs"));

export function maskOf(...names: readonly AttributeName[]): Bitmap {
  const mask: number[] = [];
  for (const name of names) {
    const [bit] = ATTRIBUTES[name];
    while (mask.length <= bit >> 5) mask.push(0);
    mask[bit >> 5] = ((mask[bit >> 5] as number) | (1 << (bit & 31))) >>> 0;
  }
  return mask;
}

export const intersect = (mask: Bitmap, other: Bitmap): Bitmap =>
  mask.map((word, index) => (word & (other[index] ?? 0)) >>> 0);

export const overlaps = (mask: Bitmap, other: Bitmap): boolean =>
  mask.some((word, index) => (word & (other[index] ?? 0)) !== 0);

export const isSubset = (mask: Bitmap, other: Bitmap): boolean =>
  mask.every((word, index) => (word & ~(other[index] ?? 0)) === 0);

const compileMask = memoize((key) => {
  const requested = key.split(",").map(Number);
  const names = NAMES.filter((name) => overlaps(maskOf(name), requested));
  const codec = record(Object.fromEntries(names.map((name) => [name, ATTRIBUTES[name][1]])));
  return { mask: maskOf(...names), codec: codec as Codec<Partial<Attributes>> };
});

/** Leaves out the requested attributes that are not supported. `values` must have all the others. */
export function encodeAttributes(
  values: Partial<Attributes>,
  requested = maskOf(...(Object.keys(values) as AttributeName[])),
): EncodedAttributes {
  const { mask, codec } = compileMask(requested.join());
  return { mask, values: encode(codec, values) };
}

export function decodeAttributes({ mask, values }: EncodedAttributes): Partial<Attributes> {
  if (!isSubset(mask, SUPPORTED_MASK)) throw new StatusError("ATTRNOTSUPP");
  const decoded = tryDecode(compileMask(mask.join()).codec, values);
  if (decoded === undefined) throw new StatusError("BADXDR");
  return decoded;
}
