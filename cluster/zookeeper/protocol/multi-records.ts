/**
 * Records of multi requests and responses. Each operation, and the terminator, has a header:
 *
 *   ┌──────────┬──────┬─────────┬──────┐  ┌─────────┬────────┬────────┐
 *   │ type int │ done │ err int │ body │  │ type -1 │ done 1 │ err -1 │
 *   └──────────┴──────┴─────────┴──────┘  └─────────┴────────┴────────┘
 *     one per operation, done is 0          terminator
 *
 * `err` is -1 in requests and the operation's error code in responses. An operation that failed or
 * was skipped has type -1 and repeats its error code as the body.
 */
import {
  type Codec,
  record,
  type VariantOf,
  type Variants,
  VariantTable,
} from "../../wire/codec.ts";
import { prependPath } from "../../wire/codec-error.ts";
import { bool, buffer, int, nonNullUstring } from "./jute.ts";
import {
  create2Response,
  createRequest,
  createResponse,
  createTTLRequest,
  deleteRequest,
  errorResponse,
  getChildrenRequest,
  getChildrenResponse,
  getDataRequest,
  getDataResponse,
  OPCODES,
  setDataResponse,
} from "./records.ts";

const multiHeader = record({ type: int, done: bool, err: int });
const END = { type: -1, done: true, err: -1 };
/** The value of `err` in requests. */
const REQUEST_ERR = -1;

const emptyBody = record({});

/** Inside a multi, ZooKeeper distinguishes null from empty paths for these operations too. */
const setDataOp = record({ path: nonNullUstring, data: buffer, version: int });
const checkOp = record({ path: nonNullUstring, version: int });

const requests = {
  create: { id: OPCODES.create, body: createRequest },
  create2: { id: OPCODES.create2, body: createRequest },
  createContainer: { id: OPCODES.createContainer, body: createRequest },
  createTTL: { id: OPCODES.createTTL, body: createTTLRequest },
  delete: { id: OPCODES.delete, body: deleteRequest },
  setData: { id: OPCODES.setData, body: setDataOp },
  check: { id: OPCODES.check, body: checkOp },
  getData: { id: OPCODES.getData, body: getDataRequest },
  getChildren: { id: OPCODES.getChildren, body: getChildrenRequest },
} as const;
export type MultiOp = VariantOf<typeof requests>;

/**
 * createContainer and createTTL get a create2 result. Apache ZooKeeper 3.8 and the monitors of Kelp
 * 0.3 return a create result for create2.
 */
const results = {
  create: { id: OPCODES.create, body: createResponse },
  create2: { id: OPCODES.create2, body: create2Response },
  delete: { id: OPCODES.delete, body: emptyBody },
  setData: { id: OPCODES.setData, body: setDataResponse },
  check: { id: OPCODES.check, body: emptyBody },
  getData: { id: OPCODES.getData, body: getDataResponse },
  getChildren: { id: OPCODES.getChildren, body: getChildrenResponse },
  error: { id: OPCODES.error, body: errorResponse },
} as const;
export type MultiResult = VariantOf<typeof results>;

/** Used by multi and by multiRead, which allows only getData and getChildren. */
export const multiRequest: Codec<readonly MultiOp[]> = multiCodec(requests, () => REQUEST_ERR);
export const multiResponse: Codec<readonly MultiResult[]> = multiCodec(results, (result) =>
  result.type === "error" ? result.err : 0,
);

function multiCodec<V extends Variants>(
  variants: V,
  errorOf: (part: VariantOf<V>) => number,
): Codec<readonly VariantOf<V>[]> {
  const table = new VariantTable(variants, -1, 0xff);
  return {
    encode(out, values) {
      for (const value of values) {
        const { id: type, body } = table.lookup(value);
        multiHeader.encode(out, { type, done: false, err: errorOf(value) });
        body.encode(out, value);
      }
      multiHeader.encode(out, END);
    },
    // Each operation has a nine-byte header, so the packet size bounds their number.
    decode(input) {
      const values: VariantOf<V>[] = [];
      try {
        for (;;) {
          const { type, done } = multiHeader.decode(input);
          if (done) return values;
          values.push(table.decode(type, input) as VariantOf<V>);
        }
      } catch (error) {
        throw prependPath(error, values.length);
      }
    },
    minSize: 9,
  };
}
