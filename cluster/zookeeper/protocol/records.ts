/** Records of the ZooKeeper client protocol, named as in zookeeper.jute. */
import { type Codec, record, type TypeOf } from "../../wire/codec.ts";
import { aclList } from "./acl.ts";
import {
  bool,
  buffer,
  int,
  long,
  long64,
  nonNullUstring,
  nullableUstring,
  ustring,
  vector,
} from "./jute.ts";

/** The `flags` of a create request. */
export const CREATE_FLAGS = {
  PERSISTENT: 0,
  EPHEMERAL: 1,
  PERSISTENT_SEQUENTIAL: 2,
  EPHEMERAL_SEQUENTIAL: 3,
  CONTAINER: 4,
  PERSISTENT_WITH_TTL: 5,
  PERSISTENT_SEQUENTIAL_WITH_TTL: 6,
} as const;

/** Matches any version in a conditional operation. */
export const ANY_VERSION = -1;

export const stat = record({
  czxid: long,
  mzxid: long,
  ctime: long,
  mtime: long,
  version: int,
  cversion: int,
  aversion: int,
  /** The owning session's ID. 0 for other znodes, including containers and TTL nodes. */
  ephemeralOwner: long64,
  dataLength: int,
  numChildren: int,
  pzxid: long,
});
export type Stat = TypeOf<typeof stat>;

/**
 * The number that the znode's next sequential child gets, which is the count of children ever
 * created. `cversion` counts both creations and deletions, modulo 2^32.
 */
export function sequenceCounter({ cversion, numChildren }: Stat): number {
  return (cversion + numChildren) >>> 1;
}

/**
 * With `ustring`, a null path is rejected like an empty one. `nonNullUstring` is used where the
 * empty path is an alias of the root, or where ZooKeeper distinguishes null from empty.
 */
const pathAndWatch = record({ path: nonNullUstring, watch: bool });
const pathOnly = record({ path: nonNullUstring });
const statOnly = record({ stat });

/** Also used by create2 and createContainer. */
export const createRequest = record({
  path: nonNullUstring,
  data: buffer,
  acl: aclList,
  flags: int,
});
export const createTTLRequest = record({
  path: nonNullUstring,
  data: buffer,
  acl: aclList,
  flags: int,
  ttl: long,
});
export const createResponse = pathOnly;
/** Also used by createContainer and createTTL. */
export const create2Response = record({ path: ustring, stat });

export const deleteRequest = record({ path: nonNullUstring, version: int });
export const checkVersionRequest = record({ path: ustring, version: int });

export const existsRequest = pathAndWatch;
export const existsResponse = statOnly;

export const getDataRequest = pathAndWatch;
/** Also used by reconfig, which returns the configuration znode. */
export const getDataResponse = record({ data: buffer, stat });
export const setDataRequest = record({ path: ustring, data: buffer, version: int });
export const setDataResponse = statOnly;

export const getACLRequest = pathOnly;
export const getACLResponse = record({ acl: aclList, stat });
export const setACLRequest = record({ path: ustring, acl: aclList, version: int });
export const setACLResponse = statOnly;

export const getChildrenRequest = pathAndWatch;
export const getChildrenResponse = record({ children: vector(ustring) });
export const getChildren2Request = pathAndWatch;
export const getChildren2Response = record({ children: vector(ustring), stat });
/** Counts all descendants, not only children. */
export const getAllChildrenNumberRequest = pathOnly;
export const getAllChildrenNumberResponse = record({ totalNumber: int });

export const getEphemeralsRequest = record({ prefixPath: ustring });
export const getEphemeralsResponse = record({ ephemerals: vector(ustring) });

/** The server echoes the path, even if it is null. */
const anyPath = record({ path: nullableUstring });
export const syncRequest = anyPath;
export const syncResponse = anyPath;

/** Has either joining and leaving servers or the full member list. Unused fields are null. */
export const reconfigRequest = record({
  joiningServers: nullableUstring,
  leavingServers: nullableUstring,
  newMembers: nullableUstring,
  curConfigId: long,
});

/** Request opcodes, from ZooKeeper's ZooDefs.OpCode. */
export const OPCODES = {
  notification: 0,
  create: 1,
  delete: 2,
  exists: 3,
  getData: 4,
  setData: 5,
  getACL: 6,
  setACL: 7,
  getChildren: 8,
  sync: 9,
  ping: 11,
  getChildren2: 12,
  check: 13,
  multi: 14,
  create2: 15,
  reconfig: 16,
  checkWatches: 17,
  removeWatches: 18,
  createContainer: 19,
  /** Server-internal. A client that sends it gets BADARGUMENTS. */
  deleteContainer: 20,
  createTTL: 21,
  multiRead: 22,
  auth: 100,
  setWatches: 101,
  sasl: 102,
  getEphemerals: 103,
  getAllChildrenNumber: 104,
  setWatches2: 105,
  addWatch: 106,
  whoAmI: 107,
  createSession: -10,
  closeSession: -11,
  /** In a multi response: the operation failed or was skipped. */
  error: -1,
} as const;

export type OpName = keyof typeof OPCODES;

// Packet headers, used once a session is established.

/** Reserved xids. Ordinary requests count up from 1 and are answered in order. */
export const XIDS = {
  notification: -1,
  ping: -2,
  auth: -4,
  setWatches: -8,
} as const;

export const requestHeader = record({ xid: int, type: int });

/** `zxid` is the server's last applied transaction at the time of the reply. */
export const replyHeader = record({ xid: int, zxid: long, err: int });
export type ReplyHeader = TypeOf<typeof replyHeader>;

export const errorResponse = record({ err: int });

// Session establishment and authentication.

export const PROTOCOL_VERSION = 0;
export const PASSWORD_SIZE = 16;
/** In a request, asks for a new session. In a response, reports that the session has expired. */
export const NO_SESSION = 0n;

/** Clients older than ZooKeeper 3.4 omit the final `readOnly` field. */
const trailingBool: Codec<boolean | undefined> = {
  encode(out, value) {
    if (value !== undefined) bool.encode(out, value);
  },
  decode: (input) => (input.remaining === 0 ? undefined : bool.decode(input)),
};

export const connectRequest = record({
  protocolVersion: int,
  lastZxidSeen: long,
  timeOut: int,
  sessionId: long64,
  passwd: buffer,
  readOnly: trailingBool,
});
export type ConnectRequest = TypeOf<typeof connectRequest>;

export const connectResponse = record({
  protocolVersion: int,
  timeOut: int,
  sessionId: long64,
  passwd: buffer,
  readOnly: trailingBool,
});
export type ConnectResponse = TypeOf<typeof connectResponse>;

/** `type` is always 0. */
export const authPacket = record({ type: int, scheme: ustring, auth: buffer });

export const getSASLRequest = record({ token: buffer });
export const setSASLResponse = record({ token: buffer });

const clientInfo = record({ authScheme: ustring, user: ustring });
export type ClientInfo = TypeOf<typeof clientInfo>;
export const whoAmIResponse = record({ clientInfo: vector(clientInfo) });

// Watches and watch notifications.

export const EVENT_TYPES = {
  none: -1,
  nodeCreated: 1,
  nodeDeleted: 2,
  nodeDataChanged: 3,
  nodeChildrenChanged: 4,
  dataWatchRemoved: 5,
  childWatchRemoved: 6,
  persistentWatchRemoved: 7,
} as const;
export type EventType = keyof typeof EVENT_TYPES;

/** The `state` of an event. Servers send only SyncConnected and ConnectedReadOnly. */
export const KEEPER_STATES = {
  Disconnected: 0,
  SyncConnected: 3,
  AuthFailed: 4,
  ConnectedReadOnly: 5,
  SaslAuthenticated: 6,
  Expired: -112,
  Closed: 7,
} as const;

/** The `mode` of addWatch. */
export const ADD_WATCH_MODES = {
  persistent: 0,
  persistentRecursive: 1,
} as const;
export type AddWatchMode = keyof typeof ADD_WATCH_MODES;

/** The `type` of removeWatches and checkWatches. ZooKeeper 3.9 added the last two. */
export const WATCHER_TYPES = {
  children: 1,
  data: 2,
  any: 3,
  persistent: 4,
  persistentRecursive: 5,
} as const;
export type WatcherType = keyof typeof WATCHER_TYPES;

export const addWatchRequest = record({ path: ustring, mode: int });
export const checkWatchesRequest = record({ path: nonNullUstring, type: int });
export const removeWatchesRequest = record({ path: ustring, type: int });

const paths = vector(nonNullUstring, { nonNull: true });
/** ZooKeeper accepts a null path in this list; the watch never fires. */
const lenientPaths = vector(ustring, { nonNull: true });

/** Restores watches after a reconnect. Changes after `relativeZxid` fire immediately. */
export const setWatches = record({
  relativeZxid: long,
  dataWatches: paths,
  existWatches: paths,
  childWatches: paths,
});
export const setWatches2 = record({
  relativeZxid: long,
  dataWatches: paths,
  existWatches: paths,
  childWatches: paths,
  persistentWatches: lenientPaths,
  persistentRecursiveWatches: paths,
});
export type SetWatches2 = TypeOf<typeof setWatches2>;

export const watcherEvent = record({ type: int, state: int, path: ustring });
export type WatcherEvent = TypeOf<typeof watcherEvent>;

const EVENT_NAMES: ReadonlyMap<number, EventType> = new Map(
  (Object.keys(EVENT_TYPES) as EventType[]).map((name) => [EVENT_TYPES[name], name]),
);

export function eventTypeOf(type: number): EventType | undefined {
  return EVENT_NAMES.get(type);
}
