/** STS, and the temporary credentials that it issues (invariant G16). */
import { createHmac, randomBytes } from "node:crypto";
import { Readable } from "node:stream";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { respond } from "../../../../gateway/http/respond.ts";
import {
  MAX_TOKEN_LENGTH,
  openSession,
  sealSession,
} from "../../../../gateway/s3/auth/session-token.ts";
import type { HttpRequest } from "../../../../gateway/s3/protocol/request.ts";
import { ServiceError } from "../../../../gateway/service-error.ts";
import { MAX_KEY_POLICY_BYTES } from "../../../../gateway/users/user.ts";
import { REQUEST_IDS } from "../../http/assembled-gateway.ts";
import { identityPolicyJson } from "../access/fixture.ts";
import {
  type Credentials,
  chunkedBody,
  httpRequest,
  keyOf,
  presignV2,
  presignV4,
  scopeOf,
  signV2,
  signV4,
  timestampOf,
} from "../auth/signer.ts";
import { type GatewayFixture, startBucket } from "./gateway-fixture.ts";
import { ClientResponse } from "./s3-caller.ts";

const DENIED = "403 AccessDenied";
const TOKEN = "x-amz-security-token";
const ASSUME = { Action: "AssumeRole" };
const FORM = { "content-type": "application/x-www-form-urlencoded; charset=utf-8" };
const ALICE = { accessKey: "alice", secretKey: "alice" };
const ALICE_KEY = { accessKey: "alice", secretKey: new Secret("alice"), createdMs: 0 };

interface Session extends Credentials {
  readonly token?: string;
}

type Fields = Record<string, string>;

/** `wait` runs when the gateway starts to read the body. */
async function send(
  { gateway }: Pick<GatewayFixture, "gateway">,
  request: HttpRequest,
  body: string | Uint8Array = "",
  wait = (): unknown => undefined,
): Promise<ClientResponse> {
  function* chunks() {
    wait();
    yield Buffer.from(body as string);
  }
  const incoming = { request, body: Readable.from(chunks(), { objectMode: false }) };
  const {
    status,
    headers = {},
    body: text = "",
  } = await respond(gateway, { ...REQUEST_IDS, ...incoming });
  return new ClientResponse({ status, headers, bytes: Buffer.from(text as string) });
}

function callSts(fixture: GatewayFixture, fields: Fields, { token, ...keys }: Session = ALICE) {
  const body = String(new URLSearchParams({ Version: "2011-06-15", ...fields }));
  const request = httpRequest("POST", "http://s3.test/", {
    ...FORM,
    ...(token && { [TOKEN]: token }),
  });
  const signing = { ...keys, nowMs: fixture.clock.wallMs(), service: "sts" };
  return send(fixture, signV4(request, signing, Buffer.from(body)), body);
}

async function startSession(fixture: GatewayFixture, fields: Fields = ASSUME, keys = ALICE) {
  const response = await callSts(fixture, fields, keys);
  expect(response.outcome).toBe("200");
  const [accessKey = "", secretKey = "", token = ""] = [
    "AccessKeyId",
    "SecretAccessKey",
    "SessionToken",
  ].map((name) => response.one(name));
  return { accessKey, secretKey, token };
}

async function callS3(
  fixture: Pick<GatewayFixture, "gateway" | "clock">,
  { token, ...keys }: Session,
  line: string,
  wait?: () => unknown,
): Promise<string> {
  const [method = "", path = ""] = line.split(" ");
  const body = method === "PUT" ? "new" : "";
  const headers = { "content-length": String(body.length), ...(token && { [TOKEN]: token }) };
  const request = httpRequest(method, `http://s3.test${path}`, headers);
  const signed = signV4(request, { ...keys, nowMs: fixture.clock.wallMs() }, Buffer.from(body));
  return (await send(fixture, signed, body, wait)).outcome;
}

test("a session works on every gateway, within its policy, until it expires", async () => {
  const fixture = await startBucket("key");
  const Policy = identityPolicyJson({ Action: "s3:GetObject" });
  const role = { RoleArn: "arn:aws:iam:::role/alice", RoleSessionName: "job" };
  const session = await startSession(fixture, {
    ...ASSUME,
    ...role,
    Policy,
    DurationSeconds: "900",
  });
  const other = { gateway: fixture.startGateway(), clock: fixture.clock };
  expect(await callS3(other, session, "PUT /bucket/key")).toBe(DENIED);
  const identity = await callSts(fixture, { Action: "GetCallerIdentity" }, session);
  expect(identity.one("Arn")).toBe("arn:aws:sts:::assumed-role/alice/job");
  fixture.clock.advance(899_000);
  expect(await callS3(other, session, "GET /bucket/key")).toBe("200");
  fixture.clock.advance(1_000);
  expect(await callS3(other, session, "GET /bucket/key")).toBe("400 ExpiredToken");
});

test("a session works with every kind of signature, and its policy applies to each", async () => {
  const fixture = await startBucket();
  const Policy = identityPolicyJson({ Resource: "arn:aws:s3:::bucket/allowed" });
  const { token, ...keys } = await startSession(fixture, { ...ASSUME, Policy });
  const signing = { ...keys, nowMs: fixture.clock.wallMs() };
  const length = { "content-length": "4" };
  const upload = async (key: string) => {
    const url = `http://s3.test/bucket/${key}`;
    const date = new Date(signing.nowMs).toUTCString();
    const plain = httpRequest("PUT", url, { ...length, date, [TOKEN]: token });
    const v2 = presignV2(plain, keys, Math.floor(signing.nowMs / 1_000) + 60);
    const chunked = signV4(
      httpRequest("PUT", url, { "x-amz-decoded-content-length": "4", [TOKEN]: token }),
      signing,
      "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
    );
    const fields = {
      key,
      bucket: "bucket",
      [TOKEN]: token,
      "x-amz-algorithm": "AWS4-HMAC-SHA256",
      "x-amz-credential": `${keys.accessKey}/${scopeOf(signing)}`,
      "x-amz-date": timestampOf(signing.nowMs),
    };
    const conditions = Object.entries(fields).map(([name, value]) => ({ [name]: value }));
    const policy = btoa(JSON.stringify({ expiration: "2100-01-01T00:00:00Z", conditions }));
    const signature = createHmac("sha256", keyOf(signing)).update(policy).digest("hex");
    const parts = Object.entries({
      ...fields,
      policy,
      "x-amz-signature": signature,
      file: "data",
    }).map(
      ([name, value]) =>
        `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`,
    );
    const form = { "content-type": "multipart/form-data; boundary=b" };
    const responses = await Promise.all([
      send(
        fixture,
        presignV4(httpRequest("PUT", `${url}?X-Amz-Security-Token=${token}`, length), signing, 60),
        "data",
      ),
      send(fixture, signV2(plain, keys), "data"),
      send(
        fixture,
        { ...httpRequest("PUT", url, length), rawQuery: `${v2.rawQuery}&${TOKEN}=${token}` },
        "data",
      ),
      send(fixture, chunked, chunkedBody(chunked, signing, { chunks: [Buffer.from("data")] })),
      send(fixture, httpRequest("POST", "http://s3.test/bucket", form), `${parts.join("")}--b--`),
    ]);
    return responses.map(({ outcome }) => outcome);
  };
  expect(await upload("allowed")).toEqual(["200", "200", "200", "200", "204"]);
  expect(await upload("denied")).toEqual(Array(5).fill(DENIED));
});

describe.each<[string, string, (fixture: GatewayFixture) => void]>([
  ["it expires", "400 ExpiredToken", ({ clock }) => clock.advance(2_000)],
  [
    "its parent key is removed",
    "403 InvalidAccessKeyId",
    (f) => f.changeUser("alice", { keys: [] }),
  ],
  [
    "its parent key is created again",
    "403 InvalidAccessKeyId",
    (f) => f.changeUser("alice", { keys: [{ ...ALICE_KEY, createdMs: 1 }] }),
  ],
  [
    "its user is suspended",
    "403 InvalidAccessKeyId",
    (f) => f.changeUser("alice", { isSuspended: true }),
  ],
  [
    "its user gets a policy",
    DENIED,
    (f) => f.changeUser("alice", { policy: identityPolicyJson({ Action: "s3:Get*" }) }),
  ],
  [
    "its parent key gets a policy",
    DENIED,
    (f) =>
      f.changeUser("alice", {
        keys: [{ ...ALICE_KEY, policy: identityPolicyJson({ Action: "s3:Get*" }) }],
      }),
  ],
])("when %s", (_, outcome, change) => {
  test("a session can neither finish nor start an upload", async () => {
    const fixture = await startBucket();
    await fixture.caller().put("/bucket/key", "old", { "x-amz-acl": "public-read" });
    const Policy = identityPolicyJson({});
    const session = await startSession(fixture, { ...ASSUME, Policy, DurationSeconds: "900" });
    fixture.clock.advance(898_000);
    expect(await callS3(fixture, session, "PUT /bucket/key", () => change(fixture))).toBe(outcome);
    expect(await callS3(fixture, session, "PUT /bucket/key")).toBe(outcome);
    expect((await fixture.caller("").get("/bucket/key")).text).toBe("old");
  });
});

test("a session cannot request another session", async () => {
  const fixture = await startBucket();
  const session = await startSession(fixture, { Action: "GetSessionToken" });
  expect(await callS3(fixture, session, "GET /bucket")).toBe("200");
  for (const Action of ["AssumeRole", "GetSessionToken"]) {
    expect((await callSts(fixture, { Action }, session)).outcome).toBe(DENIED);
  }
});

test("a token is valid only with its own key pair", async () => {
  const fixture = await startBucket();
  const [first, { token }] = [await startSession(fixture), await startSession(fixture)];
  const list = (session: Session) => callS3(fixture, session, "GET /bucket");
  expect(await list({ ...first, token })).toBe("400 InvalidToken");
  expect(await list({ ...ALICE, token })).toBe("400 InvalidToken");
  expect(await list({ ...first, token: "" })).toBe("403 InvalidAccessKeyId");
  expect(await list({ ...first, secretKey: "alice" })).toBe("403 SignatureDoesNotMatch");
});

test("a tenant's session uses the tenant's buckets, also for CORS", async () => {
  const fixture = await startBucket();
  const carol = fixture.caller("carol");
  await carol.put("/own");
  const rule = "<AllowedOrigin>*</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>";
  await carol.put(
    "/own?cors",
    `<CORSConfiguration><CORSRule>${rule}</CORSRule></CORSConfiguration>`,
  );
  const fields = { ...ASSUME, RoleArn: "arn:aws:iam::acme:role/carol" };
  const session = await startSession(fixture, fields, { accessKey: "carol", secretKey: "carol" });
  expect(await callS3(fixture, session, "PUT /own/key")).toBe("200");
  const url = `http://s3.test/own/key?X-Amz-Security-Token=${session.token}`;
  const headers = { origin: "http://web.test", "access-control-request-method": "PUT" };
  expect((await send(fixture, httpRequest("OPTIONS", url, headers))).outcome).toBe("200");
});

test("MinIO's placeholder role gives a session of the caller", async () => {
  const response = await callSts(await startBucket(), {
    ...ASSUME,
    RoleArn: "arn:xxx:xxx:xxx:xxxx",
  });
  expect(response.one("AssumedRoleId")).toBe("alice:session");
});

test("a policy may allow foreign actions, which grant nothing, but not deny them", async () => {
  const fixture = await startBucket("key");
  const foreign = [
    "s3:HeadBucket",
    "s3:ListenBucketNotification",
    "s3:GetObjectAnnotation",
    "kms:Decrypt",
    "sts:AssumeRole",
  ];
  const read = { Effect: "Allow", Action: ["s3:GetObject", ...foreign], Resource: "*" };
  const assume = (other: object) => ({
    ...ASSUME,
    Policy: JSON.stringify({ Statement: [read, other] }),
  });
  const session = await startSession(fixture, assume({ Effect: "Allow", Action: "admin:*" }));
  expect(await callS3(fixture, session, "GET /bucket/key")).toBe("200");
  expect(await callS3(fixture, session, "GET /bucket")).toBe(DENIED);
  for (const rejected of [
    { Effect: "Deny", Action: "kms:Decrypt" },
    { Effect: "Allow", NotAction: "sts:AssumeRole" },
    { Effect: "Allow", Action: "s3:GetObjects" },
  ]) {
    const { outcome } = await callSts(fixture, assume({ ...rejected, Resource: "*" }));
    expect(outcome).toBe("400 MalformedPolicyDocument");
  }
});

test("STS rejects what it does not support, in its own error format", async () => {
  const fixture = await startBucket();
  const invalid = "400 ValidationError";
  const malformed = "400 MalformedPolicyDocument";
  for (const [fields, outcome] of [
    [{ Action: "AssumeRoleWithSAML" }, "400 InvalidAction"],
    [{ Action: "constructor" }, "400 InvalidAction"],
    [{ RoleArn: "arn:aws:iam:::role/bob" }, DENIED],
    [{ "PolicyArns.member.1.arn": "arn:aws:iam::aws:policy/ReadOnly" }, invalid],
    [{ Action: "GetSessionToken", Policy: identityPolicyJson({}) }, invalid],
    [{ Version: "2010-05-08" }, invalid],
    [{ DurationSeconds: "899" }, invalid],
    [{ DurationSeconds: "43201" }, invalid],
    [{ Action: "GetSessionToken", DurationSeconds: "129601" }, invalid],
    [{ RoleSessionName: "a\nb" }, invalid],
    [{ Policy: "" }, malformed],
    [{ Policy: identityPolicyJson({ Sid: "x".repeat(MAX_KEY_POLICY_BYTES) }) }, malformed],
    [{ Policy: " ".repeat(40_000) }, "400 MaxMessageLengthExceeded"],
  ] as [Fields, string][]) {
    const response = await callSts(fixture, { ...ASSUME, ...fields });
    expect(response.outcome, Object.keys(fields).join()).toBe(outcome);
    expect(response.text).toMatch(/<ErrorResponse xmlns="https:..sts[^>]+><Error><Type>Sender/);
  }
});

test("STS needs a signature that is meant for it and covers the body", async () => {
  const fixture = await startBucket();
  const body = "Action=GetSessionToken&Version=2011-06-15";
  const request = httpRequest("POST", "http://s3.test/", FORM);
  const s3 = { ...ALICE, nowMs: fixture.clock.wallMs() };
  const sts = { ...s3, service: "sts" };
  const outcomeOf = async (signed: HttpRequest, sent = body) =>
    (await send(fixture, signed, sent)).outcome;
  const signed = signV4(request, sts, Buffer.from(body));
  expect(await outcomeOf(signed)).toBe("200");
  expect(await outcomeOf(request)).toBe(DENIED);
  expect(await outcomeOf(signed, `${body}&DurationSeconds=900`)).toBe("403 SignatureDoesNotMatch");
  expect(await outcomeOf(signed, `${body}&${body}`)).toBe("400 ValidationError");
  expect(await outcomeOf(signV4(request, sts, "UNSIGNED-PAYLOAD"))).toBe(
    "403 SignatureDoesNotMatch",
  );
  const wrongService = "400 AuthorizationHeaderMalformed";
  expect(await outcomeOf(signV4(request, s3, Buffer.from(body)))).toBe(wrongService);
  expect(await outcomeOf(signV4(httpRequest("GET", "http://s3.test/"), sts), "")).toBe(
    wrongService,
  );
});

describe("a session token", () => {
  const secret = randomBytes(32);
  const claims = { parentKey: "alice", parentDigest: "d".repeat(43), expiresAtMs: 2 ** 42 };

  test("opens at its largest size, and does not show its claims", () => {
    const large = {
      parentKey: "k".repeat(128),
      name: "n".repeat(64),
      policy: "p".repeat(MAX_KEY_POLICY_BYTES),
    };
    const token = sealSession(secret, { ...claims, ...large }, randomBytes).token.reveal();
    expect(token.length).toBeLessThan(MAX_TOKEN_LENGTH);
    expect(openSession(secret, token)).toMatchObject(large);
    expect(Buffer.from(token, "base64url").includes("pppppppp")).toBe(false);
  });

  test("does not open if it is altered, truncated or from another cluster", () => {
    const token = sealSession(secret, claims, randomBytes).token.reveal();
    const altered = [...token].flatMap((character, index) => [
      token.slice(0, index),
      `${token.slice(0, index)}${character === "A" ? "B" : "A"}${token.slice(index + 1)}`,
    ]);
    expect([...altered, `${token}=`].filter((text) => openSession(secret, text))).toEqual([]);
    expect(openSession(randomBytes(32), token)).toBeUndefined();
  });
});

test.each([
  ["its user", ASSUME, "alice"],
  ["its address before its token is verified", { Action: "AssumeRoleWithWebIdentity" }, undefined],
])("a request is charged to %s", async (_, fields, userId) => {
  const fixture = await startBucket();
  const admit = vi.spyOn(REQUEST_IDS.ticket, "admit");
  onTestFinished(() => admit.mockRestore());
  admit.mockRejectedValue(new ServiceError("THROTTLED", "over the limit"));
  expect((await callSts(fixture, fields)).outcome).toBe("503 SlowDown");
  expect(admit.mock.calls).toEqual([[userId]]);
});
