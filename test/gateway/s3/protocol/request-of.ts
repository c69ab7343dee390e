import type { HttpRequest } from "../../../../gateway/s3/protocol/http-request.ts";

/** From a request line as "GET /bucket?acl". */
export function requestOf(line: string, headers: Record<string, string> = {}): HttpRequest {
  const [method = "", target = ""] = line.split(" ");
  const [rawPath = "", ...rawQuery] = target.split("?");
  const all = { host: "localhost", ...headers };
  return { method, rawPath, rawQuery: rawQuery.join("?"), headers: all, remoteAddress: "::1" };
}
