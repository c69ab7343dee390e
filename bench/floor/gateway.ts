/** The floor's gateway. It computes signatures and ETags, and serves PutObject and GetObject. */
import { createHash, createHmac, hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { type FastifyRequest, fastify } from "fastify";
import { checksumOf, Link, MESSAGE_TYPES, sizeOf, verifyChecksum } from "./link.ts";

/** Smaller objects share a primary, like neighboring keys in one index shard. */
const MIN_SPREAD_BYTES = 1 << 20;
const SIGNING_KEY = randomBytes(32);

/** Resolves when the gateway is listening on `port`. */
export async function runGateway(port: number, osdPorts: readonly number[]): Promise<void> {
  const osds = osdPorts.map(Link.connect);
  const primaryOf = (path: string): Link => {
    // The load generator's paths are /BUCKET/SIZE/NUMBER, with a hexadecimal number.
    const [, , size, number = ""] = path.split("/");
    const index = Number(size) >= MIN_SPREAD_BYTES ? Number.parseInt(number, 16) % osds.length : 0;
    return osds[index] as Link;
  };
  const app = fastify();
  app.addContentTypeParser("*", (_request, _body, done) => done(null));
  app.put("/*", async (request, reply) => {
    const { raw, url: key } = request;
    reply.header("x-amz-request-id", computeSignature(request));
    const parts: Buffer[] = [];
    const md5 = createHash("md5");
    raw.on("data", (part: Buffer) => {
      parts.push(part);
      md5.update(part);
    });
    await once(raw, "end");
    await primaryOf(key).request(MESSAGE_TYPES.put, { key, checksum: checksumOf(parts), parts });
    return reply.header("etag", `"${md5.digest("hex")}"`).send();
  });
  app.get("/*", async (request, reply) => {
    const { url: key } = request;
    const signature = computeSignature(request);
    const object = await primaryOf(key).request(MESSAGE_TYPES.get, {
      key,
      checksum: 0n,
      parts: [],
    });
    verifyChecksum(object);
    const { raw } = reply.hijack();
    raw.writeHead(200, {
      "x-amz-request-id": signature,
      "content-length": sizeOf(object.parts),
      etag: `"${object.checksum}"`,
      "last-modified": new Date().toUTCString(),
    });
    raw.cork();
    for (const part of object.parts) raw.write(part);
    raw.end();
  });
  await app.listen({ port, host: "127.0.0.1" });
}

/** Does the work of verifying a SigV4 signature. The floor has no users, so any key is accepted. */
function computeSignature({ method, url, headers }: FastifyRequest): string {
  const [, names = ""] = /SignedHeaders=([^,]+)/.exec(headers.authorization ?? "") ?? [];
  const lines = names.split(";").map((name) => `${name}:${headers[name]}\n`);
  const canonical = `${method}\n${url}\n\n${lines.join("")}\n${names}\n${headers["x-amz-content-sha256"]}`;
  const text = `${headers["x-amz-date"]}\n${hash("sha256", canonical)}`;
  return createHmac("sha256", SIGNING_KEY).update(text).digest("hex");
}
