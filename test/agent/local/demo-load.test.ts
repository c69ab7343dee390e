import { expect, test } from "vitest";
import { DemoLoad, MAX_DEMO_MS } from "../../../agent/local/demo-load.ts";
import { S3ClientError } from "../../../client/s3/client-error.ts";
import type { S3Request } from "../../../client/s3/s3-client.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";

const REQUESTS = 600;

/** Runs a load to its time limit. Each pause is a fixed part of that limit. */
async function runLoad(fault?: "lost writes" | "lost responses") {
  const objects = new Map([["mine", Buffer.from("a user's object")]]);
  let [nowMs, sentCount] = [0, 0];
  const clock: Clock = {
    ...realClock,
    nowMs: () => nowMs,
    after(_, callback) {
      nowMs += MAX_DEMO_MS / REQUESTS;
      return realClock.after(0, callback);
    },
  };
  async function send({ method, key, body }: S3Request) {
    const stored = objects.get(key ?? "");
    if (key && method === "DELETE") objects.delete(key);
    if (key && Array.isArray(body) && !(stored && fault === "lost writes"))
      objects.set(key, body[0]);
    if (++sentCount % 4 === 0 && fault === "lost responses")
      throw new S3ClientError({ subject: "", message: "", code: "", status: 503 }, new Map());
    return { headers: {}, body: stored ?? Buffer.alloc(0) };
  }
  const load = new DemoLoad({ send, signal: new AbortController().signal }, "demo", clock);
  await load.run();
  expect(load.report).toMatchObject({ state: "finished", requests: REQUESTS });
  expect([...objects.keys()]).toEqual(["mine"]);
  return load.report.failures;
}

test("ends by itself, and deletes only its own objects", async () => {
  expect(await runLoad()).toBe(0);
});

test("counts a stale read as a failure", async () => {
  expect(await runLoad("lost writes")).toBeGreaterThan(0);
});

test("counts each failed request once, even if a failed write took effect", async () => {
  expect(await runLoad("lost responses")).toBe(REQUESTS / 4);
});
