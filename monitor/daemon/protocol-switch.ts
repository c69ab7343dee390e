/** Lets the client port accept Kelp's own protocol as well as ZooKeeper's. */
import type { ByteStream, StreamHandler } from "../../cluster/net/stream.ts";
import { startsWithFrame } from "../../cluster/wire/frame.ts";

/**
 * Starts the stream with `zookeeper` as its handler. If the first chunk begins with a frame, that
 * handler sees the stream close, and `acceptFramed` takes over. Read as a ZooKeeper packet size,
 * the frame magic is over 1 GiB, so no ZooKeeper client sends it.
 */
export function startWithProtocolSwitch(
  stream: ByteStream,
  zookeeper: StreamHandler,
  acceptFramed: ((stream: ByteStream) => void) | undefined,
): void {
  let handler = zookeeper;
  let isFirstChunk = true;
  const handOver = (): ByteStream => ({
    remoteAddress: stream.remoteAddress,
    tls: stream.tls,
    get queuedBytes() {
      return stream.queuedBytes;
    },
    start: (next) => {
      handler = next;
    },
    write: (chunks) => stream.write(chunks),
    pause: () => stream.pause(),
    resume: () => stream.resume(),
    end: () => stream.end(),
    destroy: () => stream.destroy(),
  });
  stream.start({
    data: (chunk) => {
      if (isFirstChunk && acceptFramed !== undefined && startsWithFrame(chunk)) {
        zookeeper.close("switched protocols");
        acceptFramed(handOver());
      }
      isFirstChunk = false;
      handler.data(chunk);
    },
    drain: () => handler.drain(),
    close: (reason) => handler.close(reason),
  });
}
