/** TempURL, and the account and container keys that it shares with FormPOST. */
import { createHmac, timingSafeEqual } from "node:crypto";
import { formatHttpDate, parseExtended } from "../../client/s3/protocol/timestamp.ts";
import { encodeUri } from "../../client/s3/protocol/uri.ts";
import { isInRange, parseIpRange } from "../../cluster/net/ip-range.ts";
import { hasLineBreak } from "../s3/auth/signed-text.ts";
import { findContainer, type SwiftRequest } from "./call.ts";
import { type Principal, resolveOwner } from "./principal.ts";
import type { SwiftRoute } from "./route.ts";
import { getContainerSettings } from "./settings.ts";
import { unauthorized, unsupported } from "./swift-error.ts";

/** The size of each digest in bytes. */
export const DIGESTS = { sha1: 20, sha256: 32, sha512: 64 };
export const TEMP_URL_METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE"];
/** Rejected in a temporary URL: they are unsigned, and would reach other objects or versions. */
const UNSIGNED_HEADERS = ["x-copy-from", "x-object-manifest"];
const UNSIGNED_PARAMETERS = ["version-id", "multipart-manifest", "bulk-delete", "extract-archive"];

export async function verifyTempUrl(incoming: SwiftRequest): Promise<Principal> {
  const { request, route, nowMs } = incoming;
  const { method, headers, remoteAddress } = request;
  const { query, key, path } = route;
  const expires = readExpiry(route);
  const prefix = query.get("temp_url_prefix");
  const addresses = query.get("temp_url_ip_range");
  const range = addresses === undefined ? undefined : parseIpRange(addresses);
  const isInScope =
    key !== "" &&
    key.startsWith(prefix ?? "") &&
    TEMP_URL_METHODS.includes(method) &&
    (addresses === undefined || (range !== undefined && isInRange(remoteAddress, range)));
  const subject = prefix === undefined ? path : `prefix:${path.slice(0, -key.length)}${prefix}`;
  if (hasLineBreak(subject)) throw unauthorized("Temp URL invalid: the path has a line break");
  const restriction = addresses === undefined ? "" : `ip=${addresses}\n`;
  const methods = method === "HEAD" ? ["HEAD", "GET", "PUT", "POST"] : [method];
  const texts = methods.map((signed) => `${restriction}${signed}\n${expires}\n${subject}`);
  const principal =
    isInScope && nowMs < expires * 1_000
      ? await findSigner(incoming, query.get("temp_url_sig") ?? "", texts)
      : undefined;
  if (principal === undefined) throw unauthorized("Temp URL invalid");
  const unsigned =
    UNSIGNED_HEADERS.find((name) => headers[name] !== undefined) ??
    UNSIGNED_PARAMETERS.find((name) => query.has(name));
  if (unsigned !== undefined) throw unsupported(`In a temporary URL, ${unsigned}`);
  return principal;
}

/** Returns Unix seconds, or 0 if the parameter is malformed. */
function readExpiry({ query }: SwiftRoute): number {
  const text = query.get("temp_url_expires") ?? "";
  return /^\d{1,11}$/.test(text) ? Number(text) : (parseExtended(text) ?? 0) / 1_000;
}

/**
 * Finds the key that signed one of `texts`. The signature acts as the account's owner for as long
 * as that key exists. A container's key gives no access to other containers.
 */
export async function findSigner(
  { gateway, route: { owner, container } }: SwiftRequest,
  signature: string,
  texts: readonly string[],
): Promise<Principal | undefined> {
  const digest = parseSignature(signature);
  if (digest === undefined) return undefined;
  const isSigner = (key: string) =>
    texts.some((text) => {
      const hmac = createHmac(digest.algorithm, Buffer.from(key, "latin1"));
      return timingSafeEqual(hmac.update(text).digest(), digest.bytes);
    });
  const { accounts, keys } = gateway.swift;
  const readAccountKeys = async () => keys.list(owner, await accounts.get(owner));
  const accountKey = (await readAccountKeys()).find(isSigner);
  if (accountKey !== undefined) {
    return {
      type: "signature",
      userId: owner,
      resolve: () => resolveOwner(gateway.users, owner),
      async revalidate() {
        if ((await readAccountKeys()).includes(accountKey)) return;
        throw unauthorized("The key that signed the request has been removed.");
      },
    };
  }
  const signed = await findContainer(gateway, owner, container);
  const key = signed && keys.list(owner, getContainerSettings(signed)).find(isSigner);
  if (signed === undefined || key === undefined) return undefined;
  return {
    type: "signature",
    userId: owner,
    resolve(_owner, bucket) {
      const isCovered =
        bucket?.id === signed.id && keys.list(owner, getContainerSettings(bucket)).includes(key);
      if (isCovered) return resolveOwner(gateway.users, owner);
      throw unauthorized("The key that signed the request is not a key of the container.");
    },
  };
}

/** A signature is either hex, or the digest's name, a colon and base64. */
function parseSignature(signature: string) {
  const colon = signature.indexOf(":");
  const name = colon < 0 ? undefined : signature.slice(0, colon);
  if (name === undefined && !/^(?:[0-9a-f]{2})+$/i.test(signature)) return undefined;
  const bytes = Buffer.from(signature.slice(colon + 1), name === undefined ? "hex" : "base64");
  const [algorithm] = Object.entries(DIGESTS).find(([, size]) => size === bytes.length) ?? [];
  return algorithm !== undefined && (name ?? algorithm) === algorithm
    ? { algorithm, bytes }
    : undefined;
}

/** Adapts the headers of a download: hides private metadata, and names the file for browsers. */
export function adaptTempUrlHeaders(route: SwiftRoute, headers: Record<string, string>): void {
  const { query, key } = route;
  for (const name in headers) {
    if (/^x-object-meta-(?!public-)/.test(name)) delete headers[name];
  }
  Object.assign(headers, { expires: formatHttpDate(readExpiry(route) * 1_000) });
  const filename = query.get("filename") || undefined;
  if (query.has("inline")) {
    headers["content-disposition"] = filename ? formatDisposition("inline", filename) : "inline";
  } else if (filename !== undefined || headers["content-disposition"] === undefined) {
    const name = filename ?? key.split("/").findLast((part) => part !== "") ?? "";
    headers["content-disposition"] = formatDisposition("attachment", name);
  }
}

function formatDisposition(type: string, filename: string): string {
  const encoded = encodeUri(filename);
  return `${type}; filename="${encoded.replaceAll("%20", " ")}"; filename*=UTF-8''${encoded}`;
}
