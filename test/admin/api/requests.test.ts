/** The admin API's typed requests. The compiler checks the type assertions in this file. */
import { expect, expectTypeOf, test } from "vitest";
import {
  formatRequest,
  type InputOf,
  type ResultOf,
  type RouteName,
} from "../../../admin/api/requests.ts";
import { defineRoute, serve, serveAs } from "../../../admin/api/routing.ts";
import { defineOperation } from "../../../admin/core/operation.ts";
import { count, json } from "../../../admin/view/json-schema.ts";
import type { AdminClient } from "../../../csi/controller/admin-client.ts";

test.each<[RouteName, object, string, string?]>([
  ["GET /volumes", { after: undefined }, "GET /v1/volumes"],
  ["GET /volumes", { prefix: "a&b+", after: "" }, "GET /v1/volumes?prefix=a%26b%2B&after="],
  [
    "DELETE /config/:who/:name",
    { who: ":name", name: "../?#%" },
    "DELETE /v1/config/%3Aname/..%2F%3F%23%25",
  ],
  ["PATCH /volumes/:volume", { volume: "a", size: 1 }, "PATCH /v1/volumes/a", '{"size":1}'],
  ["PUT /health/mutes/:code", { code: "A" }, "PUT /v1/health/mutes/A", "{}"],
  ["POST /commands", { body: { a: 1 }, force: "true" }, "POST /v1/commands?force=true", '{"a":1}'],
])("formats %s with %j", (...[route, input, line, expectedBody]) => {
  const { method, url, body } = formatRequest(route, input);
  expect([`${method} ${url}`, body]).toEqual([line, expectedBody]);
});

test("a path parameter cannot select another route", () => {
  for (const user of [".", "..", "", undefined])
    expect(() => formatRequest("DELETE /users/:user/policy", { user })).toThrow("user");
});

/** The path parameters that are not string fields of their route's input. */
type UnboundParameter<R extends RouteName, I = InputOf<R>> = {
  [K in keyof I]-?: [I[K]] extends [never] ? K : never;
}[keyof I];
expectTypeOf<{ [R in RouteName]: UnboundParameter<R> }[RouteName]>().toBeNever();

type UntypedRoute = { [R in RouteName]: unknown extends ResultOf<R> ? R : never }[RouteName];
expectTypeOf<UntypedRoute>().toBeNever();

// These functions are only compiled.
void [checkRequests, checkDeclarations];

async function checkRequests(api: AdminClient): Promise<void> {
  const volume = await api.request("PATCH /volumes/:volume", { volume: "a", size: 1 });
  expectTypeOf(volume.size).toBeNumber();
  // @ts-expect-error: the operation's record has this field, but the response does not.
  volume.revision;
  expectTypeOf(api.request("DELETE /users/:user", { user: "a" })).resolves.toBeVoid();
  // @ts-expect-error: unknown method
  await api.request("PUT /volumes", {});
  // @ts-expect-error: missing path parameter, which is optional in the operation
  await api.request("PUT /users/:user/keys/:accessKey/policy", { user: "a", policy: "" });
  // @ts-expect-error: DELETE takes only path parameters
  await api.request("DELETE /users/:user/policy", { user: "a", accessKey: "b" });
  // @ts-expect-error: missing field
  await api.request("PATCH /volumes/:volume", { volume: "a" });
  // @ts-expect-error: wrong type
  await api.request("PATCH /volumes/:volume", { volume: "a", size: "1" });
  const query = { prefix: "a", before: "b" };
  // @ts-expect-error: unknown field in a variable
  await api.request("GET /volumes", query);
  const root = { mode: 0, owner: 0 };
  // @ts-expect-error: unknown field in a nested variable
  await api.request("POST /file-systems", { name: "a", root });
}

function checkDeclarations(): void {
  const run = async () => ({ size: 1 });
  const base = { name: "", summary: "", allow: [], input: {}, audit: "read-only", run } as const;
  const [output, renamed] = [json.object({ size: count }), json.object({ bytes: count })];
  serve(defineOperation({ ...base, output }));
  // @ts-expect-error: no output
  defineOperation(base);
  // @ts-expect-error: the result does not match the output
  defineOperation({ ...base, output: renamed });
  const internal = defineOperation({ ...base, output: "internal" });
  serveAs(internal, output, { respond: run });
  // @ts-expect-error: an internal result cannot be sent as it is
  serve(internal);
  // @ts-expect-error: the response does not match the output
  serveAs(internal, renamed, { respond: run });
  // @ts-expect-error: the response does not match the output
  defineRoute({ summary: "", input: {}, output: renamed, handle: run });
}
