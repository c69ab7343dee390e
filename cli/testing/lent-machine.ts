/**
 * The machine of one daemon among several in a process. Cutting its power ends the daemon as `kill -9` does a process: what it had
 * begun stays as it is, its peers see their connections close, and nothing that it waits for ever comes.
 */
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type {
  ByteStream,
  Listener,
  StreamHandler,
  StreamNetwork,
} from "../../cluster/net/stream.ts";
import { type Machine, THIS_MACHINE } from "../../cluster/runtime/machine.ts";

export class LentMachine implements Machine {
  readonly clock: Clock;
  readonly network: StreamNetwork;
  readonly #timers = new Set<Timer>();
  readonly #listeners = new Set<Listener>();
  readonly #streams = new Set<ByteStream>();
  readonly #power = new AbortController();

  constructor({ clock, network }: Machine = THIS_MACHINE) {
    this.clock = {
      nowMs: () => clock.nowMs(),
      wallMs: () => clock.wallMs(),
      after: (delayMs, callback, slackMs) => this.#after(clock, { delayMs, slackMs }, callback),
      soon: (callback) => {
        clock.soon(() => {
          if (!this.#power.signal.aborted) callback();
        });
      },
    };
    this.network = {
      listen: async (address, accept) => {
        const listener = await network.listen(address, (stream) => accept(this.#watched(stream)));
        this.#listeners.add(listener);
        if (this.#power.signal.aborted) await listener.close();
        return listener;
      },
      connect: async (address, signal) => {
        if (this.#power.signal.aborted)
          throw new ClusterError("UNREACHABLE", "this machine has no power");
        return this.#watched(await network.connect(address, signal));
      },
    };
  }

  /** Aborts when its power is cut. */
  get power(): AbortSignal {
    return this.#power.signal;
  }

  async cutPower(): Promise<void> {
    this.#power.abort();
    for (const timer of this.#timers) timer.cancel();
    for (const stream of this.#streams) stream.destroy();
    await Promise.all(Array.from(this.#listeners, (listener) => listener.close()));
  }

  #after(
    clock: Clock,
    { delayMs, slackMs }: { readonly delayMs: number; readonly slackMs: number | undefined },
    callback: () => void,
  ): Timer {
    if (this.#power.signal.aborted) return { cancel: () => {} };
    const fire = (): void => {
      this.#timers.delete(timer);
      callback();
    };
    const timer = clock.after(delayMs, fire, slackMs);
    this.#timers.add(timer);
    return {
      cancel: () => {
        this.#timers.delete(timer);
        timer.cancel();
      },
    };
  }

  #watched(stream: ByteStream): ByteStream {
    if (this.#power.signal.aborted) stream.destroy();
    else this.#streams.add(stream);
    return new WatchedStream(stream, () => this.#streams.delete(stream));
  }
}

/** Says when it has ended, so that nobody keeps it. */
class WatchedStream implements ByteStream {
  readonly remoteAddress: string;
  readonly #stream: ByteStream;
  readonly #ended: () => void;

  constructor(stream: ByteStream, ended: () => void) {
    this.remoteAddress = stream.remoteAddress;
    this.#stream = stream;
    this.#ended = ended;
  }

  get queuedBytes(): number {
    return this.#stream.queuedBytes;
  }

  start(handler: StreamHandler): void {
    const close = (reason: string): void => {
      this.#ended();
      handler.close(reason);
    };
    this.#stream.start({
      data: (chunk) => handler.data(chunk),
      room: () => handler.room?.(),
      drain: () => handler.drain(),
      close,
    });
  }

  write(chunks: readonly Uint8Array[]): void {
    this.#stream.write(chunks);
  }

  pause(): void {
    this.#stream.pause();
  }

  resume(): void {
    this.#stream.resume();
  }

  end(): void {
    this.#stream.end();
  }

  destroy(): void {
    this.#stream.destroy();
  }
}
