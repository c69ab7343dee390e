import { afterAll, beforeAll, expect, test } from "vitest";
import { AdminFixture, HEALTH, json } from "./admin-fixture.ts";

let fixture: AdminFixture;
beforeAll(async () => {
  fixture = await AdminFixture.start();
});
afterAll(() => fixture.close());

test("reports buckets, usage, health and metrics", async () => {
  const settings = new Map();
  for (const name of ["one", "two"]) {
    await fixture.gateway.buckets.create({
      tenant: "",
      name,
      owner: "bob",
      bucketsMax: 2,
      settings,
    });
  }
  const names: string[] = [];
  let after = "";
  do {
    const page = json(await fixture.request("GET", `/v1/buckets${after}`));
    names.push(...page.buckets.map(({ name }: { name: string }) => name));
    after = page.next === undefined ? "" : `?after=${page.next}`;
  } while (after !== "");
  expect(names.toSorted()).toEqual(["one", "two"]);
  const usage = { objects: 0, bytes: 0 };
  expect(json(await fixture.request("GET", "/v1/buckets/one"))).toMatchObject({
    owner: "bob",
    usage,
  });
  expect(json(await fixture.request("GET", "/v1/users/bob/usage"))).toEqual(usage);
  expect(json(await fixture.request("GET", "/v1/health"))).toEqual(HEALTH);
  fixture.gateway.observe({ operation: "GetObject", status: 200, ms: 3 });
  expect((await fixture.request("GET", "/v1/metrics")).text).toContain(
    'kelp_s3_requests_total{operation="GetObject",status="200"} 1',
  );
});
