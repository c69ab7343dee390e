/** Runs `kelp` in this process, and provides a fake ZooKeeper server for it to connect to. */
import { afterEach, beforeEach, vi } from "vitest";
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

/** A fake ZooKeeper server on a real socket. Each start begins with an empty tree. */
export class FakeCoordinator {
  server = new FakeServer();
  address = "";
  #listener: Listener | undefined;

  /** Returns a coordinator that is started before each test and stopped after it. */
  static forEachTest(): FakeCoordinator {
    const coordinator = new FakeCoordinator();
    beforeEach(() => coordinator.start());
    afterEach(() => coordinator.stop());
    return coordinator;
  }

  get port(): number {
    return Number(this.address.split(":")[1]);
  }

  async start(network = tcpNetwork): Promise<void> {
    this.server = new FakeServer();
    this.#listener = await this.server.listen(network, "127.0.0.1:0");
    this.address = this.#listener.address;
  }

  async stop(): Promise<void> {
    await this.#listener?.close();
    this.server.dropConnections();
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
  const program = await createProgram("1.2.3", { writeErr }, args);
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
