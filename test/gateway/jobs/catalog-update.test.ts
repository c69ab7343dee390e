import { expect, test } from "vitest";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { updateCatalog } from "../../../gateway/jobs/catalog-update.ts";
import { BucketCatalog } from "../../../gateway/store/bucket-catalog.ts";
import { bucketObjectName } from "../../../gateway/store/bucket-record.ts";
import { markStep } from "../../../gateway/store/marks.ts";
import { attributesOf, operateOrThrow } from "../../../gateway/store/operation.ts";
import { ENABLE_VERSIONING, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "../store/fake-cluster.ts";

const NAME = { tenant: "", name: "bucket" };

test("L15: keeps the copy of a bucket whose record reverts during the run", async () => {
  const fixture = await startBucket();
  const { client, newId } = fixture.gateway;
  const { marker } = fixture.cluster;
  const index = { client, pool: INDEX_POOL, marker, newId, alerts: new JobAlerts() };
  const address = { pool: INDEX_POOL, object: bucketObjectName(NAME) };
  const outdated = await operateOrThrow(client, address, [{ type: "getAttributes" }]);
  await fixture.caller().put("/bucket?versioning", ENABLE_VERSIONING);
  await operateOrThrow(client, address, [markStep("catalog", true)]);
  const copy = await new BucketCatalog(index).readCopy(NAME);

  const abort = new AbortController();
  const operate: typeof client.operate = async (...request) => {
    if (!abort.signal.aborted) {
      const attributes = attributesOf(outdated.results[0]);
      await operateOrThrow(client, address, [{ type: "setAttributes", attributes }]);
      abort.abort();
    }
    return await client.operate(...request);
  };
  const list = client.list.bind(client);
  await updateCatalog({ ...index, client: { operate, list } }, abort.signal);
  expect(abort.signal.aborted).toBe(true);
  expect(await new BucketCatalog(index).readCopy(NAME)).toEqual(copy);
});
