/**
 * The tree's snapshot format: one key-value record per znode, one per session, and a meta record.
 *
 * Each checkpoint writes the changed records together with the applied slot. At startup the monitor
 * loads them and replays the log after that slot. The digest in the meta record verifies that the
 * snapshot is complete.
 *
 *   "s" session id, 8 bytes big-endian   sessionRecord
 *   "t"                                  metaRecord
 *   "z" path in UTF-8                    znodeRecord
 *
 * In key order, sessions precede their ephemeral znodes and parents precede their children.
 */
import {
  compareBytes,
  decodeUtf8,
  EMPTY_BYTES,
  equalBytes,
  toHex,
  utf8,
} from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { KeyValue, Write } from "../../cluster/kv/store.ts";
import {
  bytes,
  decode,
  encode,
  f64,
  i32,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u8,
  u32,
  u53,
  u64,
} from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { OPEN_ACL } from "../../cluster/zookeeper/protocol/acl.ts";
import { parentOf } from "../../cluster/zookeeper/protocol/path.ts";
import { type AclEntry, OPEN_ACL_ID } from "./acl.ts";
import { addZnode, afterChange, indexOwner } from "./mutation.ts";
import type { Session, SessionId } from "./session-table.ts";
import { treeSettings } from "./settings.ts";
import { createState, RULES_VERSION, type Tree } from "./state.ts";
import { SYSTEM_PATHS } from "./system-nodes.ts";
import { computeDigest } from "./tree.ts";
import {
  ACL,
  AVERSION,
  CHILDREN_LOG2,
  CTIME,
  CVERSION,
  CZXID,
  MTIME,
  MZXID,
  NO_ZNODE,
  OP_INDEX,
  OWNER,
  PZXID,
  unpackBytes,
  VERSION,
  type ZnodeId,
} from "./znode.ts";

const RECORD_KINDS = { session: 0x73, meta: 0x74, znode: 0x7a } as const;

/** Decoding limit for a stored ACL. In practice the request size limit is tighter. */
const MAX_STORED_ACL_ENTRIES = 1 << 24;
const aclEntry = record({ perms: i32, scheme: str, id: str });

const znodeRecord = versioned(
  1,
  record({
    czxid: u53,
    mzxid: u53,
    pzxid: u53,
    ctime: u53,
    mtime: u53,
    /** An integer, negative for containers and TTL znodes. */
    owner: f64,
    version: i32,
    cversion: i32,
    aversion: i32,
    opIndex: u32,
    childrenLog2: u8,
    /** Omitted for the open ACL, which most znodes have. */
    acl: optional(list(aclEntry, { max: MAX_STORED_ACL_ENTRIES })),
    data: optional(bytes),
  }),
);

const connectionRef = record({ serverId: u53, connection: u32 });
const sessionRecord = versioned(
  1,
  record({
    password: bytes,
    creator: connectionRef,
    attachedTo: connectionRef,
    timeoutMs: u32,
    lastSequence: u53,
    ephemeralsLog2: u8,
  }),
);

const POSITION = { appliedSlot: u53, rulesVersion: u32, epoch: u53, nextIndex: u53, counter: u53 };
export const metaRecord = versioned(
  4,
  record({ ...POSITION, settings: treeSettings, digest: u64 }),
);
export type MetaRecord = TypeOf<typeof metaRecord>;

/**
 * Returns the records changed since the last call, plus the meta record. The caller must write them
 * atomically. For a new tree, this includes the system znodes.
 */
export function takeDirtyRecords(tree: Tree, appliedSlot: number): Write[] {
  const { znodes, sessions, removedPaths } = tree;
  const writes: Write[] = [];
  for (const path of removedPaths) {
    if (znodes.find(path) === undefined) writes.push({ type: "delete", key: znodeKey(path) });
  }
  removedPaths.clear();
  for (const id of znodes.takeDirty()) writes.push(znodeWrite(tree, id));
  for (const id of sessions.takeDirty()) {
    const session = sessions.find(id);
    const key = sessionKey(id);
    if (session === undefined) writes.push({ type: "delete", key });
    else writes.push({ type: "put", key, value: encode(sessionRecord, sessionFields(session)) });
  }
  const { rulesVersion, epoch, nextIndex, counter, settings } = tree;
  const position = { appliedSlot, rulesVersion, epoch, nextIndex, counter };
  const meta = { ...position, settings, digest: computeDigest(tree) };
  writes.push({ type: "put", key: META_KEY, value: encode(metaRecord, meta) });
  return writes;
}

export const META_KEY = Uint8Array.of(RECORD_KINDS.meta);

export function znodeKey(path: string): Uint8Array {
  const text = utf8(path);
  const key = new Uint8Array(1 + text.byteLength);
  key[0] = RECORD_KINDS.znode;
  key.set(text, 1);
  return key;
}

export function sessionKey(id: SessionId): Uint8Array {
  const key = new Uint8Array(9);
  key[0] = RECORD_KINDS.session;
  new DataView(key.buffer).setBigUint64(1, BigInt(id));
  return key;
}

/** Returns undefined if the key is malformed. */
export function parseSessionKey(key: Uint8Array): SessionId | undefined {
  if (key.byteLength !== 9) return undefined;
  return Number(new DataView(key.buffer, key.byteOffset, key.byteLength).getBigUint64(1));
}

function znodeWrite({ znodes, acls }: Tree, id: ZnodeId): Write {
  const aclId = znodes.int(id, ACL);
  const value = encode(znodeRecord, {
    czxid: znodes.double(id, CZXID),
    mzxid: znodes.double(id, MZXID),
    pzxid: znodes.double(id, PZXID),
    ctime: znodes.double(id, CTIME),
    mtime: znodes.double(id, MTIME),
    owner: znodes.double(id, OWNER),
    version: znodes.int(id, VERSION),
    cversion: znodes.int(id, CVERSION),
    aversion: znodes.int(id, AVERSION),
    opIndex: znodes.int(id, OP_INDEX),
    childrenLog2: znodes.int(id, CHILDREN_LOG2),
    acl: aclId === OPEN_ACL_ID ? undefined : aclFields(acls.get(aclId)),
    data: unpackBytes(znodes.data(id)),
  });
  return { type: "put", key: znodeKey(znodes.pathOf(id)), value };
}

function aclFields({ list: entries }: AclEntry): TypeOf<typeof aclEntry>[] {
  return entries.map(({ perms, id: { scheme, id } }) => ({ perms, scheme, id }));
}

function sessionFields(session: Session): TypeOf<typeof sessionRecord> {
  const { serverId, connection } = session;
  return { ...session, attachedTo: { serverId, connection } };
}

// Loading: builds a tree from snapshot records in key order, read from the store at startup or
// received in a snapshot transfer.

export interface LoadedTree {
  readonly tree: Tree;
  readonly appliedSlot: number;
}

export class TreeLoader {
  readonly #tree = createState();
  #meta: MetaRecord | undefined;
  #previousKey = EMPTY_BYTES;
  /** Cache of the last parent, since siblings tend to be adjacent. */
  #parentPath = "";
  #parent: ZnodeId | undefined;

  /** The snapshot's slot, or 0 until the meta record has been added. */
  get appliedSlot(): number {
    return this.#meta?.appliedSlot ?? 0;
  }

  /** Throws STORE_CORRUPT if the record is invalid or out of order. */
  add([key, value]: KeyValue): void {
    if (compareBytes(this.#previousKey, key) >= 0)
      throw corruptRecordError(key, "is a duplicate or out of order");
    this.#previousKey = key;
    try {
      if (key[0] === RECORD_KINDS.znode) this.#addZnode(key, value);
      else if (key[0] === RECORD_KINDS.session) this.#addSession(key, value);
      else if (equalBytes(key, META_KEY)) this.#meta = decode(metaRecord, value);
      else throw corruptRecordError(key, "has an unknown key");
    } catch (error) {
      if (error instanceof CodecError || error instanceof TypeError) {
        throw corruptRecordError(key, "cannot be decoded", error);
      }
      throw error;
    }
  }

  /**
   * Returns undefined if there were no records. Throws STORE_CORRUPT if the snapshot is incomplete.
   */
  finish(): LoadedTree | undefined {
    const tree = this.#tree;
    const meta = this.#meta;
    if (meta === undefined) {
      if (tree.znodes.count === 0 && tree.sessions.count === 0) return undefined;
      throw new ClusterError("STORE_CORRUPT", "the snapshot has no meta record");
    }
    if (meta.rulesVersion > RULES_VERSION) {
      throw new ClusterError(
        "STORE_CORRUPT",
        `the snapshot has rules version ${meta.rulesVersion}, but this version of Kelp supports up to ${RULES_VERSION}; upgrade Kelp`,
      );
    }
    tree.znodes.relinkAll();
    tree.znodes.takeDirty();
    tree.sessions.takeDirty();
    const { rulesVersion, epoch, nextIndex, counter, settings } = meta;
    Object.assign(tree, { rulesVersion, epoch, nextIndex, counter });
    tree.settings = { ...settings, config: Uint8Array.from(settings.config) };
    if (computeDigest(tree) !== meta.digest) {
      throw new ClusterError("STORE_CORRUPT", "the snapshot does not match its digest");
    }
    return { tree, appliedSlot: meta.appliedSlot };
  }

  #addZnode(key: Uint8Array, value: Uint8Array): void {
    const { znodes, acls } = this.#tree;
    const path = decodeUtf8(key.subarray(1));
    const fields = decode(znodeRecord, value);
    const parent = path === SYSTEM_PATHS.root ? NO_ZNODE : this.#findParent(parentOf(path));
    if (parent === undefined) throw corruptRecordError(key, "has no parent znode");
    const id = addZnode(this.#tree, {
      path,
      parent,
      data: fields.data,
      acl: acls.acquire(fields.acl === undefined ? OPEN_ACL : toAclList(fields.acl)),
      owner: fields.owner,
    });
    znodes.setDouble(id, CZXID, fields.czxid);
    znodes.setDouble(id, MZXID, fields.mzxid);
    znodes.setDouble(id, PZXID, fields.pzxid);
    znodes.setDouble(id, CTIME, fields.ctime);
    znodes.setDouble(id, MTIME, fields.mtime);
    znodes.setInt(id, VERSION, fields.version);
    znodes.setInt(id, CVERSION, fields.cversion);
    znodes.setInt(id, AVERSION, fields.aversion);
    znodes.setInt(id, OP_INDEX, fields.opIndex);
    znodes.setInt(id, CHILDREN_LOG2, fields.childrenLog2);
    if (fields.owner > 0 && this.#tree.sessions.find(fields.owner) === undefined) {
      throw corruptRecordError(key, "is owned by an unknown session");
    }

    indexOwner(this.#tree, id);
    afterChange(this.#tree, id);
  }

  #findParent(path: string): ZnodeId | undefined {
    if (path !== this.#parentPath) {
      this.#parentPath = path;
      this.#parent = this.#tree.znodes.find(path);
    }
    return this.#parent;
  }

  #addSession(key: Uint8Array, value: Uint8Array): void {
    const { password, creator, attachedTo, ...fields } = decode(sessionRecord, value);
    const id = parseSessionKey(key);
    if (id === undefined) throw corruptRecordError(key, "has an invalid session key");
    this.#tree.sessions.add({
      id,
      password: Uint8Array.from(password),
      creator,
      ...attachedTo,
      ...fields,
      ephemerals: new Set(),
    });
  }
}

function toAclList(fields: readonly TypeOf<typeof aclEntry>[]) {
  return fields.map(({ perms, scheme, id }) => ({ perms, id: { scheme, id } }));
}

function corruptRecordError(key: Uint8Array, problem: string, cause?: unknown): ClusterError {
  const message = `snapshot record ${toHex(key.subarray(0, 100))} ${problem}`;
  return new ClusterError("STORE_CORRUPT", message, { cause });
}
