/** The opcode, request codec and response codec of each client operation. */
import { type Codec, record, type TypeOf } from "../../wire/codec.ts";
import { multiRequest, multiResponse } from "../protocol/multi-records.ts";
import {
  addWatchRequest,
  authPacket,
  checkVersionRequest,
  checkWatchesRequest,
  create2Response,
  createRequest,
  createResponse,
  createTTLRequest,
  deleteRequest,
  errorResponse,
  existsRequest,
  existsResponse,
  getACLRequest,
  getACLResponse,
  getAllChildrenNumberRequest,
  getAllChildrenNumberResponse,
  getChildren2Request,
  getChildren2Response,
  getChildrenRequest,
  getChildrenResponse,
  getDataRequest,
  getDataResponse,
  getEphemeralsRequest,
  getEphemeralsResponse,
  getSASLRequest,
  OPCODES,
  reconfigRequest,
  removeWatchesRequest,
  setACLRequest,
  setACLResponse,
  setDataRequest,
  setDataResponse,
  setSASLResponse,
  setWatches,
  setWatches2,
  syncRequest,
  syncResponse,
  whoAmIResponse,
} from "../protocol/records.ts";

const emptyBody = record({});

interface Operation<Request, Response> {
  readonly code: number;
  readonly request: Codec<Request>;
  readonly response: Codec<Response>;
}

function operation<Request, Response>(
  code: number,
  request: Codec<Request>,
  response: Codec<Response>,
): Operation<Request, Response> {
  return { code, request, response };
}

export const OPERATIONS = {
  create: operation(OPCODES.create, createRequest, createResponse),
  create2: operation(OPCODES.create2, createRequest, create2Response),
  createContainer: operation(OPCODES.createContainer, createRequest, create2Response),
  createTTL: operation(OPCODES.createTTL, createTTLRequest, create2Response),
  delete: operation(OPCODES.delete, deleteRequest, emptyBody),
  exists: operation(OPCODES.exists, existsRequest, existsResponse),
  getData: operation(OPCODES.getData, getDataRequest, getDataResponse),
  setData: operation(OPCODES.setData, setDataRequest, setDataResponse),
  getACL: operation(OPCODES.getACL, getACLRequest, getACLResponse),
  setACL: operation(OPCODES.setACL, setACLRequest, setACLResponse),
  getChildren: operation(OPCODES.getChildren, getChildrenRequest, getChildrenResponse),
  getChildren2: operation(OPCODES.getChildren2, getChildren2Request, getChildren2Response),
  getAllChildrenNumber: operation(
    OPCODES.getAllChildrenNumber,
    getAllChildrenNumberRequest,
    getAllChildrenNumberResponse,
  ),
  getEphemerals: operation(OPCODES.getEphemerals, getEphemeralsRequest, getEphemeralsResponse),
  sync: operation(OPCODES.sync, syncRequest, syncResponse),
  check: operation(OPCODES.check, checkVersionRequest, setDataResponse),
  multi: operation(OPCODES.multi, multiRequest, multiResponse),
  multiRead: operation(OPCODES.multiRead, multiRequest, multiResponse),
  reconfig: operation(OPCODES.reconfig, reconfigRequest, getDataResponse),
  addWatch: operation(OPCODES.addWatch, addWatchRequest, errorResponse),
  checkWatches: operation(OPCODES.checkWatches, checkWatchesRequest, emptyBody),
  removeWatches: operation(OPCODES.removeWatches, removeWatchesRequest, emptyBody),
  setWatches: operation(OPCODES.setWatches, setWatches, emptyBody),
  setWatches2: operation(OPCODES.setWatches2, setWatches2, emptyBody),
  whoAmI: operation(OPCODES.whoAmI, emptyBody, whoAmIResponse),
  auth: operation(OPCODES.auth, authPacket, emptyBody),
  sasl: operation(OPCODES.sasl, getSASLRequest, setSASLResponse),
  ping: operation(OPCODES.ping, emptyBody, emptyBody),
  closeSession: operation(OPCODES.closeSession, emptyBody, emptyBody),
} as const;

export type OperationName = keyof typeof OPERATIONS;
export type RequestOf<N extends OperationName> = TypeOf<(typeof OPERATIONS)[N]["request"]>;
export type ResponseOf<N extends OperationName> = TypeOf<(typeof OPERATIONS)[N]["response"]>;
