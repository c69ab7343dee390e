/**
 * Invariant G41, for every operation, query parameter and request header of the installed AWS SDK.
 * If this fails after an update of the SDK, implement the addition, refuse it, or list it below.
 */
import * as sdk from "@aws-sdk/client-s3";
import { expect, test } from "vitest";
import { HANDLERS } from "../../../../gateway/s3/handlers/operations.ts";
import { routeRequest } from "../../../../gateway/s3/protocol/route.ts";
import { ENABLE_VERSIONING, startBucket } from "../handlers/gateway-fixture.ts";
import { completionXml, type S3Caller, startOnePartUpload } from "../handlers/s3-caller.ts";
import { requestOf } from "./fixture.ts";

/** Options that the gateway ignores, as `option` or `Operation option`. */
const HARMLESS = [
  // These features cannot be enabled: requester pays, MFA delete, annotations, and restores.
  "x-amz-request-payer",
  "x-amz-mfa",
  "x-amz-object-annotation-directive",
  "x-amz-optional-object-attributes",
  // This affects only the cost at AWS.
  "x-amz-server-side-encryption-bucket-key-enabled",
  // These satisfy or skip checks that Kelp does not make.
  "x-amz-bucket-object-lock-token",
  "x-amz-skip-destination-validation",
  "ListParts x-amz-server-side-encryption-customer-algorithm",
  "ListParts x-amz-server-side-encryption-customer-key",
  "ListParts x-amz-server-side-encryption-customer-key-md5",
];
/** Implemented options whose effect needs a state or a second option that this test lacks. */
const TESTED_ELSEWHERE = [
  "x-amz-bypass-governance-retention",
  "ListMultipartUploads ?upload-id-marker",
];

/** Values for the options that ignore an invalid one. */
const VALUES: readonly (readonly [RegExp, (nowMs: number) => string])[] = [
  [/if-none-match$/, () => "*"],
  [/if-modified-since$/, (nowMs) => new Date(nowMs).toUTCString()],
  [/if-unmodified-since$/, () => new Date(0).toUTCString()],
  [/^range$/, () => "bytes=0-0"],
  [/fetch-owner$|object-lock-enabled$/, () => "true"],
];

/** For the operations that parse their body before they read their options. */
const BODIES: Record<string, string> = {
  PutObjectLegalHold: "<LegalHold><Status>ON</Status></LegalHold>",
  PutObjectRetention: "<Retention/>",
  PutObjectTagging: "<Tagging><TagSet/></Tagging>",
};
const ENABLE_LOCK =
  "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

type Traits = { httpHeader?: string; httpPrefixHeaders?: string; httpQuery?: string };
type Schema<T, Rest extends unknown[]> = [kind: number, space: string, name: string, T, ...Rest];
type Structure = Schema<unknown, [names: string[], members: unknown[], requiredCount?: number]>;
type OperationSchema = Schema<{ http: [string, string] }, [input: () => Structure]>;
const OPERATION_KIND = 9;

/** Returns a header's name, or "?" and a parameter's name. */
function optionOf(member: unknown): string[] {
  const traits: Traits = Array.isArray(member) ? member[1] : {};
  const { httpHeader, httpPrefixHeaders: prefix, httpQuery } = traits;
  if (httpQuery) return [`?${httpQuery}`];
  return prefix ? [`${prefix}name`] : httpHeader ? [httpHeader.toLowerCase()] : [];
}

const OPERATIONS = Object.values<unknown>(sdk)
  .filter((value): value is OperationSchema => Array.isArray(value) && value[0] === OPERATION_KIND)
  .map(([, , name, { http }, input]) => {
    const [, , , , names, members, requiredCount = 0] = input();
    const bucket = name === "CreateBucket" ? "/new" : names.includes("Bucket") ? "/bucket" : "";
    return {
      name,
      method: http[0],
      url: bucket + http[1].replace("{Key+}", "key"),
      options: members.flatMap(optionOf),
      required: members.slice(0, requiredCount).flatMap(optionOf),
    };
  });
type SdkOperation = (typeof OPERATIONS)[number];

async function readState(alice: S3Caller) {
  const responses = [
    await alice.get("/bucket?versions"),
    await alice.get("/bucket/key"),
    await alice.get("/new?versioning"),
  ];
  return JSON.stringify(responses.map(({ text, headers }) => [text, headers]));
}

/** Sends the operation to a new bucket, with its required options and `probed`. */
async function run({ name, method, url, required }: SdkOperation, probed?: string) {
  const fixture = await startBucket("key", "source");
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  if (/Retention|LegalHold/.test(name)) await alice.put("/bucket?object-lock", ENABLE_LOCK);
  const needsUpload = required.includes("?uploadId");
  const upload = needsUpload ? await startOnePartUpload(alice, "/bucket/key") : undefined;
  const valid: Record<string, string | undefined> = {
    "?uploadId": upload?.path.split("=")[1],
    "x-amz-copy-source": "bucket/source",
    "x-amz-object-attributes": "ETag,ObjectParts",
  };
  const options = new Map(required.map((option) => [option, valid[option] ?? "1"]));
  if (name === "CopyObject")
    for (const kind of ["metadata", "tagging"]) options.set(`x-amz-${kind}-directive`, "REPLACE");
  if (probed !== undefined) {
    const [, value] = VALUES.find(([pattern]) => pattern.test(probed)) ?? [];
    options.set(probed, value?.(fixture.clock.wallMs()) ?? "invalid");
  }
  let path = url.includes("?") ? url : `${url}?`;
  const headers: Record<string, string> = {};
  for (const [option, value] of options) {
    if (option.startsWith("?")) path += `&${option.slice(1)}=${value}`;
    else headers[option] = value;
  }
  const body = name === "CompleteMultipartUpload" ? upload?.completion : BODIES[name];
  const response = await alice.send(method, path, body, headers);
  if (name === "CreateMultipartUpload" && response.status === 200) {
    const started = `/bucket/key?uploadId=${response.one("UploadId")}`;
    const { etag } = await alice.put(`${started}&partNumber=1`, "part");
    await alice.post(started, completionXml([{ number: 1, etag }]));
  }
  expect(fixture.errors).toEqual([]);
  const state = await readState(alice);
  return {
    status: response.status,
    state,
    effects: JSON.stringify([response.status, response.headers, response.text, state]),
    route: () => routeRequest(requestOf(`${method} ${path}`, headers), []).operation,
  };
}

test("finds every command of the SDK, and every listed option", () => {
  const commands = Object.keys(sdk).filter((name) => /^[A-Z]\w+Command$/.test(name));
  expect(OPERATIONS.map(({ name }) => `${name}Command`).sort()).toEqual(commands.sort());
  const all = OPERATIONS.flatMap(({ name, options }) =>
    options.flatMap((option) => [option, `${name} ${option}`]),
  );
  expect(all).toEqual(expect.arrayContaining([...HARMLESS, ...TESTED_ELSEWHERE]));
});

test.each(OPERATIONS.filter(({ name }) => !(name in HANDLERS)))(
  "$name does not run as another operation",
  async (operation) => {
    const { status, state, route } = await run(operation);
    const idle = { name: "ListBuckets", method: "GET", url: "/", options: [], required: [] };
    expect(state).toBe((await run(idle)).state);
    // WriteGetObjectResponse is refused as a POST to a bucket without a form.
    if (operation.name === "WriteGetObjectResponse") expect(status).toBe(412);
    else if (status !== 501) expect(route()).toBe(operation.name.replace(/^List(.*)s$/, "Get$1"));
  },
);

test.each(OPERATIONS.filter(({ name }) => name in HANDLERS))(
  "$name ignores only harmless options",
  async (operation) => {
    const { name, options } = operation;
    const { status, effects, route } = await run(operation);
    expect([route(), status < 500]).toEqual([name, true]);
    // An option has an effect only if two runs without it are alike.
    expect((await run(operation)).effects).toBe(effects);
    const listed = [...HARMLESS, ...TESTED_ELSEWHERE];
    const ignored = [];
    for (const option of options) {
      if (listed.includes(option) || listed.includes(`${name} ${option}`)) continue;
      if ((await run(operation, option)).effects === effects) ignored.push(option);
    }
    expect(ignored).toEqual([]);
  },
  60_000,
);
