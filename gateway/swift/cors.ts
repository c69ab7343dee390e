/** CORS, which container metadata configures. A bucket's S3 CORS rules apply only to S3 requests. */
import type { Headers, S3Response } from "../s3/handlers/call.ts";
import { findContainer, type SwiftRequest } from "./call.ts";
import { allowedMethods } from "./route.ts";
import { getContainerSettings, NO_SETTINGS } from "./settings.ts";
import { unauthorized } from "./swift-error.ts";

const PREFIX = "x-container-meta-access-control-";
const EXPOSED_HEADERS = ["etag", "x-timestamp", "x-trans-id", "x-openstack-request-id"];

/** Returns undefined unless the container allows the request's origin. */
async function findRule({ gateway, request, route: { owner, container } }: SwiftRequest) {
  const { origin } = request.headers;
  if (origin === undefined || container === "") return undefined;
  const bucket = await findContainer(gateway, owner, container);
  const settings = bucket === undefined ? NO_SETTINGS : getContainerSettings(bucket);
  const read = (name: string) => settings.get(PREFIX + name)?.split(/[ ,]+/) ?? [];
  const allowed = ["*", origin].find((each) => read("allow-origin").includes(each));
  if (allowed === undefined) return undefined;
  return { read, headers: { "access-control-allow-origin": allowed, vary: "Origin" } };
}

export async function preflight(incoming: SwiftRequest): Promise<S3Response> {
  const { origin, ...headers } = incoming.request.headers;
  const methods = allowedMethods(incoming.route);
  const allow = methods.join(", ");
  if (origin === undefined || incoming.route.container === "")
    return { status: 200, headers: { allow } };
  const rule = await findRule(incoming);
  if (rule === undefined || !methods.includes(headers["access-control-request-method"] ?? "")) {
    throw unauthorized("The container does not allow this origin or method.");
  }
  const requested = headers["access-control-request-headers"];
  const [maxAge] = rule.read("max-age");
  return {
    status: 200,
    headers: {
      ...rule.headers,
      allow,
      vary: "Origin, Access-Control-Request-Headers",
      "access-control-allow-methods": allow,
      ...(requested !== undefined && { "access-control-allow-headers": requested }),
      ...(maxAge !== undefined && { "access-control-max-age": maxAge }),
    },
  };
}

/** Returns the CORS headers to add to a response. */
export async function corsHeaders(incoming: SwiftRequest, response: S3Response): Promise<Headers> {
  const rule = await findRule(incoming);
  if (rule === undefined) return {};
  const names = Object.keys(response.headers ?? {});
  const metadata = names.filter((name) => /^x-(?:container|object)-meta-/.test(name));
  const exposed = [...EXPOSED_HEADERS, ...metadata, ...rule.read("expose-headers")];
  return { ...rule.headers, "access-control-expose-headers": exposed.join(", ") };
}
