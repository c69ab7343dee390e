/**
 * The routes for file system snapshots. Downloads follow the rules of the S3 relay (invariant A21).
 *
 * A dashboard session needs both a cookie and a secret, which the page normally sends in a header
 * (see access.ts). A browser that downloads from a link cannot add that header. The page therefore
 * first asks for a *ticket*, which is the secret encrypted for one file, and puts it in the URL. A
 * ticket works only together with the session's cookie, and for as long as the session lasts. A
 * caller with an API key needs no ticket.
 */
import { pipeline } from "node:stream/promises";
import { openJson, sealJson } from "../../gateway/http/dashboard-access.ts";
import { runOperation } from "../core/operation.ts";
import * as fs from "../files/fs-snapshots.ts";
import { json, optionalText, type Shape, text } from "../view/json-schema.ts";
import { DOWNLOAD_POLICY } from "./access.ts";
import type { AdminContext } from "./context.ts";
import { defineRoute, limitOperations, type RequestContext, serve, serveEmpty } from "./routing.ts";

const IDLE_TIMEOUT_MS = 120_000;

const { input: fileInput, summary } = fs.readSnapshotFile;
type FileInput = Shape<typeof fileInput>;

/** The additional authenticated data of a ticket, so that it decrypts only for this file. */
const scopeOf = ({ name, snapshot, path }: FileInput) => JSON.stringify([name, snapshot, path]);

export function createSnapshotRoutes({ options: { keyring }, session }: AdminContext) {
  // Each group has its own limit, so that stuck changes and slow downloads cannot block listings.
  const query = { respond: limitOperations() };
  const change = { respond: limitOperations() };
  const creation = { ...change, status: 201 } as const;
  const limitDownload = limitOperations();
  return {
    "GET /file-systems/:name/snapshots": serve(fs.listFsSnapshots, query),
    "POST /file-systems/:name/snapshots": serve(fs.createFsSnapshot, creation),
    "DELETE /file-systems/:name/snapshots/:snapshot": serveEmpty(fs.removeFsSnapshot, change),
    "POST /file-systems/:name/snapshots/:snapshot/clones": serve(fs.cloneFileSystem, creation),
    "GET /file-systems/:name/snapshots/:snapshot/files": defineRoute({
      ...serve(fs.browseSnapshot, query),
      config: { allowsReadOnly: false },
    }),
    "POST /file-systems/:name/snapshots/:snapshot/tickets": defineRoute({
      summary: "Get the ticket with which this session's browser can download a file",
      input: fileInput,
      output: json.object({ ticket: text }),
      async handle(file, { request }) {
        const secret = request.headers["x-session-secret"];
        const key = keyring.secret("relayTickets");
        return { ticket: sealJson(key, scopeOf(file), { secret }, session.machine) };
      },
    }),
    "GET /file-systems/:name/snapshots/:snapshot/content": defineRoute({
      summary,
      operation: fs.readSnapshotFile,
      input: { ...fileInput, ticket: optionalText },
      output: json.raw<void>({ type: "string", contentMediaType: "application/octet-stream" }),
      options: { exposeHeadRoute: false },
      config: {
        allowsReadOnly: false,
        openTicket({ query, params }) {
          // Spread `params` last, as `addRoute` does. Otherwise `?name=` or `?snapshot=` could make
          // a ticket pass for one file while the handler sends another.
          const input = { ...Object(query), ...Object(params) };
          const keys = keyring.secrets("relayTickets");
          // The fallback denies access: with a missing or invalid ticket there is no secret, so
          // `Access` finds no session.
          return openJson(keys, scopeOf(input), `${input.ticket}`) ?? { secret: undefined };
        },
      },
      handle: ({ ticket: _, ...file }, call) =>
        limitDownload(() => sendFile(file, call), call.access.callerOf(call.request).user.id),
    }),
  };
}

/** Streams the file. It takes the response over from Fastify, and so sets all headers itself. */
function sendFile(input: FileInput, { context, contextOf, request, reply }: RequestContext) {
  return runOperation(contextOf(request), fs.readSnapshotFile, input, async (data, size) => {
    const response = reply.hijack().raw.setTimeout(IDLE_TIMEOUT_MS);
    response.writeHead(200, {
      "cache-control": "no-store",
      "content-length": size,
      "content-type": "application/octet-stream",
      "content-disposition": "attachment",
      "content-security-policy": DOWNLOAD_POLICY,
    });
    // A failure closes the connection before the announced length, which the client notices.
    await pipeline(data, response).catch((error: unknown) =>
      context.session.log.warn(`a download from file system ${input.name} failed`, { error }),
    );
  });
}
