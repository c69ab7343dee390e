import fastify from "fastify";
import { expect, onTestFinished, test, vi } from "vitest";
import { createBucketRoutes } from "../../../admin/api/bucket-routes.ts";
import { addRoute, type RouteContext } from "../../../admin/api/routing.ts";
import { sumBucketUsage } from "../../../admin/s3/bucket-settings.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";

test("requests for the total usage share one sum until it expires", async () => {
  onTestFinished(() => void vi.restoreAllMocks());
  const total = { objects: 1, bytes: 2, buckets: 3 };
  const sum = vi.spyOn(sumBucketUsage, "run").mockResolvedValue(total);
  const nowMs = vi.spyOn(realClock, "nowMs").mockReturnValue(0);
  const app = fastify().setValidatorCompiler(() => () => true);
  app.setSerializerCompiler(() => JSON.stringify);
  const contextOf = () => ({ caller: { role: "apiAdmin" }, session: {} });
  const name = "GET /s3/usage";
  addRoute({ app, contextOf } as unknown as RouteContext, name, createBucketRoutes()[name]);
  const get = async () => (await app.inject("/v1/s3/usage")).json();
  expect(await Promise.all([get(), get()])).toEqual([total, total]);
  expect(sum).toHaveBeenCalledTimes(1);
  nowMs.mockReturnValue(60_000);
  await get();
  expect(sum).toHaveBeenCalledTimes(2);
});
