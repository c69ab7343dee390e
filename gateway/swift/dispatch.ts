/** Authenticates a request to an account, and passes it to the handler of its operation. */
import type { RequestTrace, S3Response } from "../s3/handlers/call.ts";
import { isRead } from "../s3/protocol/request.ts";
import { isSelector } from "../s3/protocol/unknown-requests.ts";
import { runBulk } from "../ticket.ts";
import { headAccount, listContainers, postAccount } from "./account.ts";
import { SwiftCall, type SwiftRequest } from "./call.ts";
import {
  deleteContainer,
  headContainer,
  listObjects,
  postContainer,
  putContainer,
} from "./container.ts";
import { preflight } from "./cors.ts";
import { bulkDelete, deleteObject } from "./delete-object.ts";
import { extractArchive } from "./extract-archive.ts";
import { postForm } from "./form-post.ts";
import { getObject, headObject } from "./get-object.ts";
import { ANONYMOUS, type Principal } from "./principal.ts";
import { copyObject, postObject, putObject } from "./put-object.ts";
import type { StorageOperation } from "./route.ts";
import { readBoolean } from "./settings.ts";
import { unauthorized, unsupported } from "./swift-error.ts";
import { TOKEN_PREFIX } from "./temp-auth.ts";
import { verifyTempUrl } from "./temp-url.ts";

const HANDLERS = {
  ListContainers: listContainers,
  HeadAccount: headAccount,
  PostAccount: postAccount,
  ListObjects: listObjects,
  HeadContainer: headContainer,
  PutContainer: putContainer,
  PostContainer: postContainer,
  DeleteContainer: deleteContainer,
  GetObject: getObject,
  HeadObject: headObject,
  PutObject: putObject,
  CopyObject: copyObject,
  PostObject: postObject,
  DeleteObject: deleteObject,
  BulkDelete: bulkDelete,
  ExtractArchive: extractArchive,
};

const BULK_OPERATIONS = new Set<keyof typeof HANDLERS>([
  "ListContainers",
  "ListObjects",
  "BulkDelete",
  "ExtractArchive",
]);

/** Matches the headers that request an unsupported feature. Only writes are rejected for them. */
const UNSUPPORTED_HEADER =
  /^(?:x-(?:symlink-|container-sync-|container-meta-web-|account-access-control|if-delete-at|amz-)|if-match|if-unmodified-since|content-range)/;
/** Headers and query parameters that only certain writes may have (invariant G41). */
const WRITES_BY_OPTION = new Map<string, readonly StorageOperation[]>([
  ["destination", ["CopyObject"]],
  ["if-none-match", ["PutObject", "CopyObject"]],
  ["x-copy-from", ["CopyObject"]],
  ["?bulk-delete", ["BulkDelete"]],
  ["?extract-archive", ["ExtractArchive"]],
  ["?part-number", ["CopyObject"]],
  ["?version-id", ["PutObject", "CopyObject", "DeleteObject"]],
]);
const OPERATIONS_BY_MANIFEST_MODE = new Map<string, readonly StorageOperation[]>([
  ["get", ["GetObject", "HeadObject", "CopyObject", "PostObject", "DeleteObject"]],
  ["put", ["PutObject"]],
  ["delete", ["DeleteObject"]],
]);
const HARMLESS_PARAMETERS = new Set(["async", "filename", "format", "heartbeat", "inline"]);

export async function dispatch(incoming: SwiftRequest, trace?: RequestTrace): Promise<S3Response> {
  const { operation } = incoming.route;
  if (operation === "Preflight") return await preflight(incoming);
  rejectUnsupported(incoming);
  if (operation === "FormPost") return await postForm(incoming);
  const principal = await authenticate(incoming);
  const { name, holder } = principal;
  if (trace !== undefined && name !== undefined) {
    trace.user = { name };
    trace.signer = holder && { holder };
  }
  const delay = incoming.ticket.admit(principal.userId);
  if (delay !== undefined) await delay;
  const handle = () => HANDLERS[operation](new SwiftCall(incoming, principal));
  const isBulk =
    BULK_OPERATIONS.has(operation) || incoming.route.query.get("multipart-manifest") === "put";
  return await (isBulk ? runBulk(incoming.ticket, handle) : handle());
}

function authenticate(incoming: SwiftRequest): Principal | Promise<Principal> {
  const { gateway, request, route, nowMs } = incoming;
  if (route.query.has("temp_url_sig")) return verifyTempUrl(incoming);
  const token = request.headers["x-auth-token"] || request.headers["x-storage-token"];
  if (!token) return ANONYMOUS;
  const { tempAuth, keystone } = gateway.swift;
  if (token.startsWith(TOKEN_PREFIX)) return tempAuth.verifyToken(token, nowMs);
  if (keystone !== undefined) return keystone.verifyToken(token, incoming.ticket);
  throw unauthorized("The token is not a TempAuth token, and Keystone is not configured.");
}

function rejectUnsupported({ request, route: { query, operation } }: SwiftRequest): void {
  const { headers } = request;
  const mode = query.get("multipart-manifest");
  if (mode && !OPERATIONS_BY_MANIFEST_MODE.get(mode)?.includes(operation))
    throw unsupported(`In ${operation}, multipart-manifest=${mode}`);
  if (isRead(request)) return;
  const accepts = (option: string) => WRITES_BY_OPTION.get(option)?.includes(operation);
  for (const name in headers) {
    const isAccepted = accepts(name) ?? !UNSUPPORTED_HEADER.test(name);
    if (!isAccepted && headers[name]) throw unsupported(`In ${operation}, the header ${name}`);
  }
  for (const [name, value] of query) {
    const isHarmless = HARMLESS_PARAMETERS.has(name) || !isSelector(name, value);
    if (!(accepts(`?${name}`) ?? isHarmless)) throw unsupported(`In ${operation}, ${name}`);
  }
  if (readBoolean(query.get("heartbeat"))) throw unsupported("heartbeat");
  if (operation === "PutObject" && headers["x-static-large-object"] !== undefined) {
    if (mode === "put") return;
    throw unsupported("X-Static-Large-Object without multipart-manifest=put");
  }
}
