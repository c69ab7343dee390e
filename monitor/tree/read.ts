/** ZooKeeper's read operations on the znode tree. */
import { encode, type TypeOf } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { Reader } from "../../cluster/wire/reader.ts";
import { PERMS } from "../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS, type ErrorCode } from "../../cluster/zookeeper/protocol/errors.ts";
import {
  type MultiOp,
  type MultiResult,
  multiRequest,
  multiResponse,
} from "../../cluster/zookeeper/protocol/multi-records.ts";
import {
  existsRequest,
  getACLRequest,
  getACLResponse,
  getAllChildrenNumberRequest,
  getAllChildrenNumberResponse,
  getChildren2Request,
  getChildren2Response,
  getChildrenRequest,
  getChildrenResponse,
  getDataRequest,
  getEphemeralsRequest,
  getEphemeralsResponse,
  OPCODES,
  type Stat,
} from "../../cluster/zookeeper/protocol/records.ts";
import { findAccessible, mayAccess } from "./access.ts";
import { withoutHashes } from "./acl.ts";
import type { Identity } from "./batch.ts";
import { iterationOrder, javaHash } from "./java-order.ts";
import { listEphemerals } from "./mutation.ts";
import type { SessionId } from "./session-table.ts";
import type { Tree } from "./state.ts";
import {
  ACL,
  AVERSION,
  CHILD_COUNT,
  CHILDREN_LOG2,
  CTIME,
  CVERSION,
  CZXID,
  MTIME,
  MZXID,
  OWNER,
  PZXID,
  packedSize,
  ROOT,
  statOwner,
  unpackBytes,
  VERSION,
  type ZnodeId,
} from "./znode.ts";

/**
 * Maximum multiRead response size; a larger one fails with MARSHALLINGERROR. Without it, one
 * request could name a large znode thousands of times. ZooKeeper clients reject responses this
 * large by default anyway.
 */
export const MAX_MULTI_READ_BYTES = 16 << 20;
/** Size of one multiRead result excluding its data or names: header, lengths and Stat. */
const RESULT_OVERHEAD = 96;

export interface ReadRequest {
  readonly op: number;
  /** The request body as the client encoded it. */
  readonly body: Uint8Array;
  readonly identities: readonly Identity[];
  /** The caller's session, for getEphemerals. */
  readonly session: SessionId;
}

/**
 * The watch that a read registers: `data` and `child` on an existing znode, `exist` on a missing
 * one. The same triggers fire data and exist watches.
 */
export interface WatchRegistration {
  readonly kind: "data" | "exist" | "child";
  readonly path: string;
}

export interface ReadOutcome {
  readonly error: ErrorCode;
  /** The encoded reply body. Absent on error. */
  readonly response?: Uint8Array | undefined;
  readonly watch?: WatchRegistration | undefined;
  /**
   * Number of znodes visited, for reads whose cost is not bounded by the request or response size.
   */
  readonly visitedCount?: number;
}

export function read(tree: Tree, request: ReadRequest): ReadOutcome {
  try {
    return dispatch(tree, request, new Reader(request.body));
  } catch (error) {
    if (error instanceof CodecError) return { error: ERRORS.MARSHALLINGERROR };
    throw error;
  }
}

function dispatch(tree: Tree, request: ReadRequest, input: Reader): ReadOutcome {
  switch (request.op) {
    case OPCODES.exists:
      return exists(tree, request, existsRequest.decode(input));
    case OPCODES.getData:
      return getData(tree, request, getDataRequest.decode(input));
    case OPCODES.getACL:
      return getAcl(tree, request, getACLRequest.decode(input));
    case OPCODES.getChildren:
      return getChildren(tree, request, getChildrenRequest.decode(input));
    case OPCODES.getChildren2:
      return getChildren(tree, request, getChildren2Request.decode(input));
    case OPCODES.getEphemerals:
      return getEphemerals(tree, request, getEphemeralsRequest.decode(input));
    case OPCODES.getAllChildrenNumber:
      return getAllChildrenNumber(tree, request, getAllChildrenNumberRequest.decode(input));
    case OPCODES.multiRead:
      return multiRead(tree, request, multiRequest.decode(input));
    default:
      return { error: ERRORS.UNIMPLEMENTED };
  }
}

type PathAndWatch = TypeOf<typeof existsRequest>;

function exists(tree: Tree, request: ReadRequest, { path, watch }: PathAndWatch): ReadOutcome {
  if (path.includes("\0")) return { error: ERRORS.BADARGUMENTS };
  const found = findAccessible(tree, path, request.identities, PERMS.READ);
  if (found.error === ERRORS.NONODE) {
    return { error: ERRORS.NONODE, watch: watch ? { kind: "exist", path } : undefined };
  }
  if (found.error !== ERRORS.OK) return found;
  const response = tree.replies.stat(tree, found.id);
  return { error: ERRORS.OK, response, watch: watch ? { kind: "data", path } : undefined };
}

function getData(tree: Tree, request: ReadRequest, { path, watch }: PathAndWatch): ReadOutcome {
  const found = findAccessible(tree, path, request.identities, PERMS.READ);
  if (found.error !== ERRORS.OK) return found;
  const response = tree.replies.dataAndStat(tree, found.id);
  return { error: ERRORS.OK, response, watch: watch ? { kind: "data", path } : undefined };
}

function getChildren(tree: Tree, request: ReadRequest, { path, watch }: PathAndWatch): ReadOutcome {
  const found = findAccessible(tree, path, request.identities, PERMS.READ);
  if (found.error !== ERRORS.OK) return found;
  const children = childNames(tree, found.id);
  const response =
    request.op === OPCODES.getChildren2
      ? encode(getChildren2Response, { children, stat: statOf(tree, found.id) })
      : encode(getChildrenResponse, { children });
  return { error: ERRORS.OK, response, watch: watch ? { kind: "child", path } : undefined };
}

/** READ or ADMIN permission shows the ACL, but only ADMIN shows password hashes. */
function getAcl(tree: Tree, request: ReadRequest, { path }: { path: string }): ReadOutcome {
  const { identities } = request;
  const found = findAccessible(tree, path, identities, PERMS.READ | PERMS.ADMIN);
  if (found.error !== ERRORS.OK) return found;
  const { id } = found;
  const { list } = tree.acls.get(tree.znodes.int(id, ACL));
  const acl = mayAccess(tree, id, { identities, perm: PERMS.ADMIN }) ? list : withoutHashes(list);
  return { error: ERRORS.OK, response: encode(getACLResponse, { acl, stat: statOf(tree, id) }) };
}

/** An empty or "/" prefix matches everything. ZooKeeper trims the prefix only for that test. */
function getEphemerals(
  tree: Tree,
  { session: id }: ReadRequest,
  { prefixPath }: { prefixPath: string },
): ReadOutcome {
  const session = tree.sessions.find(id);
  const ids = session === undefined ? [] : listEphemerals(tree, session);
  const paths = ids.map((ephemeral) => tree.znodes.pathOf(ephemeral));
  const matchesAll = ["", "/"].includes(javaTrim(prefixPath));
  const ephemerals = matchesAll ? paths : paths.filter((path) => path.startsWith(prefixPath));
  const response = encode(getEphemeralsResponse, { ephemerals });
  return { error: ERRORS.OK, response, visitedCount: paths.length };
}

/** Java's String.trim. A regular expression would take quadratic time. */
function javaTrim(text: string): string {
  const SPACE = 0x20;
  let start = 0;
  let end = text.length;
  while (start < end && text.charCodeAt(start) <= SPACE) start += 1;
  while (start < end && text.charCodeAt(end - 1) <= SPACE) end -= 1;
  return text.slice(start, end);
}

function getAllChildrenNumber(
  tree: Tree,
  request: ReadRequest,
  { path }: { path: string },
): ReadOutcome {
  const found = findAccessible(tree, path, request.identities, PERMS.READ);
  if (found.error !== ERRORS.OK) return found;
  // ZooKeeper counts the root as its own descendant when it is addressed by the empty path.
  const totalNumber = descendantCount(tree, found.id) + (path === "" ? 1 : 0);
  const response = encode(getAllChildrenNumberResponse, { totalNumber });
  return { error: ERRORS.OK, response, visitedCount: found.id === ROOT ? 0 : totalNumber };
}

function multiRead(tree: Tree, request: ReadRequest, ops: readonly MultiOp[]): ReadOutcome {
  const results: MultiResult[] = [];
  let bytes = 0;
  let visitedCount = ops.length;
  for (const op of ops) {
    if (op.type !== "getData" && op.type !== "getChildren") {
      return { error: ERRORS.MARSHALLINGERROR };
    }
    const result = executeReadOp(tree, request, op);
    bytes += resultSize(result);
    if (result.type === "getChildren") visitedCount += result.children.length;
    if (bytes > MAX_MULTI_READ_BYTES) return { error: ERRORS.MARSHALLINGERROR, visitedCount };
    results.push(result);
  }
  return { error: ERRORS.OK, response: encode(multiResponse, results), visitedCount };
}

type ReadOp = Extract<MultiOp, { readonly type: "getData" | "getChildren" }>;

/** As in ZooKeeper, the watch flag is ignored. */
function executeReadOp(tree: Tree, request: ReadRequest, { type, path }: ReadOp): MultiResult {
  const found = findAccessible(tree, path, request.identities, PERMS.READ);
  if (found.error !== ERRORS.OK) return { type: "error", err: found.error };
  if (type === "getChildren") return { type, children: childNames(tree, found.id) };
  const data = unpackBytes(tree.znodes.data(found.id));
  return { type, data, stat: statOf(tree, found.id) };
}

function resultSize(result: MultiResult): number {
  if (result.type === "getData") return RESULT_OVERHEAD + (result.data?.byteLength ?? 0);
  if (result.type !== "getChildren") return RESULT_OVERHEAD;
  return result.children.reduce((sum, name) => sum + 4 + name.length, RESULT_OVERHEAD);
}

export function statOf({ znodes, settings }: Tree, id: ZnodeId): Stat {
  const numChildren = znodes.int(id, CHILD_COUNT);
  return {
    czxid: znodes.double(id, CZXID),
    mzxid: znodes.double(id, MZXID),
    ctime: znodes.double(id, CTIME),
    mtime: znodes.double(id, MTIME),
    version: znodes.int(id, VERSION),
    // Clients see creations plus deletions, and deletions = creations - numChildren.
    cversion: (znodes.int(id, CVERSION) * 2 - numChildren) | 0,
    aversion: znodes.int(id, AVERSION),
    ephemeralOwner: statOwner(znodes.double(id, OWNER), settings),
    dataLength: packedSize(znodes.data(id)),
    numChildren,
    pzxid: znodes.double(id, PZXID),
  };
}

/** Names of the children, in ZooKeeper's order. */
export function childNames({ znodes }: Tree, parent: ZnodeId): string[] {
  const count = znodes.int(parent, CHILD_COUNT);
  if (count === 0) return [];
  const nameStart = parent === ROOT ? 1 : znodes.pathOf(parent).length + 1;
  const paths: string[] = [];
  const hashes = new Int32Array(count);
  for (const id of znodes.children(parent)) {
    const path = znodes.pathOf(id);
    hashes[paths.length] = javaHash(path, nameStart);
    paths.push(path);
  }
  const order = iterationOrder(hashes, znodes.int(parent, CHILDREN_LOG2));
  return Array.from(order, (at) => (paths[at] as string).slice(nameStart));
}

/** Excludes the znode itself. */
export function descendantCount({ znodes }: Tree, root: ZnodeId): number {
  if (root === ROOT) return znodes.count - 1;
  let count = 0;
  const stack = [root];
  for (let id = stack.pop(); id !== undefined; id = stack.pop()) {
    for (const child of znodes.children(id)) {
      count += 1;
      if (znodes.int(child, CHILD_COUNT) > 0) stack.push(child);
    }
  }
  return count;
}
