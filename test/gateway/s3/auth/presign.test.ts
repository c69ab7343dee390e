import { expect, test } from "vitest";
import { presignUrl } from "../../../../client/s3/protocol/signing.ts";
import { decodeUri } from "../../../../client/s3/protocol/uri.ts";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { Authenticator } from "../../../../gateway/s3/auth/authenticator.ts";
import { EXAMPLE_CREDENTIALS } from "./signer.ts";

const nowMs = Date.UTC(2013, 4, 24);
const GET = { method: "GET", expiresSeconds: 86_400, nowMs };

test("computes the signature of AWS's documented example", () => {
  // The example is virtual-hosted-style, so its key takes the place of the bucket.
  const request = {
    ...GET,
    endpoint: "https://examplebucket.s3.amazonaws.com",
    bucket: "test.txt",
  };
  expect(presignUrl(request, EXAMPLE_CREDENTIALS)).toContain(
    "&X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404",
  );
});

test.each(["a b+c%2F?#&", "grüße/😀", "a/../b", "./a", "/a//b/", "a\\b\n"])(
  "a URL for the key %j survives a browser and a proxy that strips a prefix",
  (key) => {
    const query = { "response-content-disposition": `attachment; filename="${key}"` };
    const request = { ...GET, endpoint: "https://s3.example/storage/", bucket: "b", key, query };
    const { pathname, search } = new URL(presignUrl(request, EXAMPLE_CREDENTIALS));
    const authenticator = new Authenticator({
      findKey: () => ({ secretKey: new Secret(EXAMPLE_CREDENTIALS.secretKey) }),
      publicUrls: [{ isSecure: true, host: "s3.example", pathPrefix: "/storage" }],
    });
    const received = {
      method: "GET",
      rawPath: pathname.slice("/storage".length),
      rawQuery: search.slice(1),
      headers: { host: "127.0.0.1:9000" },
      remoteAddress: "",
    };
    expect(decodeUri(received.rawPath)).toBe(`/b/${key}`);
    expect(authenticator.authenticate(received, { nowMs, hostBucket: undefined }).accessKey).toBe(
      EXAMPLE_CREDENTIALS.accessKey,
    );
  },
);
