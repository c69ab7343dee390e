/** The handshake phase of a connection: fixed newstyle negotiation, with STARTTLS. */
import type { TLSSocket } from "node:tls";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { describePrincipal, type Principal } from "../../cluster/base/principal.ts";
import type { Channel } from "../../cluster/net/channel.ts";
import { describePeer, type TlsPolicy } from "../../cluster/net/tls.ts";
import { limitTlsWrites, SMALL_TLS_WRITE_SIZE } from "../../cluster/net/tls-writes.ts";
import type { ExportInfo, Exports, OpenExport } from "./exports.ts";
import {
  ALLOCATION_CONTEXT,
  EXPORT_FLAG,
  encodeOptionReply,
  encodeString,
  encodeU16,
  encodeU32,
  encodeU64,
  HANDSHAKE_FLAG,
  INFO,
  OPTION,
  OPTION_HEADER_SIZE,
  OPTION_MAGIC,
  OPTION_REPLY,
} from "./protocol.ts";

/** A client that lists exports sends a few options for each of them. */
const MAX_OPTIONS = 16_384;
export const MAX_OPTION_SIZE = 8 << 10;
const PREFERRED_BLOCK_SIZE = 4 << 10;
/** The zeros that end the reply to NBD_OPT_EXPORT_NAME, unless the client declines them. */
const PADDING_SIZE = 124;
const HANDSHAKE_FLAGS = HANDSHAKE_FLAG.fixedNewstyle | HANDSHAKE_FLAG.noZeroes;
const GREETING = Buffer.concat([Buffer.from("NBDMAGIC"), OPTION_MAGIC, encodeU16(HANDSHAKE_FLAGS)]);

/** The outcome of a negotiation. */
export interface Session extends OpenExport {
  readonly client: string | undefined;
  readonly isStructured: boolean;
  readonly hasAllocationContext: boolean;
}

/** Refuses one option. The negotiation continues. */
class OptionError extends Error {
  readonly type: number;

  constructor(type: keyof typeof OPTION_REPLY, message: string) {
    super(message);
    this.type = OPTION_REPLY[type];
  }
}

/** Host agents have client credentials too, and are told apart by their names. */
export function isNbdClient({ role, name }: Pick<Principal, "role" | "name">): boolean {
  return role === "client" && !name.startsWith("agent.");
}

export class Negotiation {
  readonly #channel: Channel;
  readonly #exports: Exports;
  readonly #tls: TlsPolicy | undefined;
  /** Set once the client has presented a valid certificate. */
  #client: string | undefined;
  #isStructured = false;
  #wantsPadding = true;
  /** The export for which the client has selected base:allocation. */
  #contextExport: string | undefined;

  /** With a TLS policy, the client must start TLS before anything else. */
  constructor(channel: Channel, exports: Exports, tls: TlsPolicy | undefined) {
    this.#channel = channel;
    this.#exports = exports;
    this.#tls = tls;
  }

  /** Returns undefined if the client aborts. If this throws, close the connection. */
  async run(): Promise<Session | undefined> {
    await this.#send(GREETING);
    const flags = (await this.#receive(4)).readUInt32BE();
    if ((flags & ~HANDSHAKE_FLAGS) !== 0) throw new Error(`unknown client flags ${flags}`);
    this.#wantsPadding = (flags & HANDSHAKE_FLAG.noZeroes) === 0;
    for (let count = 0; count < MAX_OPTIONS; count++) {
      const header = await this.#receive(OPTION_HEADER_SIZE);
      if (!OPTION_MAGIC.equals(header.subarray(0, 8))) throw new Error("invalid option magic");
      const option = header.readUInt32BE(8);
      try {
        const data = await this.#receiveData(header.readUInt32BE(12));
        if (option === OPTION.abort) {
          await this.#acknowledge(option);
          return undefined;
        }
        const session = await this.#handle(option, data);
        if (session !== undefined) return session;
      } catch (error) {
        const refusal = toOptionError(error);
        // NBD_OPT_EXPORT_NAME has no error reply.
        if (refusal === undefined || option === OPTION.exportName) throw error;
        await this.#send(encodeOptionReply(option, refusal.type, Buffer.from(refusal.message)));
      }
    }
    throw new Error(`the client sent ${MAX_OPTIONS} options without choosing an export`);
  }

  async #handle(option: number, data: Buffer): Promise<Session | undefined> {
    if (option !== OPTION.startTls && this.#tls !== undefined && this.#client === undefined)
      throw new OptionError("tlsRequired", "this server requires TLS with a client certificate");
    const fields = new FieldReader(data);
    switch (option) {
      case OPTION.exportName:
        return await this.#exportByName(data.toString());
      case OPTION.info:
      case OPTION.go:
        return await this.#describeOrOpen(option, fields);
      case OPTION.startTls:
        fields.end();
        await this.#startTls();
        return undefined;
      case OPTION.list:
        fields.end();
        await this.#list();
        break;
      case OPTION.structuredReply:
        fields.end();
        this.#isStructured = true;
        break;
      case OPTION.listMetaContext:
      case OPTION.setMetaContext:
        await this.#matchContexts(option, fields);
        break;
      default:
        throw new OptionError("unsupported", `option ${option} is not supported`);
    }
    await this.#acknowledge(option);
    return undefined;
  }

  async #startTls(): Promise<void> {
    const tls = this.#tls;
    if (tls === undefined) throw new OptionError("policy", "this server was started without --tls");
    if (this.#client !== undefined) throw new OptionError("invalid", "TLS is already in use");
    const identity = await tls.identity();
    const acknowledgement = encodeOptionReply(OPTION.startTls, OPTION_REPLY.ack);
    const socket = await this.#waitFor<TLSSocket>((done) =>
      this.#channel.startTls(acknowledgement, identity, done),
    );
    limitTlsWrites(socket, SMALL_TLS_WRITE_SIZE);
    const session = tls.admit(describePeer(socket));
    if (typeof session === "string") return await this.#refuseCertificate(session);
    const { principal } = session;
    if (principal === undefined || !isNbdClient(principal)) {
      const subject = principal === undefined ? "this certificate" : describePrincipal(principal);
      return await this.#refuseCertificate(`${subject} is not for NBD; see kelp nbd credential`);
    }
    this.#client = principal.name;
    const unwatch = tls.watch(principal, (reason) => this.#channel.close(reason));
    if (this.#channel.signal.aborted) unwatch();
    else this.#channel.signal.addEventListener("abort", unwatch);
  }

  /** A TLS alert cannot carry the reason, so it is sent as the reply to the next option. */
  async #refuseCertificate(reason: string): Promise<never> {
    try {
      const header = await this.#receive(OPTION_HEADER_SIZE);
      await this.#receiveData(header.readUInt32BE(12));
      const option = header.readUInt32BE(8);
      await this.#send(encodeOptionReply(option, OPTION_REPLY.policy, Buffer.from(reason)));
    } catch {
      // The reason is logged even if the client does not receive it.
    }
    throw new Error(reason);
  }

  async #list(): Promise<void> {
    for await (const names of this.#exports.list(this.#client, this.#channel.signal)) {
      const replies = names.map((name) =>
        encodeOptionReply(OPTION.list, OPTION_REPLY.server, encodeString(name)),
      );
      if (replies.length > 0) await this.#send(Buffer.concat(replies));
    }
  }

  /** Every export has the same context, so the export's name is checked only when it is opened. */
  async #matchContexts(option: number, fields: FieldReader): Promise<void> {
    const isSelecting = option === OPTION.setMetaContext;
    if (isSelecting) this.#contextExport = undefined;
    if (!this.#isStructured) throw new OptionError("invalid", "negotiate structured replies first");
    const exportName = fields.string();
    const queries: string[] = [];
    for (let count = fields.u32(); count > 0; count--) queries.push(fields.string());
    fields.end();
    const { id, name } = ALLOCATION_CONTEXT;
    const matchesAll = !isSelecting && (queries.length === 0 || queries.includes("base:"));
    if (!matchesAll && !queries.includes(name)) return;
    if (isSelecting) this.#contextExport = exportName;
    const context = [encodeU32(isSelecting ? id : 0), Buffer.from(name)];
    await this.#send(encodeOptionReply(option, OPTION_REPLY.metaContext, ...context));
  }

  async #exportByName(name: string): Promise<Session> {
    const session = await this.#open(name);
    const padding = Buffer.alloc(this.#wantsPadding ? PADDING_SIZE : 0);
    await this.#send(Buffer.concat([this.#encodeExport(session), padding]));
    return session;
  }

  async #describeOrOpen(option: number, fields: FieldReader): Promise<Session | undefined> {
    const name = fields.string();
    const requested = new Set<number>();
    for (let count = fields.u16(); count > 0; count--) requested.add(fields.u16());
    fields.end();
    const session = option === OPTION.go ? await this.#open(name) : undefined;
    const info = session ?? (await this.#exports.describe(name, this.#client));
    const encodeInfo = (type: number, ...values: Uint8Array[]): Buffer =>
      encodeOptionReply(option, OPTION_REPLY.info, encodeU16(type), ...values);
    await this.#send(
      encodeInfo(INFO.export, this.#encodeExport(info)),
      encodeInfo(INFO.blockSize, ...[1, PREFERRED_BLOCK_SIZE, info.maxPayloadSize].map(encodeU32)),
      ...(requested.has(INFO.name) ? [encodeInfo(INFO.name, Buffer.from(info.name))] : []),
      encodeOptionReply(option, OPTION_REPLY.ack),
    );
    return session;
  }

  async #open(name: string): Promise<Session> {
    return {
      ...(await this.#exports.open(name, this.#client, this.#channel)),
      client: this.#client,
      isStructured: this.#isStructured,
      hasAllocationContext: this.#contextExport === name,
    };
  }

  #encodeExport({ size, isReadOnly }: ExportInfo): Buffer {
    const { hasFlags, flush, fua, multiConn, trim, writeZeroes, fastZero } = EXPORT_FLAG;
    const access = isReadOnly ? EXPORT_FLAG.readOnly : trim | writeZeroes | fastZero;
    const structure = this.#isStructured ? EXPORT_FLAG.dontFragment : 0;
    const flags = hasFlags | flush | fua | multiConn | access | structure;
    return Buffer.concat([encodeU64(size), encodeU16(flags)]);
  }

  async #receiveData(length: number): Promise<Buffer> {
    if (length <= MAX_OPTION_SIZE) return await this.#receive(length);
    await this.#waitFor<void>((done) => this.#channel.expect(length, done));
    throw new OptionError("tooBig", `an option is limited to ${MAX_OPTION_SIZE} bytes`);
  }

  async #receive(length: number): Promise<Buffer> {
    const bytes = Buffer.alloc(length);
    if (length > 0) await this.#waitFor<void>((done) => this.#channel.expect(bytes, done));
    return bytes;
  }

  #acknowledge(option: number): Promise<void> {
    return this.#send(encodeOptionReply(option, OPTION_REPLY.ack));
  }

  #send(...buffers: Uint8Array[]): Promise<void> {
    return this.#waitFor((done) => this.#channel.write(buffers, done));
  }

  /** Rejects if the connection closes first. */
  #waitFor<T>(start: (done: (value: T) => void) => void): Promise<T> {
    const { signal } = this.#channel;
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const onAbort = (): void => reject(signal.reason);
      signal.addEventListener("abort", onAbort);
      start((value) => {
        signal.removeEventListener("abort", onAbort);
        resolve(value);
      });
    });
  }
}

/**
 * Returns undefined for transient failures, such as an unreachable catalog. These close the
 * connection, because a client that is told that its export is unknown may stop reconnecting.
 */
function toOptionError(error: unknown): OptionError | undefined {
  if (error instanceof OptionError) return error;
  if (isOperationError(error, "NOT_FOUND")) return new OptionError("unknown", error.message);
  return isOperationError(error, "BUSY") ? new OptionError("policy", error.message) : undefined;
}

class FieldReader {
  #rest: Buffer;

  constructor(data: Buffer) {
    this.#rest = data;
  }

  u16(): number {
    return this.#take(2).readUInt16BE();
  }

  u32(): number {
    return this.#take(4).readUInt32BE();
  }

  string(): string {
    return this.#take(this.u32()).toString();
  }

  end(): void {
    if (this.#rest.length > 0) throw new OptionError("invalid", "the option has excess data");
  }

  #take(length: number): Buffer {
    if (length > this.#rest.length) throw new OptionError("invalid", "the option is truncated");
    const field = this.#rest.subarray(0, length);
    this.#rest = this.#rest.subarray(length);
    return field;
  }
}
