import { createHmac } from "node:crypto";
import { describe, expect, test } from "vitest";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { Authenticator } from "../../../../gateway/s3/auth/authenticator.ts";
import type { HttpRequest } from "../../../../gateway/s3/protocol/request.ts";
import { withCode } from "../protocol/fixture.ts";
import { EXAMPLE_CREDENTIALS, httpRequest, presignV4, signV2, signV4 } from "./signer.ts";

const { accessKey, secretKey } = EXAMPLE_CREDENTIALS;
const nowMs = Date.UTC(2013, 4, 24);
const signing = { ...EXAMPLE_CREDENTIALS, nowMs };
const [SOON, FOREVER] = [nowMs / 1_000 + 60, 9_999_999_999];
const findKey = () => ({ secretKey: new Secret(secretKey) });
const publicUrls = [{ isSecure: true, host: "proxy", pathPrefix: "/files" }];
const authenticator = new Authenticator({ findKey, publicUrls });
const encode = encodeURIComponent;
const sha1 = (text: string) => createHmac("sha1", secretKey).update(text).digest("base64");

const authenticate = (request: HttpRequest, hostBucket?: string) =>
  authenticator.authenticate(request, { nowMs, hostBucket });

/** Returns a request for `target`, which must have a query, with the signature of `text`. */
function link(text: string, target: string, expires = SOON): HttpRequest {
  const login = `AWSAccessKeyId=${accessKey}&Expires=${expires}&Signature=${encode(sha1(text))}`;
  return httpRequest(text.slice(0, 3), `http://host${target}&${login}`);
}

describe("a Version 2 link", () => {
  const download = `GET\n\n\n${SOON}\n/app/a?response-content-disposition=`;

  test("cannot hide its signed lines in a header", () => {
    const text = `${download}a\n\n${FOREVER}\n/payroll/b`;
    const target = `/payroll/b?content-md5=${encode(`${download.slice(4)}a`)}`;
    expect(() => authenticate(link(text, target, FOREVER))).toThrow(withCode("InvalidArgument"));
  });

  test("cannot hide its signed lines in a parameter", () => {
    const [resource, rest] = ["/payroll?policy&response-content-language=", `\n${SOON}\n/app/a`];
    const request = link(
      `PUT\n\n\n${FOREVER}\n${resource}${rest}`,
      resource + encode(rest),
      FOREVER,
    );
    expect(() => authenticate(request)).toThrow(withCode("InvalidArgument"));
  });

  test.each([
    `${encode("x-amz-acl:private\nx-amz-tagging")}=${encode("a=b:c")}`,
    `x-amz-acl=${encode("private\nx-amz-tagging:a=b:c")}`,
    `x-amz-acl=private&${encode("x-amz-tagging:a=b")}=c`,
  ])("cannot shed its signed headers: %s", (query) => {
    const text = `PUT\n\n\n${SOON}\nx-amz-acl:private\nx-amz-tagging:a=b:c\n/app/a`;
    const signed = link(text, "/app/a?x-amz-acl=private&x-amz-tagging=a%3Db:c");
    expect(authenticate(signed).headers).toMatchObject({ "x-amz-tagging": "a=b:c" });
    expect(() => authenticate(link(text, `/app/a?${query}`))).toThrow(withCode("InvalidArgument"));
  });

  test("cannot shed its version, but may have an ampersand in a file name", () => {
    const send = (value: string) =>
      authenticate(link(download + value, `/app/a?response-content-disposition=${encode(value)}`));
    expect(send("Q&A=versions&acl.pdf")).toMatchObject({ accessKey });
    expect(() => send("a&versionId=1")).toThrow(withCode("InvalidArgument"));
  });

  test("for a folder is not valid for the key without the slash", () => {
    const text = `GET\n\n\n${SOON}\n/app/a/`;
    expect(authenticate(link(text, "/a/?"), "app")).toMatchObject({ accessKey });
    expect(() => authenticate(link(text, "/a?"), "app")).toThrow(withCode("SignatureDoesNotMatch"));
  });

  test("cannot gain a subresource", () => {
    const request = link(`GET\n\n\n${SOON}\n/`, "/?usage");
    expect(() => authenticate(request)).toThrow(withCode("SignatureDoesNotMatch"));
  });
});

describe("a Version 4 link", () => {
  const presign = (url: string) => presignV4(httpRequest("PUT", url), signing, 60);

  test("cannot repeat a parameter, because the order is not signed", () => {
    const request = presign("http://host/app/a?uploadId=2&uploadId=1");
    expect(() => authenticate(request)).toThrow(withCode("InvalidArgument"));
  });

  test("keeps the content type in its query", () => {
    const request = presign("http://host/app/a?content-type=image%2Fpng");
    const send = (type: string) =>
      authenticate({ ...request, headers: { ...request.headers, "content-type": type } });
    expect(send("image/png")).toMatchObject({ accessKey });
    expect(() => send("text/html")).toThrow(withCode("SignatureDoesNotMatch"));
  });

  test("for a virtual host cannot become path-style through a second port", () => {
    const send = (signedHost: string, host: string) => {
      const request = presign(`http://${signedHost}/payroll/a`);
      return authenticate({ ...request, headers: { ...request.headers, host } });
    };
    expect(send("app.host", "app.host:80")).toMatchObject({ accessKey });
    for (const host of ["app.host:9000:80", "app.host:9000:443"])
      expect(() => send("app.host:9000", host)).toThrow(withCode("SignatureDoesNotMatch"));
  });

  test("is not valid for a bucket that is named like the proxy's prefix", () => {
    const request = presign("http://proxy/files/app/a");
    expect(authenticate({ ...request, rawPath: "/app/a" })).toMatchObject({ accessKey });
    expect(() => authenticate(request)).toThrow(withCode("SignatureDoesNotMatch"));
    const inFiles = { ...presign("http://proxy/files/files/a"), rawPath: "/files/a" };
    expect(authenticate(inFiles)).toMatchObject({ accessKey });
  });
});

const dated = httpRequest("PUT", "http://host/app/a", {
  date: "Fri, 24 May 2013 00:00:00 GMT",
  "x-amz-copy-source": "app/a,b",
});

test.each([
  ["2", signV2(dated, signing)],
  ["4", signV4(dated, signing)],
])("handlers get a list in the form that Version %s has signed", (_, request) => {
  const headers = { ...request.headers, "x-amz-copy-source": "app/a, b" };
  expect(authenticate({ ...request, headers }).headers["x-amz-copy-source"]).toBe("app/a,b");
});

const POLICY = btoa('{"expiration":"2013-05-25T00:00:00Z","conditions":[{"bucket":"app"}]}');

function formOf(policy: string) {
  const fields = { awsaccesskeyid: accessKey, policy, signature: sha1(POLICY) };
  return { fields: new Map(Object.entries(fields)), bucket: "app", nowMs };
}

test("a POST policy cannot have characters that the signature covers only in part", () => {
  const policy = String.fromCharCode(0x100 + POLICY.charCodeAt(0)) + POLICY.slice(1);
  expect(() => authenticator.authenticateForm(formOf(policy))).toThrow(
    withCode("InvalidPolicyDocument"),
  );
});

test("Version 2 can be turned off in headers, URLs and forms", () => {
  let isAllowed = true;
  const switched = new Authenticator({ findKey, allowsV2: () => isAllowed });
  const send = (request: HttpRequest) =>
    switched.authenticate(request, { nowMs, hostBucket: undefined });
  const attempts = [
    () => send(signV2(dated, signing)),
    () => send(link(`GET\n\n\n${SOON}\n/app/a`, "/app/a?")),
    () => switched.authenticateForm(formOf(POLICY)),
  ];
  for (const attempt of attempts) expect(attempt()).toMatchObject({ scheme: "v2" });
  isAllowed = false;
  for (const attempt of attempts) expect(attempt).toThrow(withCode("InvalidRequest"));
  expect(send(signV4(dated, signing))).toMatchObject({ scheme: "v4" });
});
