import { expect, onTestFinished, test, vi } from "vitest";
import { STRIPE_BYTES } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { httpRequest, signV4 } from "../s3/auth/signer.ts";
import { DATA_POOL } from "../store/toy-cluster.ts";
import { HttpWorld, headerText } from "./http-fixture.ts";

async function startWithTwoStripes() {
  const world = await HttpWorld.start();
  onTestFinished(() => world.close());
  await world.caller().put("/bucket/key", Buffer.alloc(STRIPE_BYTES + 1));
  const removeStripe = (index: number) => {
    const object = world.cluster.namesIn(DATA_POOL)[index] ?? "";
    return world.gateway.client.operate({ pool: DATA_POOL, object }, [{ type: "remove" }]);
  };
  return { world, removeStripe, observe: vi.spyOn(world.gateway, "observe") };
}

test("a failed read of the first stripe returns an S3 error, logged and counted", async () => {
  const { world, removeStripe, observe } = await startWithTwoStripes();
  await removeStripe(0);
  const response = await world.client().get("/bucket/key");
  expect([response.outcome, response.etag]).toEqual(["500 InternalError", ""]);
  expect(world.errors).toEqual([expect.stringContaining("NOT_FOUND")]);
  expect(observe.mock.calls).toMatchObject([[{ operation: "GetObject", status: 500 }]]);
});

test("a failed read of a later stripe resets the connection, logged and counted", async () => {
  const { world, removeStripe, observe } = await startWithTwoStripes();
  await removeStripe(1);
  await expect(world.client().get("/bucket/key")).rejects.toMatchObject({ code: "ECONNRESET" });
  expect(world.errors).toEqual([expect.stringMatching(/response aborted.*NOT_FOUND/)]);
  expect(observe).toHaveBeenLastCalledWith({ operation: "GetObject", isAborted: true });
});

test("releases the read if the client disconnects before the first stripe arrives", async () => {
  const { world } = await startWithTwoStripes();
  const connection = await world.connect();
  const released = new Promise<void>((resolve) => {
    vi.spyOn(world.gateway.readers, "held").mockImplementation(async function* () {
      try {
        connection.socket.resetAndDestroy();
        // A round trip on another connection lets the server notice the reset.
        await world.client().head("/bucket");
        for (;;) yield Buffer.alloc(1 << 16);
      } finally {
        resolve();
      }
    });
  });
  const request = httpRequest("GET", `http://${world.host}/bucket/key`);
  connection.write(
    headerText(signV4(request, { accessKey: "alice", secretKey: "alice", nowMs: Date.now() })),
  );
  await released;
  expect(world.errors).toEqual([]);
});
