import { execFile } from "node:child_process";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { compiledPath } from "../../harness/kelp-script.ts";

test("a closed channel does not keep its unread input", async () => {
  const module = pathToFileURL(compiledPath("cluster/net/channel.js"));
  // Half of the channels are closed during a read, and half after it.
  const script = `
    import { once } from "node:events";
    import { connect, createServer } from "node:net";
    import { Channel } from "${module}";
    const server = createServer({ pauseOnConnect: true });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const [channels, data] = [[], new Uint8Array(30_000)];
    for (let index = 0; index < 100; index++) {
      connect(server.address().port, "127.0.0.1").on("error", () => {}).end(data);
      const channel = new Channel((await once(server, "connection"))[0]);
      const close = () => channel.close("test");
      channel.expect(1, index % 2 ? close : () => setImmediate(close));
      await once(channel.signal, "abort");
      channels.push(channel);
    }
    gc();
    console.log(String(process.memoryUsage().arrayBuffers), channels.length);
    server.close();`;
  const flags = ["--expose-gc", "--single-threaded-gc", "--input-type=module"];
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, "--eval", script]);
  expect(Number.parseInt(stdout, 10)).toBeLessThan(1_000_000);
});
