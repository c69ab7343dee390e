/** Runs `kelp` in this process, optionally with a fake ZooKeeper server on a real socket. */
import { vi } from "vitest";
import { describeFailure } from "../../cli/args/errors.ts";
import { createProgram } from "../../cli/program.ts";
import type { Listener } from "../../cluster/net/stream.ts";
import { tcpNetwork } from "../../cluster/net/tcp.ts";
import { FakeServer } from "../cluster/zookeeper/client/fake-server.ts";

export interface Outcome {
  readonly out: string;
  readonly err: string;
  readonly exitCode: number;
}

export class KelpCommand {
  readonly server: FakeServer;
  readonly #listener: Listener;

  private constructor(server: FakeServer, listener: Listener) {
    this.server = server;
    this.#listener = listener;
  }

  static async start(): Promise<KelpCommand> {
    const server = new FakeServer();
    return new KelpCommand(server, await server.listen(tcpNetwork, "127.0.0.1:0"));
  }

  get address(): string {
    return this.#listener.address;
  }

  async stop(): Promise<void> {
    await this.#listener.close();
    this.server.dropConnections();
  }

  run(...args: string[]): Promise<Outcome> {
    return runInProcess(args);
  }
}

/** Runs `kelp` in this process and captures its output. Error messages are not wrapped. */
export async function runInProcess(
  args: readonly string[],
  encoding: BufferEncoding = "utf8",
): Promise<Outcome> {
  const chunks: Buffer[] = [];
  let err = "";
  let exitCode = 0;
  const writeErr = (text: string | Uint8Array): boolean => {
    err += text;
    return true;
  };
  const program = await createProgram("1.2.3", { writeErr }, args[0]);
  const stderr = vi.spyOn(process.stderr, "write").mockImplementation(writeErr);
  const stdout = vi.spyOn(process.stdout, "write").mockImplementation((chunk) => {
    chunks.push(Buffer.from(chunk));
    return true;
  });
  await program.parseAsync(args, { from: "user" }).catch((error: unknown) => {
    const failure = describeFailure(error, Number.POSITIVE_INFINITY);
    err += failure.text;
    exitCode = failure.exitCode;
  });
  stdout.mockRestore();
  stderr.mockRestore();
  return { out: Buffer.concat(chunks).toString(encoding), err, exitCode };
}

/** Undoes the hanging-indent wrapping of an error message. */
export function unwrap(text: string): string {
  return text.replaceAll("\n  ", " ");
}
