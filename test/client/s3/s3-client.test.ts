import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { BUCKET_ID_HEADER, pinBucket } from "../../../client/s3/deletion.ts";
import { retryTimingOf, S3Client } from "../../../client/s3/s3-client.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";

const PUT = { method: "PUT", bucket: "bucket", key: "key" } as const;

async function connectTo(
  head: string | ((request: string) => string),
  body = "",
): Promise<S3Client> {
  const respond = (request: string) =>
    `HTTP/1.1 ${typeof head === "string" ? head : head(request)}\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
  const server = createServer((socket) => {
    socket.on("error", () => {}).on("data", (data) => socket.write(respond(`${data}`)));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { address: host, port } = server.address() as AddressInfo;
  const keys = { region: "here", accessKey: "a", secretKey: "b", sessionToken: undefined };
  const endpoint = { host, port, isTls: false, ca: undefined, ...keys };
  const client = new S3Client(
    new URL(`http://${host}:${port}`),
    endpoint,
    new Map(),
    retryTimingOf(REAL_MACHINE),
  );
  onTestFinished(() => {
    client.close();
    server.close();
  });
  return client;
}

test("fails if the server switches protocols", async () => {
  const client = await connectTo("101 Switching\r\nconnection: upgrade\r\nupgrade: other");
  await expect(client.send(PUT)).rejects.toMatchObject({ isTransient: true });
});

test.each([
  ["400 Bad", { status: 400, s3Code: "" }],
  ["200 OK", { reason: "ResponseTooLarge" }],
])("does not parse a huge error document with status %s", async (status, error) => {
  const client = await connectTo(status, `<Error><Code>${"&amp;".repeat(20_000)}</Code></Error>`);
  await expect(client.send(PUT)).rejects.toMatchObject(error);
});

test("a fork closes with its parent, but not with another fork", async () => {
  const client = await connectTo("200 OK");
  const [first, second] = [client.fork(), client.fork()];
  const inFlight = second.send(PUT);
  first.close();
  await inFlight;
  client.close();
  for (const fork of [first, second, client.fork()])
    await expect(fork.send(PUT)).rejects.toMatchObject({ name: "AbortError" });
});

test.each([
  ["its ID", `200 OK\r\n${BUCKET_ID_HEADER}: a.b`, { [BUCKET_ID_HEADER]: "a.b" }],
  ["an unused ID if it is missing", "404 Not Found", { [BUCKET_ID_HEADER]: "missing" }],
  ["nothing if the server has no IDs", "200 OK", {}],
  ["nothing if it is in another region", "400 Bad Request", {}],
  ["nothing if HeadBucket and the listing are denied", "403 Forbidden", {}],
])("pins a bucket to %s", async (_, head, headers) => {
  expect(await pinBucket(await connectTo(head), "bucket")).toEqual(headers);
});

test("pins a bucket by listing the folder if HeadBucket is denied", async () => {
  const client = await connectTo((request) =>
    request.includes("prefix=folder%2F") ? `200 OK\r\n${BUCKET_ID_HEADER}: a.b` : "403 Forbidden",
  );
  expect(await pinBucket(client, "bucket", "folder/")).toEqual({ [BUCKET_ID_HEADER]: "a.b" });
});

test("does not leave a bucket unpinned after an unexpected error", async () => {
  const client = await connectTo("409 Conflict");
  await expect(pinBucket(client, "bucket")).rejects.toMatchObject({ status: 409 });
});
