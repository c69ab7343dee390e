import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { STRIPE_BYTES } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { chunkedBody, httpRequest, signV4 } from "../s3/auth/signer.ts";
import { DATA_POOL } from "../store/toy-cluster.ts";
import { HttpWorld, headerText } from "./http-fixture.ts";

const ALICE = { accessKey: "alice", secretKey: "alice" };
/** More than systems take on the way, and than a gateway reads ahead. */
const STRIPES = 6;

let world: HttpWorld;
beforeAll(async () => {
  world = await HttpWorld.start();
});
afterAll(() => world.close());

function signed(method: string, path: string, headers = {}, payload: string | Uint8Array = "") {
  const request = httpRequest(method, `http://${world.host}${path}`, headers);
  return signV4(request, { ...ALICE, nowMs: Date.now() }, payload === "" ? undefined : payload);
}

test("an object comes back as it was sent, whatever its key", async () => {
  const client = world.client();
  const large = Buffer.alloc(9_000_000, "0123456789");
  for (const key of ["a", "a//b/", "../..", "%C3%A4%20%2B%25", "%3F"]) {
    const body = key === "a" ? large : Buffer.from(key);
    expect([key, (await client.put(`/bucket/${key}`, body)).outcome]).toEqual([key, "200"]);
    const found = await client.get(`/bucket/${key}`);
    expect(body.equals(found.bytes)).toBe(true);
    expect(found.headers["x-amz-request-id"]).toMatch(/^[0-9a-f]{16}$/);
  }
  const part = await client.get("/bucket/a", { range: "bytes=4194300-4194309" });
  expect([part.status, part.text]).toEqual([206, "0123456789"]);
  const head = await client.head("/bucket/a");
  expect(head.headers).toMatchObject({ "content-length": "9000000", etag: head.etag });
});

test("chunks that are signed one by one can come in the chunks of HTTP, which end anywhere", async () => {
  const signing = { ...ALICE, nowMs: Date.now() };
  const chunks = [Buffer.alloc(64 << 10, "0123456789"), Buffer.from("the end")];
  const object = Buffer.concat(chunks);
  const url = `http://${world.host}/bucket/chunked`;
  const request = httpRequest("PUT", url, {
    "content-encoding": "aws-chunked",
    "transfer-encoding": "chunked",
    "x-amz-decoded-content-length": String(object.byteLength),
  });
  const begun = signV4(request, signing, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD");
  const body = Buffer.from(chunkedBody(begun, signing, { chunks }));
  const altered = Buffer.from(body.toString().replace("the end", "The end"));
  const connection = await world.connect();
  for (const sent of [body, altered]) {
    connection.write(headerText(begun));
    for (let start = 0; start < sent.byteLength; start += 9_999) {
      const piece = sent.subarray(start, start + 9_999);
      connection.write(`${piece.byteLength.toString(16)}\r\n`, piece, "\r\n");
    }
    connection.write("0\r\n\r\n");
  }
  expect(await connection.statuses(2)).toEqual([200, 403]);
  connection.socket.destroy();
  expect(object.equals((await world.client().get("/bucket/chunked")).bytes)).toBe(true);
});

test("the type of an object is what its client says, whether or not there is such a type", async () => {
  const client = world.client();
  for (const type of ["text/plain", "text/plain; charset=latin1", "text/plain;charset", "folder"]) {
    for (const body of ["", "text"]) {
      await client.put("/bucket/typed", body, { "content-type": type });
      const found = await client.get("/bucket/typed");
      const { "content-type": said, "content-length": length } = found.headers;
      expect([said, found.text, length]).toEqual([type, body, String(body.length)]);
    }
  }
});

test("who waits for a word to go on gets it, or is refused without a body", async () => {
  const expecting = { expect: "100-continue", "content-length": "4" };
  const connection = await world.connect();
  connection.write(headerText(signed("PUT", "/bucket/continued", expecting, "UNSIGNED-PAYLOAD")));
  expect(await connection.statuses(1)).toEqual([100]);
  connection.write("text");
  expect(await connection.statuses(2)).toEqual([100, 200]);
  connection.socket.destroy();
});

test.each([4, 5_000_000])(
  "after a refusal without the body of %d bytes, nobody can tell a body from a request",
  async (size) => {
    const expecting = { expect: "100-continue", "content-length": String(size) };
    const refused = await world.connect();
    refused.write(headerText(signed("PUT", "/none/key", expecting, "UNSIGNED-PAYLOAD")));
    const text = await refused.closed();
    expect(text.match(/HTTP\/1.1 \d+/g)).toEqual(["HTTP/1.1 404"]);
  },
);

test("a connection goes on after a refusal, unless too much of a body is left", async () => {
  for (const [size, statuses] of [
    [500_000, [404, 200]],
    [5_000_000, [404]],
  ] as const) {
    const connection = await world.connect();
    const length = { "content-length": String(size) };
    const put = signed("PUT", "/none/key", length, "UNSIGNED-PAYLOAD");
    connection.write(headerText(put), Buffer.alloc(size), headerText(signed("GET", "/bucket")));
    expect(await connection.statuses(2)).toEqual(statuses);
    connection.socket.destroy();
  }
});

test("a body that was refused in its middle does not hold up what follows", async () => {
  const connection = await world.connect();
  const body = Buffer.alloc(900_000);
  const headers = {
    "content-length": String(body.byteLength),
    "x-amz-decoded-content-length": "9",
  };
  const put = signed("PUT", "/bucket/key", headers, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD");
  connection.write(headerText(put), body, headerText(signed("GET", "/bucket")));
  expect(await connection.statuses(2)).toEqual([400, 200]);
  connection.socket.destroy();
});

test("requests that are sent without waiting for answers are carried out in their order", async () => {
  const connection = await world.connect();
  const length = { "content-length": "4" };
  for (const key of ["1", "2", "3"]) {
    const path = `/bucket/pipelined-${key}`;
    connection.write(headerText(signed("PUT", path, length, "UNSIGNED-PAYLOAD")), "text");
    connection.write(headerText(signed("GET", path)), headerText(signed("DELETE", path)));
    connection.write(headerText(signed("GET", path)));
  }
  const each = [200, 200, 204, 404];
  expect(await connection.statuses(12)).toEqual([...each, ...each, ...each]);
  connection.socket.destroy();
});

test("whoever sends ever more requests without waiting for answers is cut off", async () => {
  const connection = await world.connect();
  connection.write("GET / HTTP/1.1\r\nhost: x\r\n\r\n".repeat(1_000));
  await connection.closed();
  expect((await connection.statuses(1_000)).length).toBeLessThan(1_000);
  expect((await world.client().get("/")).outcome).toBe("200");
});

describe("clients that are slow", () => {
  // The server hangs up first, and a client that does not mind would keep the connection.
  test("with their headers are told so, and cut off though they go on", async () => {
    const impatient = await HttpWorld.start({ headersMs: 200, lingerMs: 200 });
    const connection = await impatient.connect({ allowHalfOpen: true });
    connection.write("GET /bucket HTTP/1.1\r\nx-slow: ");
    const sending = setInterval(() => connection.write("x"), 20);
    const text = await connection.closed().finally(() => clearInterval(sending));
    expect(text).toMatch(/^HTTP\/1.1 400 .*<Code>RequestTimeout<\/Code>/s);
    await impatient.close();
  });

  test("to read are not read ahead for, and still get everything", async () => {
    const size = STRIPES * STRIPE_BYTES;
    await world.client().put("/bucket/large", Buffer.alloc(size));
    const readCount = countStripes(world);
    const slow = await world.connect();
    slow.socket.pause();
    slow.write(headerText(signed("GET", "/bucket/large")));
    // Meanwhile another gets all of it, so there was time for that.
    expect((await world.client().get("/bucket/large")).bytes.byteLength).toBe(size);
    expect(readCount() - STRIPES).toBeLessThan(STRIPES);
    slow.socket.resume();
    let received = 0;
    await new Promise<void>((resolve) => {
      slow.socket.on("data", ({ byteLength }: Buffer) => {
        received += byteLength;
        if (received > size) resolve();
      });
    });
    expect(readCount()).toBe(2 * STRIPES);
    slow.socket.destroy();
  });

  test("and read nothing at all are cut off", async () => {
    const impatient = await HttpWorld.start({ unreadMs: 200 });
    const size = STRIPES * STRIPE_BYTES;
    await impatient.caller().put("/bucket/large", Buffer.alloc(size));
    const letGo = untilLetGo(impatient);
    const connection = await impatient.connect();
    connection.socket.pause();
    connection.write(headerText(signed("GET", "/bucket/large")));
    await letGo;
    connection.socket.resume();
    expect((await connection.closed()).length).toBeLessThan(size);
    await impatient.close();
  });
});

/** How many stripes were read since. */
function countStripes({ gateway: { client } }: HttpWorld): () => number {
  let count = 0;
  const operate = client.operate.bind(client);
  client.operate = (at, ...others) => {
    if (at.pool === DATA_POOL) count += 1;
    return operate(at, ...others);
  };
  return () => count;
}

/** Resolves when a read of an object has ended, in whatever way. */
function untilLetGo({ gateway: { readers } }: HttpWorld): Promise<void> {
  return new Promise((resolve) => {
    const held = readers.held.bind(readers);
    readers.held = async function* (read, pieces) {
      try {
        yield* held(read, pieces);
      } finally {
        resolve();
      }
    };
  });
}

// Its connection is idle only when the others were closed already, and stays for as long as keep-alive lasts.
test("what is being answered when the gateway stops is answered, and then it stops", async () => {
  const stopping = await HttpWorld.start();
  await stopping.client().put("/bucket/key", Buffer.alloc(20_000_000, "x"));
  const connection = await stopping.connect();
  const get = httpRequest("GET", `http://${stopping.host}/bucket/key`);
  connection.write(headerText(signV4(get, { ...ALICE, nowMs: Date.now() })));
  expect(await connection.statuses(1)).toEqual([200]);
  const closing = stopping.close();
  const late = new Promise((resolve) => setTimeout(resolve, 2_000, "late"));
  const closed = await Promise.race([connection.closed(), late]);
  connection.socket.destroy();
  await closing;
  expect(closed).not.toBe("late");
  expect(connection.text.length).toBeGreaterThan(20_000_000);
});

test("requests pipelined behind a 503 get 503 at once, and later ones are served", async () => {
  const connection = await world.connect();
  const request = headerText(signed("GET", "/bucket/missing"));
  world.gateway.client.loseAnswerTo(() => true);
  connection.write(request.repeat(3));
  await connection.statuses(3);
  connection.write(request);
  expect(await connection.statuses(4)).toEqual([503, 503, 503, 404]);
  connection.socket.destroy();
});
