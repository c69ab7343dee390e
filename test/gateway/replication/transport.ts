/** Connects an S3 client to a gateway without a socket. */
import { Readable } from "node:stream";
import type { S3Transport } from "../../../client/s3/transport.ts";
import { respond } from "../../../gateway/http/respond.ts";
import type { SwiftGateway } from "../../../gateway/swift/gateway.ts";
import { bufferResponse, REQUEST_IDS } from "../http/assembled-gateway.ts";
import { httpRequest } from "../s3/auth/signer.ts";

/** The remote's URL must be http://s3.test. */
export function transportTo(gateway: SwiftGateway): S3Transport {
  return {
    async send({ method, path, headers, body, signal }) {
      const chunks: Uint8Array[] = [];
      for await (const chunk of body) chunks.push(chunk);
      signal.throwIfAborted();
      const request = httpRequest(method, `http://s3.test${path}`, headers);
      // In object mode, no version of Node joins chunks, which would change a simulation's events.
      const incoming = { ...REQUEST_IDS, request, body: Readable.from(chunks) };
      const response = await bufferResponse(await respond(gateway, incoming));
      return Object.assign(Readable.from(method === "HEAD" ? [] : [response.bytes]), {
        statusCode: response.status,
        statusMessage: "",
        headers: response.headers,
      });
    },
    close() {},
  };
}
