/** The gRPC server of one driver. It validates requests, excludes concurrent ones and maps errors. */
import { rm } from "node:fs/promises";
import { promisify } from "node:util";
import { type handleUnaryCall, Server, ServerCredentials, status } from "@grpc/grpc-js";
import { toWellFormed } from "../../cluster/base/bytes.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { truncate } from "../../cluster/base/format.ts";
import type { Log } from "../../cluster/base/log.ts";
import { flattenMessage } from "../../cluster/base/operation-error.ts";
import type { MessageType, Outgoing, Service, TypeOf } from "./protobuf.ts";
import { IDENTITY, REGISTRATION } from "./services.ts";

const MAX_REQUEST_BYTES = 64 << 10;
const MAX_RUNNING_CALLS = 1_024;
const MAX_MESSAGE_LENGTH = 1_000;

export type StatusName = keyof typeof status;

export class CsiError extends Error {
  readonly status: StatusName;

  constructor(status: StatusName, message: string) {
    super(message);
    this.status = status;
  }
}

export type RequestOf<S extends Service, M extends keyof S["methods"]> = TypeOf<S["methods"][M][0]>;
export type ResponseOf<S extends Service, M extends keyof S["methods"]> = TypeOf<
  S["methods"][M][1]
>;

/** A method without a handler fails with UNIMPLEMENTED. */
export type Handlers<S extends Service> = {
  readonly [M in keyof S["methods"]]?:
    | ((request: RequestOf<S, M>) => Promise<Outgoing<ResponseOf<S, M>>> | Promise<void>)
    | undefined;
};

type Request = Readonly<Record<string, unknown>>;
type Handler = (request: Request) => Promise<unknown>;

export class DriverServer {
  readonly #server = new Server({ "grpc.max_receive_message_length": MAX_REQUEST_BYTES });
  readonly #name: string;
  readonly #log: Log;
  /** The subjects of the calls in progress. A call keeps running after its client has given up. */
  readonly #running = new Set<string | symbol>();

  constructor(name: string, vendorVersion: string, log: Log) {
    this.#name = name;
    this.#log = log;
    this.add(IDENTITY, {
      GetPluginInfo: async () => ({ name, vendorVersion }),
      GetPluginCapabilities: async () => ({
        capabilities: [
          { service: { type: "CONTROLLER_SERVICE" } },
          { volumeExpansion: { type: "ONLINE" } },
        ] as const,
      }),
      Probe: async () => {},
    });
  }

  add<S extends Service>({ methods, definition }: S, handlers: Handlers<S>): this {
    const implementation: Record<string, handleUnaryCall<Request, unknown>> = {};
    for (const [method, [type]] of Object.entries(methods)) {
      const handler = handlers[method] as Handler | undefined;
      if (handler === undefined) continue;
      implementation[method] = ({ request }, respond) =>
        void this.#call(method, type, request, handler).then(
          (response) => respond(null, response ?? {}),
          (error: unknown) => {
            const code = error instanceof CsiError ? error.status : "INTERNAL";
            const details = truncate(flattenMessage(messageOf(error)), MAX_MESSAGE_LENGTH);
            // The request is not logged, because it can contain a CHAP secret.
            this.#log.warn(`${method} failed: ${details}`, {
              code,
              subject: subjectOf(method, request),
            });
            // grpc-js throws on a lone surrogate, which truncation can leave.
            respond({ code: status[code], details: toWellFormed(details) });
          },
        );
    }
    this.#server.addService(definition, implementation);
    return this;
  }

  /** The response names no endpoint, so the kubelet sends its CSI calls to the same socket. */
  addRegistration(): this {
    const name = this.#name;
    return this.add(REGISTRATION, {
      GetInfo: async () => ({ type: "CSIPlugin", name, supportedVersions: ["1.0.0"] }),
      NotifyRegistrationStatus: async ({ pluginRegistered, error }) => {
        if (pluginRegistered) this.#log.info(`the kubelet registered ${name}`);
        else this.#log.error(`the kubelet cannot register ${name}: ${error}`);
      },
    });
  }

  /** Replaces the socket of an earlier process. Returns the socket's path. */
  async listen(directory: string): Promise<string> {
    const path = `${directory}/${this.#name}.sock`;
    await rm(path, { force: true });
    const bind = promisify(this.#server.bindAsync.bind(this.#server));
    await bind(`unix:${path}`, ServerCredentials.createInsecure());
    return path;
  }

  /** Waits for the calls in progress. */
  close(): Promise<void> {
    return new Promise((resolve) => this.#server.tryShutdown(() => resolve()));
  }

  async #call(method: string, { fields }: MessageType, request: Request, handler: Handler) {
    for (const [name, [, , presence]] of Object.entries(fields))
      if (presence === "required" && isEmpty(request[name]))
        throw new CsiError("INVALID_ARGUMENT", `${name} must not be empty`);
    const subject = subjectOf(method, request);
    const response = await this.runExclusively(subject, () => handler(request));
    if (subject && method !== "NodeGetVolumeStats") this.#log.info(`${method} ${subject}`);
    return response;
  }

  /** Fails with ABORTED while another operation on the subject is in progress. */
  async runExclusively<T>(subject: string | undefined, operation: () => Promise<T>): Promise<T> {
    const key = subject ?? Symbol();
    if (this.#running.has(key))
      throw new CsiError("ABORTED", `another operation on ${subject} is in progress`);
    if (this.#running.size >= MAX_RUNNING_CALLS)
      throw new CsiError("UNAVAILABLE", `${MAX_RUNNING_CALLS} operations are in progress`);
    this.#running.add(key);
    try {
      return await operation();
    } finally {
      this.#running.delete(key);
    }
  }
}

function isEmpty(value: unknown): boolean {
  return Array.isArray(value) ? value.length === 0 : !value;
}

/** Calls with the same subject exclude each other. */
function subjectOf(method: string, request: Request): string | undefined {
  const { volumeId, snapshotId, name, nodeId, volumePath } = request;
  // A statfs that hangs must not prevent unmounting.
  if (method === "NodeGetVolumeStats") return `${volumePath}`;
  // Kelp itself arbitrates between nodes, many of which may attach a shared volume at once.
  if (nodeId) return `${volumeId} for ${nodeId}`;
  const id = volumeId || snapshotId || name;
  return id ? `${id}` : undefined;
}
