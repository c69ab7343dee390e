/** ZooKeeper's AdminServer: the commands of zookeeper/admin-commands.ts over HTTP. */
import { HttpServer, jsonResponse, textResponse } from "../../cluster/runtime/http-port.ts";
import {
  ADMIN_COMMAND_NAMES,
  type AdminContext,
  runAdminCommand,
} from "../zookeeper/admin-commands.ts";

/** `commandUrl` has no trailing slash, and no character that is special in HTML. */
export function createAdminServer(commandUrl: string, getContext: () => AdminContext): HttpServer {
  const prefix = `${commandUrl}/`;
  return new HttpServer((path) => {
    if (path === commandUrl || path === prefix) {
      const links = ADMIN_COMMAND_NAMES.map((name) => `<a href="${prefix}${name}">${name}</a>`);
      return { status: 200, contentType: "text/html", text: `${links.join("\n<br/>\n")}\n` };
    }
    if (!path.startsWith(prefix)) return textResponse(404, `not found; commands are at ${prefix}`);
    return jsonResponse(runAdminCommand(path.slice(prefix.length), getContext()));
  });
}
