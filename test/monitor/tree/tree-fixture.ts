/** Fixture: a tree with client sessions, applying one request per batch. */
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { compareBytes, fromHex, toHex } from "../../../cluster/base/bytes.ts";
import type { KeyValue, Write } from "../../../cluster/kv/store.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import {
  OPERATIONS,
  type OperationName,
  type RequestOf,
  type ResponseOf,
} from "../../../cluster/zookeeper/client/operations.ts";
import { type Acl, OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { type ErrorName, errorName } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { Stat } from "../../../cluster/zookeeper/protocol/records.ts";
import {
  type BatchOutcome,
  batch as batchCodec,
  type Entry,
  type EntryOf,
  type Identity,
  type Outcome,
} from "../../../monitor/tree/batch.ts";
import { listEphemerals } from "../../../monitor/tree/mutation.ts";
import { childNames, type ReadOutcome, read, statOf } from "../../../monitor/tree/read.ts";
import { DEFAULT_SETTINGS, type TreeSettings } from "../../../monitor/tree/settings.ts";
import { type LoadedTree, TreeLoader } from "../../../monitor/tree/snapshot.ts";
import { lastZxid, type Tree } from "../../../monitor/tree/state.ts";
import { applyBatch, createTree } from "../../../monitor/tree/tree.ts";
import {
  ACL,
  OP_INDEX,
  OWNER,
  ROOT,
  unpackBytes,
  type ZnodeId,
} from "../../../monitor/tree/znode.ts";

export interface Client {
  readonly session: number;
  readonly serverId: number;
  connection: number;
  sequence: number;
  identities: Identity[];
}

export interface WriteResult<Response> {
  readonly error: ErrorName;
  readonly response: Response | undefined;
  readonly outcome: Outcome;
}

interface TreeFixtureOptions {
  readonly settings?: Partial<TreeSettings>;
}

export class TreeFixture {
  readonly tree: Tree;
  wallMs = 1_000_000;
  epoch = 1;
  index = 0;
  /** Every batch applied so far, encoded. */
  readonly log: { readonly bytes: Uint8Array; readonly outcome: BatchOutcome }[] = [];
  #connections = 0;

  constructor(options: TreeFixtureOptions = {}) {
    this.tree = createTree();
    if (options.settings !== undefined) this.settings(options.settings);
  }

  settings(changes: Partial<TreeSettings>): Outcome {
    return this.entry({ type: "settings", settings: { ...DEFAULT_SETTINGS, ...changes } });
  }

  /** Applies the entries as one batch, after a round trip through the codec. */
  batch(...entries: Entry[]): BatchOutcome {
    this.wallMs += 10;
    const { epoch, index, wallMs } = this;
    this.index += 1;
    const bytes = encode(batchCodec, { epoch, index, wallMs, entries });
    const outcome = applyBatch(this.tree, decode(batchCodec, bytes));
    this.log.push({ bytes, outcome });
    return outcome;
  }

  entry(entry: Entry): Outcome {
    const outcome = this.batch(entry);
    assert(!outcome.isRejected, "the fixture's batch must be applied");
    return assertDefined(outcome.outcomes[0], "the outcome of the only entry");
  }

  connect(timeoutMs = 10_000): Client {
    this.#connections += 1;
    const connection = this.#connections;
    const password = new Uint8Array(16).fill(connection);
    const outcome = this.entry({
      type: "createSession",
      serverId: 7,
      connection,
      timeoutMs,
      password,
    });
    const session = assertDefined(outcome.session, "the new session");
    const identities = [{ scheme: "ip", id: "127.0.0.1" }];
    return { session, serverId: 7, connection, sequence: 0, identities };
  }

  /** Reattaches the session to a new connection. */
  move(client: Client): Outcome {
    this.#connections += 1;
    const session = this.tree.sessions.find(client.session);
    const password = session?.password ?? new Uint8Array(16);
    const from = { serverId: client.serverId, connection: client.connection };
    client.connection = this.#connections;
    client.sequence = 0;
    const { serverId, connection } = client;
    const connectionRef = { session: client.session, serverId, connection };
    return this.entry({
      type: "attachSession",
      ...connectionRef,
      timeoutMs: 20_000,
      password,
      from,
    });
  }

  requestOf<N extends OperationName>(
    client: Client,
    name: N,
    fields: RequestOf<N>,
  ): EntryOf<"request"> {
    const { code, request } = OPERATIONS[name];
    const body = encode(request as Parameters<typeof encode<RequestOf<N>>>[0], fields);
    return this.rawRequest(client, code, body);
  }

  rawRequest(client: Client, op: number, body: Uint8Array): EntryOf<"request"> {
    client.sequence += 1;
    const { session, serverId, connection, sequence, identities } = client;
    return { type: "request", session, serverId, connection, sequence, identities, op, body };
  }

  write<N extends OperationName>(
    client: Client,
    name: N,
    fields: RequestOf<N>,
  ): WriteResult<ResponseOf<N>> {
    const outcome = this.entry(this.requestOf(client, name, fields));
    const response = decodeResponse(name, outcome.response);
    return { error: errorNameOf(outcome.error), response, outcome };
  }

  read<N extends OperationName>(
    client: Client,
    name: N,
    fields: RequestOf<N>,
  ): ReadOutcome & { errorName: ErrorName; fields: ResponseOf<N> | undefined } {
    const { code, request } = OPERATIONS[name];
    const body = encode(request as Parameters<typeof encode<RequestOf<N>>>[0], fields);
    const { identities, session } = client;
    const outcome = read(this.tree, { op: code, body, identities, session });
    const response = decodeResponse(name, outcome.response);
    return { ...outcome, errorName: errorNameOf(outcome.error), fields: response };
  }

  create(client: Client, path: string, options: CreateOptions = {}) {
    return this.write(client, "create", { ...createFields(options), path });
  }

  set(client: Client, path: string, text: string, version = -1) {
    return this.write(client, "setData", { path, data: Buffer.from(text), version });
  }

  delete(client: Client, path: string, version = -1) {
    return this.write(client, "delete", { path, version });
  }

  stat(client: Client, path: string): Stat {
    const { fields } = this.read(client, "exists", { path, watch: false });
    return assertDefined(fields, `the stat of ${path}`).stat;
  }

  children(client: Client, path: string): readonly string[] {
    const { fields } = this.read(client, "getChildren", { path, watch: false });
    return assertDefined(fields, `the children of ${path}`).children;
  }

  get zxid(): number {
    return lastZxid(this.tree);
  }
}

/** A tree with one client session. */
export function withSession(options: TreeFixtureOptions = {}) {
  const fixture = new TreeFixture(options);
  return { fixture, client: fixture.connect() };
}

export interface CreateOptions {
  readonly data?: Uint8Array | undefined;
  readonly acl?: readonly Acl[];
  readonly flags?: number;
}

export function createFields({ data, acl = OPEN_ACL, flags = 0 }: CreateOptions) {
  return { data, acl, flags };
}

function decodeResponse<N extends OperationName>(name: N, response: Uint8Array | undefined) {
  const codec = OPERATIONS[name].response as Parameters<typeof decode>[0];
  return response === undefined ? undefined : (decode(codec, response) as ResponseOf<N>);
}

export function errorNameOf(code: number): ErrorName {
  return assertDefined(errorName(code), `the name of the error ${code}`);
}

/** The full contents of a tree as plain values, for comparison. */
export function contentOf(tree: Tree) {
  const { znodes, acls, sessions } = tree;
  const nodes: Record<string, unknown> = {};
  const visit = (id: ZnodeId): void => {
    const data = unpackBytes(znodes.data(id));
    nodes[znodes.pathOf(id)] = {
      ...statOf(tree, id),
      data: data === undefined ? null : Buffer.from(data).toString("hex"),
      acl: acls.get(znodes.int(id, ACL)).list,
      owner: znodes.double(id, OWNER),
      opIndex: znodes.int(id, OP_INDEX),
      children: childNames(tree, id),
      childrenByAge: [...znodes.children(id)].map((child) => znodes.pathOf(child)),
    };
    for (const child of znodes.children(id)) visit(child);
  };
  visit(ROOT);
  const sessionList = [...sessions.all()].map((session) => ({
    ...session,
    ephemerals: listEphemerals(tree, session).map((id) => znodes.pathOf(id)),
  }));
  return { nodes, sessions: sessionList.sort((a, b) => a.id - b.id), zxid: lastZxid(tree) };
}

/** An in-memory store of a tree's snapshot records. */
export class SnapshotStore {
  readonly #records = new Map<string, Uint8Array>();

  write(writes: readonly Write[]): void {
    for (const write of writes) {
      if (write.type === "delete") this.#records.delete(toHex(write.key));
      else this.#records.set(toHex(write.key), Uint8Array.from(write.value));
    }
  }

  entries(): KeyValue[] {
    return [...this.#records]
      .map(([key, value]): KeyValue => [assertDefined(fromHex(key), "a key"), value])
      .sort(([left], [right]) => compareBytes(left, right));
  }

  load(): LoadedTree {
    const loader = new TreeLoader();
    for (const record of this.entries()) loader.add(record);
    return assertDefined(loader.finish(), "the loaded tree");
  }
}
