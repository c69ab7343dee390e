/** The admin API's connection to the file systems. */
import { hostname } from "node:os";
import { type ConnectionOptions, processIo } from "../../client/service-connection.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { Log } from "../../cluster/base/log.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { RegistrationWatch } from "../../cluster/coordination/registration.ts";
import type { FileSystems } from "../../fs/catalog/file-systems.ts";
import type { FileSystemRecord } from "../../fs/catalog/record.ts";
import { FileSystemConnection } from "../../fs/connect/connect.ts";
import type { FileSystemEntry } from "../view/file-system-schemas.ts";
import { describeFileSystem } from "../view/file-systems.ts";

/** Operations outlive their HTTP requests while OSDs are unavailable, so they need a bound. */
const MAX_OPERATIONS = 16;

interface ServiceOptions extends Pick<ConnectionOptions, "zookeeper" | "log" | "fail"> {
  readonly keyring: Keyring;
}

export class FileSystemService {
  /** Resolves when the cluster map and the list of servers have been read. */
  readonly loaded: Promise<unknown>;
  readonly #connection: FileSystemConnection;
  readonly #servers: RegistrationWatch;
  readonly #log: Log;
  /** The IDs of the file systems whose objects this process is deleting. */
  readonly #removals = new Set<string>();
  #operationCount = 0;

  constructor({ zookeeper, keyring, log, fail }: ServiceOptions) {
    const io = processIo({ keyring, log, fail });
    const label = `admin API on ${hostname()}`;
    this.#connection = new FileSystemConnection({ zookeeper, io, log, label, fail });
    this.#log = log;
    const { release: onChange, released } = new Latch();
    const watch = { client: zookeeper, log, onChange, onFailure: fail };
    this.#servers = new RegistrationWatch({ ...watch, kind: "nfs" });
    this.loaded = Promise.all([this.#connection.client.ready(), released]);
  }

  list(): Promise<FileSystemEntry[]> {
    return this.#admit(async (fileSystems) =>
      Promise.all((await fileSystems.list()).map(this.#describe)),
    );
  }

  /** Runs an operation, and describes the file system that it returns. */
  run(
    operation: (fileSystems: FileSystems) => Promise<FileSystemRecord>,
  ): Promise<FileSystemEntry> {
    return this.#admit((fileSystems) => operation(fileSystems).then(this.#describe));
  }

  /** Resolves before the objects are deleted. Repeating it resumes an interrupted removal. */
  remove(name: string): Promise<FileSystemEntry> {
    return this.run(async (fileSystems) => {
      const record = await fileSystems.startRemoval(name);
      if (this.#removals.has(record.id)) return record;
      this.#removals.add(record.id);
      void fileSystems
        .finishRemoval(record)
        .catch((error: unknown) => this.#log.warn(`cannot remove file system ${name}`, { error }))
        .finally(() => this.#removals.delete(record.id));
      return record;
    });
  }

  readonly #describe = (record: FileSystemRecord) =>
    describeFileSystem(this.#connection, this.#servers.daemons, record);

  async #admit<T>(operation: (fileSystems: FileSystems) => Promise<T>): Promise<T> {
    if (this.#operationCount >= MAX_OPERATIONS) {
      const message = `${MAX_OPERATIONS} file system requests are in progress. Try again later.`;
      throw new OperationError("OVERLOADED", message);
    }
    this.#operationCount += 1;
    try {
      return await operation(this.#connection.fileSystems);
    } finally {
      this.#operationCount -= 1;
    }
  }
}
