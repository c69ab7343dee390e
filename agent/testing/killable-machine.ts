/**
 * A clock and network for one in-process daemon that can simulate `kill -9`. After `kill`, the
 * daemon's connections close and its timers never fire, so its pending work never completes.
 */
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type {
  ByteStream,
  Listener,
  StreamHandler,
  StreamNetwork,
} from "../../cluster/net/stream.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";

export class KillableMachine implements Machine {
  readonly randomBytes: Machine["randomBytes"];
  readonly system: Machine["system"];
  readonly intercept: Machine["intercept"];
  readonly clock: Clock;
  readonly network: StreamNetwork;
  readonly #timers = new Set<Timer>();
  readonly #listeners = new Set<Listener>();
  readonly #streams = new Set<ByteStream>();
  readonly #killed = new AbortController();

  constructor({ clock, network, randomBytes, system, intercept }: Machine) {
    this.randomBytes = randomBytes;
    this.system = system;
    this.intercept = intercept;
    this.clock = {
      nowMs: () => clock.nowMs(),
      wallMs: () => clock.wallMs(),
      after: (delayMs, callback, slackMs) => this.#after(clock, delayMs, callback, slackMs),
      soon: (callback) => {
        clock.soon(() => {
          if (!this.#killed.signal.aborted) callback();
        });
      },
    };
    this.network = {
      listen: async (address, accept, tls) => {
        const listener = await network.listen(
          address,
          (stream) => accept(this.#track(stream)),
          tls,
        );
        this.#listeners.add(listener);
        if (this.#killed.signal.aborted) await listener.close();
        return listener;
      },
      connect: async (address, signal, tls) => {
        if (this.#killed.signal.aborted)
          throw new ClusterError("UNREACHABLE", "the daemon was killed");
        return this.#track(await network.connect(address, signal, tls));
      },
    };
  }

  /** Aborted by `kill`. */
  get killed(): AbortSignal {
    return this.#killed.signal;
  }

  async kill(): Promise<void> {
    this.#killed.abort();
    for (const timer of this.#timers) timer.cancel();
    for (const stream of this.#streams) stream.destroy();
    await Promise.all(Array.from(this.#listeners, (listener) => listener.close()));
  }

  #after(clock: Clock, delayMs: number, callback: () => void, slackMs?: number): Timer {
    if (this.#killed.signal.aborted) return { cancel: () => {} };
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

  #track(stream: ByteStream): ByteStream {
    if (this.#killed.signal.aborted) stream.destroy();
    else this.#streams.add(stream);
    return new TrackedStream(stream, () => this.#streams.delete(stream));
  }
}

/** Reports when the stream closes, so that the machine can stop tracking it. */
class TrackedStream implements ByteStream {
  readonly remoteAddress: string;
  readonly #stream: ByteStream;
  readonly #onClose: () => void;

  constructor(stream: ByteStream, onClose: () => void) {
    this.remoteAddress = stream.remoteAddress;
    this.#stream = stream;
    this.#onClose = onClose;
  }

  get tls(): ByteStream["tls"] {
    return this.#stream.tls;
  }

  get queuedBytes(): number {
    return this.#stream.queuedBytes;
  }

  start(handler: StreamHandler): void {
    const close = (reason: string): void => {
      this.#onClose();
      handler.close(reason);
    };
    this.#stream.start({
      data: (chunk) => handler.data(chunk),
      receiveBuffer: () => handler.receiveBuffer?.(),
      drain: () => handler.drain(),
      close,
    });
  }

  limitTlsWrites(): void {
    this.#stream.limitTlsWrites?.();
  }

  write(chunks: readonly Uint8Array[], onSent?: () => void): void {
    this.#stream.write(chunks, onSent);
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
    // A stream that was never started has no handler to report the close to.
    this.#onClose();
    this.#stream.destroy();
  }
}
