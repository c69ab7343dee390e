/** Response bodies that are read from the cluster while they are sent. */
import type { S3Response } from "../s3/handlers/call.ts";

export function isStreamed(body: S3Response["body"]): body is AsyncIterable<Uint8Array> {
  return typeof body === "object" && !(body instanceof Uint8Array);
}

/**
 * Reads the first chunk before any header is sent, so that a failure can still become an error
 * response. Later failures are passed to `onError` and rethrown. The caller must exhaust or close
 * the result.
 */
export async function prefetchBody(
  body: AsyncIterable<Uint8Array>,
  onError: (error: unknown) => void,
): Promise<AsyncIterable<Uint8Array>> {
  const source = body[Symbol.asyncIterator]();
  const prefetched = [await source.next()];
  // A generator would not close the source if it were itself closed before its first chunk.
  const iterator: AsyncIterator<Uint8Array> = {
    async next() {
      try {
        return prefetched.pop() ?? (await source.next());
      } catch (error) {
        onError(error);
        throw error;
      }
    },
    return: async () => (await source.return?.()) ?? { done: true, value: undefined },
  };
  return { [Symbol.asyncIterator]: () => iterator };
}
