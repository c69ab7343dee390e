import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import fastify from "fastify";
import { expect, test } from "vitest";
import { listenAt, toHttpRequest } from "../../../gateway/http/listen.ts";

test("fails with CANNOT_LISTEN if the port is in use", async () => {
  const [first, second] = [fastify(), fastify()];
  const address = await listenAt(first, "127.0.0.1:0");
  expect(address).toMatch(/^127\.0\.0\.1:[1-9]\d*$/);
  await expect(listenAt(second, address)).rejects.toMatchObject({
    code: "CANNOT_LISTEN",
    message: expect.stringContaining(address),
  });
  await first.close();
  await second.close();
});

test("keeps the path and query as sent", () => {
  const message = new IncomingMessage(new Socket());
  Object.assign(message, { method: "GET", headers: { host: "s3", "set-cookie": ["a", "b"] } });
  expect(toHttpRequest(message, "/a%2Fb//?x=%20&y?")).toEqual({
    method: "GET",
    rawPath: "/a%2Fb//",
    rawQuery: "x=%20&y?",
    headers: { host: "s3", "set-cookie": "a, b" },
    remoteAddress: "",
  });
  expect(toHttpRequest(message, "/").rawQuery).toBe("");
  for (const [target, rawPath] of [
    ["http://s3:80/a//b?c", "/a//b"],
    ["HTTPS://s3", "/"],
    ["*", "*"],
  ] as const) {
    expect(toHttpRequest(message, target)).toMatchObject({ rawPath });
  }
});

test("a failed accept does not end the process", async () => {
  await using app = fastify();
  await listenAt(app, "127.0.0.1:0");
  expect(() => app.server.emit("error", new Error("accept EMFILE"))).not.toThrow();
});
