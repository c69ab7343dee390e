/**
 * Loaded into daemons with `node --import`. It listens on $KELP_BUDGET_DIR/PID. A client sends the
 * name of a pass and gets a line back once counting has started. When the client ends its side of
 * the connection, it receives the counts as JSON.
 */
import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { isMainThread } from "node:worker_threads";
import { PASSES } from "./counters.ts";

async function serve(socket: Socket): Promise<void> {
  const [pass] = await once(socket, "data");
  const stop = await PASSES[String(pass) as keyof typeof PASSES]();
  socket.write("started\n");
  await once(socket, "end");
  socket.end(JSON.stringify(await stop()));
}

const { KELP_BUDGET_DIR } = process.env;
if (isMainThread) {
  const server = createServer({ allowHalfOpen: true }, (socket) => void serve(socket));
  server.listen(`${KELP_BUDGET_DIR}/${process.pid}`).unref();
}
