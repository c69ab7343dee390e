/**
 * The website endpoint. It maps a path to a key and reads that key as an anonymous S3 request, so
 * it serves only what the bucket's policy or the ACLs make public.
 */

import { REDIRECT_HEADER } from "../../../client/s3/protocol/object-headers.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { encodeUri } from "../../../client/s3/protocol/uri.ts";
import { cachePerBucket, readSetting } from "../../store/buckets.ts";
import { toS3Error } from "../error-mapping.ts";
import { checkKey } from "../protocol/names.ts";
import type { HttpRequest } from "../protocol/request.ts";
import { findRule, type RoutingRule, storedWebsite, type Website } from "../protocol/website.ts";
import { ApiCall, type S3Response } from "./call.ts";
import type { FoundObject } from "./find-object.ts";
import { getObject, headObject } from "./get-object.ts";

/** Range and conditional headers. They apply to the requested page, not to the error document. */
const SELECTING_HEADER = /^(?:range$|if-)/;

const getWebsite = cachePerBucket((bucket) => readSetting(bucket, "website", storedWebsite));

/** `call` must be anonymous. Client errors become HTML pages; other errors are thrown. */
export async function serveWebsite(call: ApiCall): Promise<S3Response> {
  let website: Website | undefined;
  try {
    const { method } = call.options.request;
    if (method !== "GET" && method !== "HEAD") {
      throw new S3Error("MethodNotAllowed", undefined, { headers: { allow: "GET, HEAD" } });
    }
    website = getWebsite(await call.bucket());
    if (website === undefined) throw new S3Error("NoSuchWebsiteConfiguration");
    return await servePage(call, website);
  } catch (cause) {
    const error = requireClientError(cause);
    const { status, headers, code } = error;
    if (status < 400) return { status, headers };
    const { trace } = call.options;
    if (trace !== undefined) trace.errorCode = code;
    return (website && (await serveError(call, website, status))) ?? errorPage(error);
  }
}

async function servePage(call: ApiCall, website: Website): Promise<S3Response> {
  const { key } = call;
  const { redirectAll, indexSuffix } = website;
  const rule = redirectAll === undefined ? findRule(website, key) : { redirect: redirectAll };
  if (rule !== undefined) return followRule(call, rule);
  if (key === "" || key.endsWith("/")) return await readPage(forKey(call, `${key}${indexSuffix}`));
  try {
    return await readPage(call);
  } catch (error) {
    const isDirectory = isUnreadable(error) && (await isReadable(call, `${key}/${indexSuffix}`));
    if (!isDirectory) throw error;
    return followRule(call, { redirect: { key: `${key}/`, status: 302 } });
  }
}

/** Returns undefined if no rule applies and the error document is missing or not public. */
async function serveError(
  call: ApiCall,
  website: Website,
  status: number,
): Promise<S3Response | undefined> {
  const rule = findRule(website, call.key, status);
  if (rule !== undefined) return followRule(call, rule);
  if (website.errorKey === undefined || (status !== 403 && status !== 404)) return undefined;
  try {
    return { ...(await read(forWholeKey(call, website.errorKey))), status };
  } catch (error) {
    requireClientError(error);
    return undefined;
  }
}

function readPage(call: ApiCall): Promise<S3Response> {
  return read(call, ({ metadata }) => {
    const location = metadata.headers.get(REDIRECT_HEADER);
    if (location !== undefined)
      throw new S3Error("PermanentRedirect", undefined, { headers: { location } });
  });
}

function read(call: ApiCall, inspect?: (object: FoundObject) => void): Promise<S3Response> {
  return (call.options.request.method === "HEAD" ? headObject : getObject)(call, inspect);
}

async function isReadable(call: ApiCall, key: string): Promise<boolean> {
  try {
    await headObject(forWholeKey(call, key));
    return true;
  } catch (error) {
    requireClientError(error);
    return false;
  }
}

/** A missing key is reported as 403 unless the bucket can be listed. */
function isUnreadable(error: unknown): boolean {
  return error instanceof S3Error && (error.status === 403 || error.status === 404);
}

function requireClientError(cause: unknown): S3Error {
  const error = toS3Error(cause);
  if (error?.isClientError) return error;
  throw cause;
}

function forKey(
  { options }: ApiCall,
  key: string,
  request: HttpRequest = options.request,
): ApiCall {
  checkKey(key);
  return new ApiCall({ ...options, request, route: { ...options.route, key } });
}

function forWholeKey(call: ApiCall, key: string): ApiCall {
  const kept = Object.entries(call.headers).filter(([name]) => !SELECTING_HEADER.test(name));
  return forKey(call, key, { ...call.options.request, headers: Object.fromEntries(kept) });
}

function followRule(call: ApiCall, { prefix = "", redirect }: RoutingRule): S3Response {
  const { host: ownHost = "" } = call.headers;
  const { protocol = call.isSecure ? "https" : "http", host = ownHost, status = 301 } = redirect;
  const key = redirect.key ?? `${redirect.keyPrefix ?? prefix}${call.key.slice(prefix.length)}`;
  const { rawQuery } = call.options.request;
  const query = rawQuery === "" ? "" : `?${rawQuery}`;
  return { status, headers: { location: `${protocol}://${host}/${encodeUri(key)}${query}` } };
}

/** Shows only fixed text, so that nothing from the request needs escaping. */
function errorPage({ status, code, headers }: S3Error): S3Response {
  const title = `${status} ${code}`;
  const body = `<!doctype html>\n<html lang="en"><title>${title}</title><h1>${title}</h1></html>\n`;
  const type = { "content-type": "text/html; charset=utf-8", "x-amz-error-code": code };
  return { status, headers: { ...headers, ...type }, body };
}
