/** The endpoints outside of any account: TempAuth, /info, /healthcheck and /crossdomain.xml. */

import { encodeUri } from "../../client/s3/protocol/uri.ts";
import { RELEASE } from "../../cluster/map/build.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import { MAX_UPLOAD_BYTES } from "../s3/handlers/put-object.ts";
import { MAX_KEY_BYTES } from "../s3/protocol/names.ts";
import {
  findPublicUrl,
  formatPublicUrl,
  type HttpRequest,
  isSecureRequest,
} from "../s3/protocol/request.ts";
import { MAX_MANIFEST_SEGMENTS } from "../service/static-manifest.ts";
import { STORAGE_POLICY } from "./account.ts";
import { MAX_FAILURES } from "./bulk-report.ts";
import { MAX_DELETES } from "./delete-object.ts";
import type { SwiftGateway } from "./gateway.ts";
import { MAX_DYNAMIC_SEGMENTS } from "./large-objects.ts";
import { MAX_LISTING_LIMIT, MAX_SCANNED_ENTRIES } from "./listing.ts";
import { MAX_MANIFEST_BYTES } from "./manifest.ts";
import { MAX_CONTAINER_NAME_BYTES } from "./names.ts";
import type { ServiceOperation } from "./route.ts";
import {
  MAX_META_COUNT,
  MAX_META_NAME_BYTES,
  MAX_META_TOTAL_BYTES,
  MAX_META_VALUE_BYTES,
} from "./settings.ts";
import { TOKEN_LIFETIME_SECONDS } from "./temp-auth.ts";
import { DIGESTS, TEMP_URL_METHODS } from "./temp-url.ts";

/** The body of /crossdomain.xml, which allows no domain. */
const CROSS_DOMAIN_POLICY = `<?xml version="1.0"?>
<!DOCTYPE cross-domain-policy SYSTEM "http://www.adobe.com/xml/dtds/cross-domain-policy.dtd" >
<cross-domain-policy>
<site-control permitted-cross-domain-policies="none"/>
</cross-domain-policy>`;

type ServiceHandler = (gateway: SwiftGateway, request: HttpRequest) => S3Response;

export const SERVICE_HANDLERS: Readonly<Record<ServiceOperation, ServiceHandler>> = {
  Authenticate: authenticate,
  Info: (gateway) => ({
    status: 200,
    headers: {
      "content-type": "application/json",
      "access-control-allow-origin": "*",
      allow: "HEAD, GET, OPTIONS",
    },
    body: JSON.stringify(listCapabilities(gateway)),
  }),
  Healthcheck: () => ({ status: 200, body: "OK" }),
  CrossDomain: () => ({
    status: 200,
    headers: { "content-type": "application/xml" },
    body: CROSS_DOMAIN_POLICY,
  }),
};

function authenticate(
  { swift, clock, publicUrls }: SwiftGateway,
  request: HttpRequest,
): S3Response {
  const { host = "localhost", ...headers } = request.headers;
  const { token, account } = swift.tempAuth.issueToken(
    headers["x-auth-user"] ?? headers["x-storage-user"] ?? "",
    headers["x-auth-key"] ?? headers["x-storage-pass"] ?? "",
    clock.wallMs(),
  );
  const direct = { isSecure: isSecureRequest(request, undefined), host, pathPrefix: "" };
  const base = formatPublicUrl(findPublicUrl(publicUrls, host) ?? direct);
  return {
    status: 200,
    headers: {
      "x-storage-url": `${base}/v1/${encodeUri(account)}`,
      "x-auth-token": token,
      "x-storage-token": token,
      "x-auth-token-expires": String(TOKEN_LIFETIME_SECONDS),
      "cache-control": "no-store",
    },
  };
}

/** Returns the body of /info. Clients assume that a feature works if its section is present. */
function listCapabilities({ swift }: SwiftGateway): object {
  const digests = { allowed_digests: Object.keys(DIGESTS) };
  return {
    swift: {
      max_file_size: MAX_UPLOAD_BYTES,
      max_container_name_length: MAX_CONTAINER_NAME_BYTES,
      max_object_name_length: MAX_KEY_BYTES,
      max_meta_name_length: MAX_META_NAME_BYTES,
      max_meta_value_length: MAX_META_VALUE_BYTES,
      max_meta_count: MAX_META_COUNT,
      max_meta_overall_size: MAX_META_TOTAL_BYTES,
      account_listing_limit: MAX_LISTING_LIMIT,
      container_listing_limit: MAX_LISTING_LIMIT,
      account_autocreate: true,
      allow_account_management: false,
      strict_cors_mode: true,
      policies: [{ name: STORAGE_POLICY, aliases: STORAGE_POLICY, default: true }],
    },
    kelp: { version: RELEASE, max_scanned_entries: MAX_SCANNED_ENTRIES },
    tempauth: { account_acls: false },
    ...(swift.keystone !== undefined && { keystoneauth: {} }),
    account_quotas: {},
    container_quotas: {},
    bulk_delete: { max_deletes_per_request: MAX_DELETES, max_failed_deletes: MAX_FAILURES },
    bulk_upload: { max_failed_extractions: MAX_FAILURES },
    crossdomain: {},
    dlo: { max_segments: MAX_DYNAMIC_SEGMENTS },
    slo: {
      max_manifest_segments: MAX_MANIFEST_SEGMENTS,
      max_manifest_size: MAX_MANIFEST_BYTES,
      min_segment_size: 1,
    },
    formpost: digests,
    tempurl: { methods: TEMP_URL_METHODS, ...digests },
    object_versioning: {},
    versioned_writes: { allowed_flags: ["x-versions-location", "x-history-location"] },
  };
}
