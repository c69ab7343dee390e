import { expect, test } from "vitest";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { callIndex, failureToError, isIndexError } from "../../../gateway/store/operation.ts";
import { FakeClient, FakeClock, FakeCluster, INDEX_POOL } from "./fake-cluster.ts";

const AT = { pool: INDEX_POOL, object: "index.b.0" };

test("distinguishes index errors from OSD failures", async () => {
  const client = new FakeClient(new FakeCluster(new FakeClock()));
  const indexError = await callIndex(client, AT, indexClass.header, {}).catch(
    (error: unknown) => error,
  );
  expect(isIndexError(indexError, "BUSY", "GONE")).toBe(true);
  expect(isIndexError(indexError, "BUSY")).toBe(false);
  const unknown = { ...indexClass.header, method: "none" };
  const failure = await callIndex(client, AT, unknown, {}).catch((error: unknown) => error);
  expect(failure).toMatchObject({
    code: "REMOTE_FAILED",
    message: expect.stringContaining("NO_CLASS"),
  });
});

test("reports a full OSD as CLUSTER_FULL", () => {
  const failure = { code: "FULL", step: 0, detail: "osd.3" } as const;
  expect(failureToError(failure, AT)).toMatchObject({
    code: "CLUSTER_FULL",
    cause: { message: expect.stringContaining("osd.3") },
  });
});
